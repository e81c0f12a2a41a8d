package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Status is a status answer whose signature, signer, nonce, age and position have been
// verified. All its fields come from the signed statement.
type Status struct {
	wire.StatusClaims
	JWS string `json:"jws"` // the signed answer, which anybody with the cluster's CA bundle can verify
}

// Good reports whether the key or kid may be trusted. It is false for every other status,
// including unknown and indeterminate.
func (s *Status) Good() bool { return s != nil && s.StatusClaims.Status == wire.Good }

// KeyStatus asks the public listeners whether a key may be trusted now.
//
// It fails closed: an answer that is unsigned, forged, expired, about something else, or from
// an older state than seen before is an error. If a node gives such an answer, or its state
// is too old, the next node is asked. The answer is indeterminate only if the state of all
// nodes is too old.
func (c *Client) KeyStatus(ctx context.Context, key string, opts ...Option) (*Status, error) {
	return c.status(ctx, wire.Path(wire.PathKeyStatus, key), wire.KeySubject(key), opts)
}

// KIDStatus is KeyStatus for one public key, given by its complete kid.
func (c *Client) KIDStatus(ctx context.Context, kid string, opts ...Option) (*Status, error) {
	return c.status(ctx, strings.Replace(wire.PathKIDStatus, "{kid}", url.PathEscape(kid), 1), wire.KIDSubject(kid), opts)
}

func (c *Client) status(ctx context.Context, path, subject string, opts []Option) (*Status, error) {
	claims, jws, err := standing(ctx, c, path, subject, opts, VerifyStatus, func(s *wire.StatusClaims) (string, wire.Position) { return s.Status, s.Position })
	if err != nil {
		return nil, err
	}
	return &Status{*claims, jws}, nil
}

// standing asks for a signed status answer until one is not indeterminate, and returns the best
// with its proof. of returns the status and the position of an answer.
func standing[T any](ctx context.Context, c *Client, path, subject string, opts []Option, verify func(jws string, e Expect) (*T, error),
	of func(*T) (string, wire.Position)) (best *T, proof string, err error) {
	err = c.attested(ctx, path, subject, opts, func(body []byte, e Expect) (position wire.Position, final bool, err error) {
		var out struct {
			Signed bool   `json:"signed"`
			JWS    string `json:"jws"`
		}
		if err := json.Unmarshal(body, &out); err != nil {
			return position, false, fmt.Errorf("read the status: %w", err)
		}
		if !out.Signed || out.JWS == "" {
			return position, false, ErrUnsigned
		}
		claims, err := verify(out.JWS, e)
		if err != nil {
			return position, false, err
		}
		said, position := of(claims)
		if best == nil || said != wire.Indeterminate {
			best, proof = claims, out.JWS
		}
		return position, said != wire.Indeterminate, nil
	})
	if best != nil {
		err = nil
	}
	return best, proof, err
}

// TrustSet loads a key's signed trust set from the public listeners. If a majority of the voters
// contradicts the position that the client has seen, it continues from theirs.
func (c *Client) TrustSet(ctx context.Context, key string, opts ...Option) (set *KeySet, claims *wire.TrustSetClaims, err error) {
	set, claims, err = c.fetchTrustSet(ctx, key, opts)
	if c.dropFalsePosition(ctx, key, err) {
		return c.fetchTrustSet(ctx, key, opts)
	}
	return set, claims, err
}

func (c *Client) fetchTrustSet(ctx context.Context, key string, opts []Option) (set *KeySet, claims *wire.TrustSetClaims, err error) {
	err = c.attested(ctx, wire.Path(wire.PathTrustSet, key), wire.TrustSetSubject(key), opts, func(body []byte, e Expect) (wire.Position, bool, error) {
		ks, cl, err := VerifyTrustSet(string(body), e)
		if err != nil {
			return wire.Position{}, false, err
		}
		set, claims = ks, cl
		return cl.Position, true, nil
	})
	if err != nil {
		return nil, nil, err
	}
	return set, claims, nil
}

const statusRounds = 2 // over all nodes, if none gave a valid statement

