// Package discovery signs and collects the statements from which clients learn the nodes' addresses
// and CAs.
//
// Threat model: the node that a client asks may be compromised, so the client requires two nodes
// to sign the same list with its nonce. This node only collects those statements. It also stores
// each node's last statement, so that a client that knows only removed nodes can follow a chain to
// the current ones. A compromised node can withhold statements, but cannot forge them.
package discovery

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// RetiredCALifetime is how long clients trust the CA of a removed node. Each member replaces a
	// certificate from that CA within seconds, or when it restarts.
	RetiredCALifetime = lifecycle.Hour

	maxFormer   = 24 // removed nodes in the history, which must fit into one peer response
	peerTimeout = 1500 * time.Millisecond
	digestTTL   = 100 * time.Millisecond
)

// Config configures a Service. All fields are required.
type Config struct {
	Ledger ledger.Ledger
	// CA is this node's DER CA certificate, and Sign signs with its key.
	CA   []byte
	Sign func(message []byte) ([]byte, error)
	// Presents returns the DER chain that this node presents to clients.
	Presents func() [][]byte
	// AskPeer calls Statements on another node.
	AskPeer func(ctx context.Context, node lifecycle.NodeID, nonce string) (wire.MemberStatements, error)
	// File stores the history.
	File   string
	Now    func() time.Time
	Logger *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Config
	digest atomic.Pointer[cachedDigest]
	// silent has the IDs of the nodes whose last request timed out. Collect skips them, and
	// SyncHistory retries them.
	silent sync.Map

	mu      sync.Mutex
	history map[string]stored // by the signer's CA fingerprint
}

type cachedDigest struct {
	at     time.Time
	header []string
}

// New returns a Service with the history from c.File.
func New(c Config) *Service {
	s := &Service{Config: c, history: map[string]stored{}}
	if err := s.load(); err != nil {
		c.Logger.Warn("cannot read the member history; fetching it from the other nodes", "err", err)
	}
	return s
}

// Digest returns the value of wire.HeaderMembers. The caller must not modify it.
func (s *Service) Digest() []string {
	now := s.Now()
	if d := s.digest.Load(); d != nil && now.Sub(d.at).Abs() < digestTTL {
		return d.header
	}
	d := &cachedDigest{now, []string{s.list(s.Ledger.View()).Digest()}}
	s.digest.Store(d)
	return d.header
}

func (s *Service) list(v *state.View) *wire.MemberList {
	l := new(wire.MemberList)
	for _, n := range v.Nodes() {
		if n.Status != lifecycle.Removed {
			l.Members = append(l.Members, wire.Member{Name: n.Name, API: n.Addrs.API, Public: n.Addrs.Public, Voter: n.Voter, CA: n.CACert})
		}
	}
	cas := v.NodeCAs(lifecycle.Instant(s.Now().UnixMilli()).Add(-RetiredCALifetime)) // members first
	l.RetiredCAs = cas[min(len(l.Members), len(cas)):]
	return l
}

// knownNodes returns the members and the most recently removed nodes, except compromised ones.
func knownNodes(v *state.View) (current, former []*lifecycle.Node) {
	for _, n := range v.Nodes() {
		if n.Status != lifecycle.Removed {
			current = append(current, n)
		} else if !n.Compromised {
			former = append(former, n)
		}
	}
	slices.SortStableFunc(former, func(a, b *lifecycle.Node) int { return cmp.Compare(b.RemovedAt, a.RemovedAt) })
	return current, former[:min(len(former), maxFormer)]
}

// Statements serves another node. With a nonce, it returns this node's statement of the current
// list. Without one, it returns the statements that the other node should store.
func (s *Service) Statements(ctx context.Context, nonce string) (wire.MemberStatements, error) {
	own, v, err := s.sign(ctx, nonce)
	if err != nil {
		return wire.MemberStatements{}, err
	}
	all := []wire.MemberStatement{own}
	if nonce == "" {
		_, former := knownNodes(v)
		all = append(all, s.storedBy(former)...)
	}
	return wire.MemberStatements{Statements: all}, nil
}

