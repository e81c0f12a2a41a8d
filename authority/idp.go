package authority

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Intervals for fetching the keys of identity providers.
const (
	idpFetchTimeout = 15 * time.Second
	idpLook         = 20 * time.Second
)

// idpFetches remembers the last fetch of each provider on this node. Requests that need the
// keys in the meantime wait for that fetch or use its result.
type idpFetches struct {
	mu   sync.Mutex // guards last
	last map[string]*idpFetch
}

type idpFetch struct {
	began   time.Time
	unknown bool          // for a token with an unknown key
	done    chan struct{} // closed when err is set
	err     error
}

// begin returns the provider's last fetch if that is recent enough. Otherwise it returns a new
// one, and mine is true: the caller must carry it out.
func (f *idpFetches) begin(name string, now time.Time, unknown bool) (fetch *idpFetch, mine bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.last[name]; old != nil && old.recent(now, unknown) {
		return old, false
	}
	if f.last == nil {
		f.last = map[string]*idpFetch{}
	}
	f.last[name] = &idpFetch{began: now, unknown: unknown, done: make(chan struct{})}
	return f.last[name], true
}

// recent reports whether the fetch saves another one. An unknown key may be newer than the last
// regular fetch.
func (f *idpFetch) recent(now time.Time, unknown bool) bool {
	select {
	case <-f.done:
		if errors.Is(f.err, ledger.ErrNotLeader) { // nobody has asked the provider
			return false
		}
	default:
	}
	within := idp.RefreshInterval
	if unknown {
		within = idp.RetryInterval
	}
	return now.Sub(f.began) < within && !now.Before(f.began) && (f.unknown || !unknown)
}

// trouble returns why the last fetch of each provider failed.
func (f *idpFetches) trouble() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]string{}
	for name, fetch := range f.last {
		select {
		case <-fetch.done:
			if fetch.err != nil {
				out[name] = fetch.err.Error()
			}
		default:
		}
	}
	return out
}

// UnreachableIDPs returns why this node could not fetch the keys of identity providers last, by
// the provider's name. Unless changes must be signed, only the leader fetches them.
func (s *Service) UnreachableIDPs() map[string]string {
	out := map[string]string{}
	if s.ledger.Leadership().Self {
		out = s.idpFetches.trouble()
	}
	for name, err := range s.verifier.Fetched.Failures() {
		out[name] = err.Error()
	}
	for name, why := range out {
		if s.View().IDP(name) == nil {
			delete(out, name)
		} else if len(why) > maxTroubleText {
			out[name] = why[:maxTroubleText] + "..."
		}
	}
	return out
}

// maxTroubleText bounds a reason in the reports of a node, which are sent every second.
const maxTroubleText = 200

// AddIDP adds or changes an identity provider. If the request contains no keys, they are
// fetched now, so that a mistake in the address is noticed at once.
func (s *Service) AddIDP(ctx context.Context, req Request, c *command.AddIDP) (Result, error) {
	var skipped []string
	result, err := s.change(ctx, req, permission.PrincipalEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		row := c.Row()
		if err := row.Check(); err != nil {
			return nil, nil, Refuse(state.Invalid, "chancery idp add github --issuer https://token.actions.githubusercontent.com --audience chancery", "%v", err)
		}
		// A request that omits SSO by accident would turn people into workloads that can create their
		// own tokens. req.Read shows that the caller has seen the setting.
		if old := v.IDP(c.Name); c.Replace && old != nil && old.SSO != nil && c.SSO == nil && req.Read == "" {
			return nil, nil, Refuse(state.Invalid, "upgrade an older CLI; then pass --sso, or set sso = false with chancery apply",
				"identity provider %s has single sign-on, and the request would turn it off", c.Name)
		}
		if len(c.Keys) == 0 {
			set, err := s.idpProxy.Fetch(ctx, &row)
			if c.Replace && errors.Is(err, idp.ErrNoKeys) {
				set.Keys = lifecycle.EmptyIDPKeys()
			} else if err != nil {
				return nil, nil, Refuse(state.Invalid, "if the nodes cannot reach the provider, set idp.proxy in their configuration or pass --jwks FILE", "fetch the keys of %s: %v: nothing was changed", c.Name, err)
			}
			c.Keys, skipped = set.Keys, set.Skipped
		}
		ref := command.RowRef{Table: string(state.TableIDPs), Key: c.Name}
		if old := v.IDP(c.Name); old != nil {
			ref = state.RefIDP(old)
		}
		return c, []command.RowRef{ref}, nil
	})
	result.Warnings = append(result.Warnings, skipped...)
	return result, err
}