// attested asks one public listener after the other. judge verifies the body of an answer and
// says whether to stop.
func (c *Client) attested(ctx context.Context, path, subject string, opts []Option, judge func([]byte, Expect) (wire.Position, bool, error)) error {
	if c.view.Load().roots == nil {
		return fmt.Errorf("%w: no CA of the cluster is known, so nothing can be verified: name its bundle", ErrForged)
	}
	cl := newCall(http.MethodGet, path, opts)
	nonce := rand.Text()
	cl.public, cl.read = true, !cl.stale
	cl.query.Set(wire.QueryNonce, nonce)
	nodes, err := c.publicNodes(ctx, cl)
	if err != nil {
		return err
	}
	told, done, retry := false, false, false
	cl.check = func(body []byte, asked anchor) error {
		view, err := c.statusView(ctx, retry)
		if err != nil {
			return err
		}
		at, final, err := judge(body, Expect{Roots: view.roots, view: view, lastSigner: &c.lastSigner, Cluster: c.cfg.Cluster, Subject: subject, Nonce: nonce, Epoch: asked.epoch, Index: asked.index, Skew: c.cfg.Skew})
		if err != nil {
			return err
		}
		told, done = true, final
		c.Anchor(at.Epoch, at.Index)
		return nil
	}
	t := c.newAttempts(cl)
	backlog := cl.backlog // all attempts share it
	var failed []result
	for round := range statusRounds {
		if round > 0 && (told || !t.sleep(ctx, firstPause)) {
			break
		}
		retry = round > 0
		if retry && (t.findNodes(ctx, failed) || c.dropLearnedPublic()) {
			if nodes, err = c.publicNodes(ctx, cl); err != nil {
				return err
			}
		}
		for _, base := range nodes {
			r := t.try(ctx, base)
			if wire.CodeOf(r.err) == wire.EpochChanged {
				// An unsigned error claims a newer epoch. Only a signed statement proves
				// that, so ask for one at any position.
				cl.bare = true
				r = t.try(ctx, base)
			}
			switch {
			case r.err == nil && done:
				c.trips.worked(base)
				c.preferPublic(base)
				return nil
			case r.err != nil && !r.retry:
				return r.err
			}
			cl.backlog = max(backlog-time.Since(t.began), 0)
			failed = append(failed, r)
		}
	}
	if told {
		return nil
	}
	return t.noAnswerError(ctx)
}

// final reports whether asking another node is useless, because a signed answer proves that
// the cluster was restored.
func final(err error) bool { return errors.Is(err, ErrEpoch) }

// publicNodes returns the base URLs of the public listeners, the preferred one first. If none
// are configured, it asks the members for their addresses.
func (c *Client) publicNodes(ctx context.Context, cl *call) ([]string, error) {
	if cl.pinned != "" {
		base, err := publicURL(cl.pinned)
		return []string{base}, err
	}
	c.mu.Lock()
	known := slices.Clone(c.public)
	c.mu.Unlock()
	if len(known) > 0 {
		c.trips.sort(known)
		return known, nil
	}
	known, err := c.findPublic(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the public listeners: %w", err)
	}
	if len(known) == 0 {
		return nil, errors.New("no public listener is known: give Config.Public")
	}
	c.mu.Lock()
	c.public = slices.Clone(known)
	c.mu.Unlock()
	return known, nil
}

// PublicAddrs returns the base URLs of the public listeners that the client uses, the preferred one first.
func (c *Client) PublicAddrs(ctx context.Context) ([]string, error) {
	return c.publicNodes(ctx, &call{})
}

// findPublic returns the members' public listeners. Listing the nodes needs a credential, so it
// falls back to the signed member list.
func (c *Client) findPublic(ctx context.Context) (bases []string, err error) {
	l, err := c.Nodes(ctx)
	if err == nil {
		for _, n := range l.Items {
			if base, err := publicURL(n.Addrs.Public); err == nil && n.Status != lifecycle.Removed {
				bases = append(bases, base)
			}
		}
		return bases, nil
	}
	if _, down := errors.AsType[*Unavailable](err); !down && c.RefreshMembers(ctx) == nil {
		if v, err := c.statusView(ctx, false); err == nil && len(v.members) > 0 {
			return v.publicURLs("https"), nil
		}
	}
	return nil, err
}

// dropLearnedPublic makes a root-only client ask for the public listeners again, because no member
// list updates them. It reports whether it did.
func (c *Client) dropLearnedPublic() bool {
	if !c.view.Load().rootOnly || len(c.cfg.Public) > 0 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.public = nil
	return true
}

func (c *Client) preferPublic(base string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	moveToFront(c.public, base)
}

// publicURL returns the base URL of a public listener. Plain http is accepted for any host,
// because no credential is sent and the answers are signed.
func publicURL(addr string) (string, error) {
	if !strings.Contains(addr, "://") {
		addr = "https://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" || u.Scheme != "https" && u.Scheme != "http" {
		return "", fmt.Errorf("public address %q: write it like node1.example.com:7601 or http://node1.example.com:7601", addr)
	}
	return u.Scheme + "://" + u.Host, nil
}
