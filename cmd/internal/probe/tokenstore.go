package probe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// tokenFetchTimeout limits how long a request for tokens can delay a report.
	tokenFetchTimeout = 5 * time.Second
	// The delay between two requests for tokens doubles while the cluster refuses them.
	minTokenFetchDelay = 5 * time.Second
	maxTokenFetchDelay = 5 * time.Minute
	// renewalRetryDelay limits a service that refuses a new token to one more download of its keys a minute.
	renewalRetryDelay = time.Minute
	// shortTokenTTL leaves a token at least 40 seconds in which its rejection counts.
	shortTokenTTL = 2 * time.Minute
)

// A TokenStore has the JWTs of a consumer's test identity, and records which endpoints have accepted them.
// The cluster cannot sign with a revoked key, so a token must be obtained and accepted before the revocation.
type TokenStore struct {
	probers  []*Prober
	log      *slog.Logger
	renewals sync.WaitGroup

	// Only Refresh uses these.
	digest      string // of the samples at the last request
	fetchAt     time.Time
	fetchDelay  time.Duration
	lastWarning string

	// mu guards the fields below, and orders the calls of save.
	mu        sync.Mutex
	tokens    []*testToken    // oldest first
	active    []string        // the kids that signed at the last request
	seen      map[string]bool // the kids that have had a token
	endpoints map[string]*tokenHistory
	forgeries int                // how often a renewal has found that an endpoint began to accept forgeries
	save      func([]byte) error // may be nil
	saveFails bool
}

// tokenHistory is how one endpoint has responded to test tokens.
type tokenHistory struct {
	Accepted map[string]bool `json:"accepted"` // by jti
	// LimitsAge means that the service refuses tokens before they expire, so a rejection shows nothing.
	LimitsAge bool `json:"limits_age,omitempty"`
	// AcceptedAge is the greatest age at which it has accepted a token.
	AcceptedAge time.Duration `json:"accepted_age,omitempty"`
	// RejectedAges has the age of each revoked key's token when the service began to reject it, by jti.
	RejectedAges map[string]time.Duration `json:"rejected_ages,omitempty"`

	// hasUnreportedForgery lasts until a round has ended, which may reach only workers that reject forgeries.
	hasUnreportedForgery bool

	kids           map[string]bool // of which it has accepted a token
	acceptsForgery bool            // at a renewal, and it has not rejected one since
	isRenewing     bool
	renewAt        time.Time
}

// savedTokens is the content of the file in which a TokenStore outlasts a restart.
type savedTokens struct {
	Tokens    []wire.TestToken         `json:"tokens"`
	Endpoints map[string]*tokenHistory `json:"endpoints"`
}

// NewTokenStore returns an empty store, which the probers then use in their rounds.
func NewTokenStore(probers ...*Prober) *TokenStore {
	s := &TokenStore{probers: probers, log: slog.Default(), seen: map[string]bool{}, endpoints: map[string]*tokenHistory{}}
	for _, p := range probers {
		p.tokens, s.log = s, p.config.Log
		s.endpoints[p.Target()] = &tokenHistory{Accepted: map[string]bool{}, RejectedAges: map[string]time.Duration{}, kids: map[string]bool{}}
	}
	return s
}

// Persist loads what an earlier store has saved, and calls save after each change. The data contains
// credentials. It is nil once there is nothing to keep.
func (s *TokenStore) Persist(data []byte, save func([]byte) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.save = save
	var saved savedTokens
	if len(data) > 0 && json.Unmarshal(data, &saved) != nil { // the error could quote a token
		s.log.Warn("the saved test tokens are damaged; starting without them")
		return
	}
	for _, from := range saved.Tokens {
		if t, err := parseToken(from); err == nil {
			s.tokens = append(s.tokens, t)
			s.seen[t.kid] = true
		}
	}
	for target, h := range s.endpoints {
		if old := saved.Endpoints[target]; old != nil {
			maps.Copy(h.Accepted, old.Accepted)
			maps.Copy(h.RejectedAges, old.RejectedAges)
			h.LimitsAge, h.AcceptedAge = old.LimitsAge, old.AcceptedAge
		}
	}
}