// RemoveIDP removes an identity provider. Its tokens are no longer accepted.
func (s *Service) RemoveIDP(ctx context.Context, req Request, name string) (Result, error) {
	return s.change(ctx, req.of("idp.remove"), permission.PrincipalEdit, "", func(*state.View) (command.Body, []command.RowRef, error) {
		return &command.RemoveIDP{Name: name}, nil, nil
	})
}

// Verifier returns the verifier of identity providers' tokens on this node.
func (s *Service) Verifier() *idp.Verifier { return &s.verifier }

// LearnKeys is called when Authenticate has refused a token because of an unknown key. It
// fetches the keys of the possible providers, and reports whether to try again. The whole
// cluster does this at most once a minute for each provider, and so does each node if changes
// must be signed. An error means that nothing can be said about the token: there is no leader to
// fetch the keys (ledger.ErrNotLeader), or this node cannot reach the provider.
func (s *Service) LearnKeys(ctx context.Context, refusal error) (learned bool, err error) {
	if unconfirmed, ok := errors.AsType[*idp.UnconfirmedKeyError](refusal); ok {
		if err := s.confirmKeys(ctx, unconfirmed.IDP); err != nil {
			return false, Refuse(state.IDPUnreachable, "try another node; give this one a route to the provider, set idp.proxy, or run chancery idp add --replace with --jwks FILE",
				"this node cannot fetch the keys of identity provider %s, which every node must do under signed_changes=required: %v", unconfirmed.IDP, err)
		}
		return true, nil
	}
	unknown, ok := errors.AsType[*idp.UnknownKeyError](refusal)
	if !ok {
		return false, nil
	}
	for _, name := range unknown.IDPs {
		switch failed := s.refreshIDP(ctx, name, true); {
		case failed == nil:
			learned = true
			_ = s.confirmKeys(ctx, name) // the token may be of another provider, or of none
		case errors.Is(failed, ledger.ErrNotLeader):
			err = failed
		}
	}
	if learned {
		return true, nil
	}
	return false, err
}

// confirmKeys fetches a provider's keys on this node, if changes must be signed and a fetch is due.
func (s *Service) confirmKeys(ctx context.Context, name string) error {
	v := s.View()
	if p := v.IDP(name); p != nil && p.Fetched() && v.Cluster().Settings.RequiresSignatures() {
		return s.verifier.Fetched.Refresh(ctx, s.idpProxy, p, s.clock())
	}
	return nil
}

// providersToConfirm returns the providers whose keys this node fetches regularly for itself. A
// node that does not sign needs no route to a provider until it receives one of its tokens.
func (s *Service) providersToConfirm(v *state.View) []*lifecycle.IDP {
	var fetched []*lifecycle.IDP
	if c := v.Cluster(); c != nil && c.Settings.RequiresSignatures() {
		fetched = slices.DeleteFunc(v.IDPs(), func(p *lifecycle.IDP) bool { return !p.Fetched() })
	}
	used := s.verifier.Fetched.Retain(fetched)
	if n := v.Node(s.ledger.NodeID()); n != nil && n.Signer {
		return fetched
	}
	return used
}