// sign requires a recent state, so that a node that missed a removal cannot vouch for the old list.
func (s *Service) sign(ctx context.Context, nonce string) (out wire.MemberStatement, v *state.View, err error) {
	if len(nonce) > wire.MaxMemberNonce {
		return out, nil, wire.Errorf(wire.Invalid, "nonce must have at most %d bytes, got %d", wire.MaxMemberNonce, len(nonce))
	}
	snap, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Bounded})
	if err != nil {
		return out, nil, err
	}
	claims := wire.MemberClaims{IssuedAt: wire.AsTime(s.Now()), Nonce: nonce}
	for _, n := range slices.Concat(knownNodes(snap.View)) {
		claims.KnownCAs = append(claims.KnownCAs, wire.CAFingerprint(n.CACert))
	}
	if nonce != "" {
		if s.presentsCompromisedCA(snap.View) {
			return out, nil, wire.Errorf(wire.Busy, "this node is still replacing a certificate from a compromised node").WithHint("retry in a few seconds")
		}
		claims.List = s.list(snap.View)
	}
	out.CA = s.CA
	if out.Claims, err = json.Marshal(claims); err != nil {
		return out, nil, fmt.Errorf("encode the member statement: %w", err)
	}
	if out.Signature, err = s.Sign(out.SignedBytes()); err != nil {
		return out, nil, fmt.Errorf("sign the member statement: %w", err)
	}
	return out, snap.View, nil
}

// presentsCompromisedCA reports whether a client that accepted the current list could no longer
// connect to this node.
func (s *Service) presentsCompromisedCA(v *state.View) bool {
	chain := s.Presents()
	return slices.ContainsFunc(v.Nodes(), func(n *lifecycle.Node) bool {
		return n.Compromised && bytes.Equal(n.CACert, chain[len(chain)-1])
	})
}

// Collect serves a client. It returns the statements that the reachable members sign for the
// nonce, and the stored statements of all other nodes.
func (s *Service) Collect(ctx context.Context, nonce string) (wire.MemberStatements, error) {
	if nonce == "" {
		return wire.MemberStatements{}, wire.Errorf(wire.Invalid, "nonce is required")
	}
	own, v, err := s.sign(ctx, nonce)
	if err != nil {
		return wire.MemberStatements{}, err
	}
	current, absent := knownNodes(v)
	all := []wire.MemberStatement{own}
	responses := s.askPeers(ctx, slices.DeleteFunc(slices.Clone(current), s.isSilent), nonce)
	for _, n := range current {
		if got := responses[n]; len(got) == 1 && bytes.Equal(got[0].CA, n.CACert) {
			all = append(all, got[0])
		} else if n.ID != s.Ledger.NodeID() {
			absent = append(absent, n)
		}
	}
	return wire.MemberStatements{Statements: append(all, s.storedBy(absent)...)}, nil
}

// askPeers returns the statements of each of the nodes other than this one, nil if it failed.
func (s *Service) askPeers(ctx context.Context, nodes []*lifecycle.Node, nonce string) map[*lifecycle.Node][]wire.MemberStatement {
	deadline := s.Now().Add(peerTimeout)
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var (
		mu  sync.Mutex
		all sync.WaitGroup
	)
	out := map[*lifecycle.Node][]wire.MemberStatement{}
	for _, n := range nodes {
		if n.ID == s.Ledger.NodeID() {
			continue
		}
		all.Go(func() {
			got, err := s.AskPeer(ctx, n.ID, nonce)
			if err != nil {
				s.Logger.Debug("fetch member statements", "peer", n.Name, "err", err)
			}
			if err == nil {
				s.silent.Delete(n.ID)
			} else if !s.Now().Before(deadline) { // before that, the client may have hung up
				s.silent.Store(n.ID, struct{}{})
			}
			mu.Lock()
			defer mu.Unlock()
			out[n] = got.Statements
		})
	}
	all.Wait()
	return out
}

func (s *Service) isSilent(n *lifecycle.Node) bool {
	_, silent := s.silent.Load(n.ID)
	return silent
}