// changed saves the store. The caller holds s.mu.
func (s *TokenStore) changed() {
	if s.save == nil {
		return
	}
	var data []byte
	var err error
	if len(s.tokens) > 0 {
		saved := savedTokens{Endpoints: s.endpoints}
		for _, t := range s.tokens {
			saved.Tokens = append(saved.Tokens, wire.TestToken{KID: t.kid, Token: t.compact})
		}
		data, err = json.Marshal(saved)
	}
	if err == nil {
		err = s.save(data)
	}
	if err != nil && !s.saveFails {
		s.log.Warn("cannot save the test tokens; a restart of the agent will lose them", "err", err)
	}
	s.saveFails = err != nil
}

// Digest changes when another round is necessary: a trusted key pair has got its first token, or an endpoint
// has accepted a forgery outside a round.
func (s *TokenStore) Digest(samples *wire.Samples) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for _, control := range samples.Controls {
		if s.seen[control.KID] {
			n++
		}
	}
	if n == 0 && s.forgeries == 0 {
		return ""
	}
	return fmt.Sprintf(" %d tokens, %d forgeries", n, s.forgeries)
}

// Refresh drops the expired tokens, and obtains new ones if that is due. It only logs errors, because a round
// can still use the samples. It must not be called concurrently.
func (s *TokenStore) Refresh(ctx context.Context, samples *wire.Samples, fetch func(context.Context) (*wire.TestTokens, error)) {
	hasIdentity := samples.Purpose == lifecycle.ForToken && samples.TestIdentity != ""
	s.drop(func(t *testToken) bool { return !hasIdentity || !t.isValid() })
	mayAsk := samples.Digest != s.digest || !time.Now().Before(s.fetchAt)
	if !hasIdentity || samples.Paused != "" || !mayAsk || !s.lacksToken(samples.Controls) {
		return
	}
	fetchCtx, cancel := context.WithTimeout(ctx, tokenFetchTimeout)
	defer cancel()
	fetched, err := fetch(fetchCtx)
	if err == nil {
		err = s.add(fetched, samples)
	}
	if wire.CodeOf(err) == wire.Denied {
		s.fetchDelay = min(max(2*s.fetchDelay, minTokenFetchDelay), maxTokenFetchDelay)
	} else {
		s.fetchDelay = minTokenFetchDelay
	}
	s.digest, s.fetchAt = samples.Digest, time.Now().Add(s.fetchDelay)
	if err == nil {
		s.lastWarning = ""
	} else if warning := printable(err.Error()); warning != s.lastWarning && ctx.Err() == nil {
		s.lastWarning = warning
		s.log.Warn("cannot get a test token of every key pair; will retry", "err", warning)
	}
}

func (s *TokenStore) drop(matches func(*testToken) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.tokens)
	s.tokens = slices.DeleteFunc(s.tokens, matches)
	if len(s.tokens) == before {
		return
	}
	for _, h := range s.endpoints {
		maps.DeleteFunc(h.Accepted, func(id string, _ bool) bool { return !s.has(id) })
		maps.DeleteFunc(h.RejectedAges, func(id string, _ time.Duration) bool { return !s.has(id) })
	}
	s.changed()
}

// has requires s.mu.
func (s *TokenStore) has(id string) bool {
	return slices.ContainsFunc(s.tokens, func(t *testToken) bool { return t.claims.ID == id })
}

// lacksToken reports whether a key pair that signs, or may have begun to, has no fresh token. The controls
// start with the newest version, and those after the active one no longer sign.
func (s *TokenStore) lacksToken(controls []wire.Sample) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(controls) - 1
	for n, control := range controls {
		if slices.Contains(s.active, control.KID) {
			last = n
		}
	}
	return slices.ContainsFunc(controls[:last+1], func(control wire.Sample) bool { return !s.hasFresh(control.KID) })
}

// hasFresh requires s.mu.
func (s *TokenStore) hasFresh(kid string) bool {
	return slices.ContainsFunc(s.tokens, func(t *testToken) bool { return t.kid == kid && t.isFresh() })
}