// refreshIDP makes the leader fetch a provider's keys, unless it did so a short time ago, and
// waits until this node has them. unknown: a token has a key that this node does not know.
func (s *Service) refreshIDP(ctx context.Context, name string, unknown bool) error {
	f, mine := s.idpFetches.begin(name, s.clock(), unknown)
	if mine {
		go func() { // the fetch continues for the other callers if this one gives up
			defer close(f.done)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), idpFetchTimeout)
			defer cancel()
			if f.err = s.fetchIDP(ctx, name); f.err != nil {
				s.log.Warn("fetch the keys of an identity provider; the known ones still count", "idp", name, "err", f.err)
			}
		}()
	}
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Service) fetchIDP(ctx context.Context, name string) error {
	if lead := s.ledger.Leadership(); !lead.Self {
		if s.askLeader == nil {
			return ledger.ErrNotLeader
		}
		o, err := s.askLeader(ctx, name)
		if err != nil {
			return err
		}
		_, err = s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: o.Index})
		return err
	}
	v := s.View()
	p := v.IDP(name)
	if p == nil || !p.Fetched() {
		return fmt.Errorf("%s is no identity provider whose keys are fetched", name)
	}
	set, err := s.idpProxy.Fetch(ctx, p)
	keys := set.Keys
	if errors.Is(err, idp.ErrNoKeys) {
		s.log.Warn("identity provider publishes no signing key; rejecting its tokens", "idp", name, "err", err)
		keys = lifecycle.EmptyIDPKeys()
	} else if err != nil {
		return err
	}
	if !lifecycle.KeysLost(p.Keys, keys) && !lifecycle.KeysLost(keys, p.Keys) {
		return nil
	}
	if len(set.Skipped) > 0 {
		s.log.Warn("identity provider publishes keys that cannot verify tokens", "idp", name, "skipped", set.Skipped)
	}
	return s.recordIDPKeys(ctx, v, &command.RecordIDPKeys{Name: name, Keys: keys})
}

// recordIDPKeys signs and proposes the keys that this node fetched for the provider as it is in v.
func (s *Service) recordIDPKeys(ctx context.Context, v *state.View, c *command.RecordIDPKeys) error {
	cmd := s.commandOf(systemActor, c, state.RefIDP(v.IDP(c.Name)))
	if s.key != nil {
		signature, err := nodesign.Sign(s.key, v, c)
		if err != nil {
			return err
		}
		if signature != nil {
			cmd.Header.Signatures = [][]byte{signature}
		}
	}
	if o := state.DryRun(s.View(), cmd); !o.OK() {
		return o.Err()
	}
	_, err := s.propose(ctx, cmd)
	return err
}

// RefreshIDP fetches the keys of a provider for a node that got a token with an unknown key.
func (p *Peer) RefreshIDP(ctx context.Context, name string) (state.Outcome, error) {
	if _, err := p.admit(ctx, "idp.refresh", p.id); err != nil {
		return state.Outcome{}, err
	}
	err := p.s.refreshIDP(ctx, name, true)
	return state.Outcome{Index: p.s.View().Position().Index}, err
}

// KeepIDPs fetches the keys of identity providers regularly until ctx ends: for the log while this
// node leads, and for itself if changes must be signed.
func (s *Service) KeepIDPs(ctx context.Context) {
	for ctx.Err() == nil {
		moved := s.ledger.LeadershipChanged()
		var wg sync.WaitGroup
		if lead := s.ledger.Leadership(); lead.Self && lead.Ready {
			for _, p := range s.View().IDPs() {
				if p.Fetched() {
					wg.Go(func() { _ = s.refreshIDP(ctx, p.Name, false) }) // logged there
				}
			}
		}
		for _, p := range s.providersToConfirm(s.View()) {
			wg.Go(func() { _ = s.confirmKeys(ctx, p.Name) }) // UnreachableIDPs reports it
		}
		wg.Wait()
		background.Wait(ctx, idpLook, moved)
	}
}