// add stores the valid tokens of the key pairs that need one, and returns what is wrong with the others.
func (s *TokenStore) add(fetched *wire.TestTokens, samples *wire.Samples) error {
	controls, err := verifyAll(samples.Purpose, samples.Controls)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	s.active = nil
	for _, missing := range fetched.Missing {
		s.active = append(s.active, missing.KID)
		errs = append(errs, fmt.Errorf("node %s did not sign: %s", missing.Node, missing.Why))
	}
	before := len(s.tokens)
	for _, from := range fetched.Tokens {
		s.active = append(s.active, from.KID)
		n := slices.IndexFunc(controls, func(c *item) bool { return c.KID == from.KID })
		if n < 0 || s.hasFresh(from.KID) { // a new key pair has no control for a moment
			continue
		}
		t, err := parseToken(from)
		if err == nil {
			err = t.verify(controls[n], samples.TestIdentity)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("the token of kid %s is unusable: %w", from.KID, err))
			continue
		}
		if ttl := t.expiresAt.Sub(t.issuedAt); ttl < shortTokenTTL && len(s.seen) == 0 {
			s.log.Warn("test tokens may expire before they can show that a service rejects a revoked key: raise the key's max_ttl to 5m", "ttl", ttl)
		}
		if !s.has(t.claims.ID) {
			s.tokens = append(s.tokens, t)
			s.seen[t.kid] = true
		}
	}
	if len(s.tokens) > before {
		s.changed()
	}
	return errors.Join(errs...)
}

// valid returns the valid tokens of a key pair, oldest first, and those of them that an endpoint has accepted.
func (s *TokenStore) valid(kid, target string) (all, accepted []*testToken) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tokens {
		if t.kid == kid && t.isValid() {
			all = append(all, t)
			if s.endpoints[target].Accepted[t.claims.ID] {
				accepted = append(accepted, t)
			}
		}
	}
	return all, accepted
}

// history returns a copy of an endpoint's history. Its maps must not be used.
func (s *TokenStore) history(target string) tokenHistory {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *s.endpoints[target]
}

// record edits an endpoint's history, and saves it if more than AcceptedAge has changed.
func (s *TokenStore) record(target string, edit func(*tokenHistory)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.endpoints[target]
	accepted, rejected, limitsAge := len(h.Accepted), len(h.RejectedAges), h.LimitsAge
	edit(h)
	if len(h.Accepted) != accepted || len(h.RejectedAges) != rejected || h.LimitsAge != limitsAge {
		s.changed()
	}
}

// OfferRenewed offers each endpoint, in the background, the new tokens of the trusted key pairs that it
// knows. That is no part of a round, which can take longer than a token lasts.
func (s *TokenStore) OfferRenewed(ctx context.Context, controls []wire.Sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := map[string]*testToken{}
	for _, t := range s.tokens {
		newest[t.kid] = t
	}
	for _, p := range s.probers {
		h := s.endpoints[p.Target()]
		var renewed []*testToken
		for _, control := range controls {
			if t := newest[control.KID]; t != nil && h.kids[t.kid] && !h.Accepted[t.claims.ID] {
				renewed = append(renewed, t)
			}
		}
		if len(renewed) == 0 || h.isRenewing || time.Now().Before(h.renewAt) {
			continue
		}
		h.isRenewing = true
		s.renewals.Go(func() {
			ok, err := p.offerRenewed(ctx, renewed)
			_, isForgery := errors.AsType[forgeryError](err)
			s.record(p.Target(), func(h *tokenHistory) {
				h.isRenewing = false
				if isForgery && !h.acceptsForgery {
					h.acceptsForgery = true
					h.hasUnreportedForgery = true
					s.forgeries++
				}
				if !ok {
					h.renewAt = time.Now().Add(renewalRetryDelay)
				}
			})
		})
	}
}

// Wait returns when the goroutines of OfferRenewed have ended.
func (s *TokenStore) Wait() { s.renewals.Wait() }
