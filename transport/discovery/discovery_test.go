package discovery

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"log/slog"
	"math/big"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// cluster has a Service for each running node. They share one ledger.
type cluster struct {
	*testing.T
	ledger  *ledgertest.Ledger
	running map[lifecycle.NodeID]*Service
	calls   atomic.Int64
}

type nodeLedger struct {
	ledger.Ledger
	id lifecycle.NodeID
}

func (l nodeLedger) NodeID() lifecycle.NodeID { return l.id }

func newCluster(t *testing.T) *cluster {
	c := &cluster{T: t, ledger: ledgertest.New(t), running: map[lifecycle.NodeID]*Service{}}
	ledgertest.GenesisIn(t, c.ledger, command.MaxFormat, "down")
	return c
}

func (c *cluster) join(name string) *Service {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		c.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	record := ledgertest.Record(ledgertest.NodeID("joined-"+name), name)
	if record.CACert, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err != nil {
		c.Fatal(err)
	}
	c.ledger.Must(c.T, &command.AddJoinToken{ID: "token-" + name, MACKey: make([]byte, sha256.Size), ExpiresAt: c.ledger.Clock().At().Add(lifecycle.Hour)})
	c.ledger.Must(c.T, &command.JoinNode{TokenID: "token-" + name, Node: record})
	c.running[record.ID] = New(Config{
		Ledger: nodeLedger{c.ledger, record.ID}, CA: record.CACert, Presents: func() [][]byte { return [][]byte{record.CACert} },
		Sign: func(message []byte) ([]byte, error) {
			digest := sha256.Sum256(message)
			return ecdsa.SignASN1(rand.Reader, key, digest[:])
		},
		AskPeer: func(ctx context.Context, node lifecycle.NodeID, nonce string) (wire.MemberStatements, error) {
			if c.running[node] == nil {
				return wire.MemberStatements{}, errors.New("connection refused")
			}
			c.calls.Add(1)
			return c.running[node].Statements(ctx, nonce)
		},
		File: filepath.Join(c.TempDir(), "history.json"), Now: c.ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler),
	})
	c.sync()
	return c.running[record.ID]
}

func (c *cluster) sync() {
	for _, s := range c.running {
		if err := s.SyncHistory(c.Context()); err != nil {
			c.Fatal(err)
		}
	}
}

func (c *cluster) remove(s *Service, compromised bool) {
	id := s.Ledger.NodeID()
	c.ledger.Must(c.T, &command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined, Reason: "test"})
	c.ledger.Pass(c.T, time.Minute)
	c.ledger.Must(c.T, &command.SetNodeStatus{ID: id, Status: lifecycle.Removed, Reason: "test", Compromised: compromised})
	delete(c.running, id)
}

// claimsOf returns what signer states in the response of s to a client, or nil.
func (c *cluster) claimsOf(s, signer *Service) *wire.MemberClaims {
	got, err := s.Collect(c.Context(), "nonce")
	if err != nil {
		c.Fatal(err)
	}
	for _, statement := range got.Statements {
		if bytes.Equal(statement.CA, signer.CA) {
			_, claims, err := statement.Verify()
			if err != nil {
				c.Fatal(err)
			}
			return claims
		}
	}
	return nil
}

func TestHistoryOutlivesItsSigners(t *testing.T) {
	c := newCluster(t)
	n1, n2 := c.join("n1"), c.join("n2")
	c.remove(n1, false)
	n3 := c.join("n3")
	if got := c.claimsOf(n3, n2); got == nil || got.Nonce != "nonce" || got.List.Digest() != n3.Digest()[0] {
		t.Errorf("a member's statement: %+v", got)
	}
	c.remove(n2, false)
	restarted := New(n3.Config)
	if got := c.claimsOf(restarted, n1); got == nil || !slices.Contains(got.KnownCAs, wire.CAFingerprint(n2.CA)) {
		t.Errorf("the statement of a node that n3 never met: %+v", got)
	}
}

func TestCompleteHistorySendsNothing(t *testing.T) {
	c := newCluster(t)
	c.join("n1")
	c.join("n2")
	before := c.calls.Load()
	if c.sync(); c.calls.Load() != before {
		t.Errorf("sent %d requests", c.calls.Load()-before)
	}
}

func TestRemovedCAsLeaveTheList(t *testing.T) {
	c := newCluster(t)
	n1, retired, compromised := c.join("n1"), c.join("retired"), c.join("compromised")
	c.remove(retired, false)
	c.remove(compromised, true)
	got := c.claimsOf(n1, n1)
	if len(got.List.Members) != 2 || len(got.List.RetiredCAs) != 1 || !bytes.Equal(got.List.RetiredCAs[0], retired.CA) {
		t.Errorf("got %d members and %d retired CAs", len(got.List.Members), len(got.List.RetiredCAs))
	}
	if slices.Contains(got.KnownCAs, wire.CAFingerprint(compromised.CA)) || c.claimsOf(n1, compromised) != nil {
		t.Error("the compromised node is still part of the chain")
	}
	c.ledger.Pass(t, time.Hour)
	if got := c.claimsOf(n1, n1); len(got.List.RetiredCAs) != 0 {
		t.Error("a retired CA is listed after an hour")
	}
	n1.Presents = compromised.Presents
	if _, err := n1.Collect(t.Context(), "nonce"); wire.CodeOf(err) != wire.Busy {
		t.Errorf("with a certificate from the compromised CA: got %v", err)
	}
}

func TestCollectRejects(t *testing.T) {
	c := newCluster(t)
	n1 := c.join("n1")
	for _, nonce := range []string{"", strings.Repeat("x", wire.MaxMemberNonce+1)} {
		if _, err := n1.Collect(t.Context(), nonce); wire.CodeOf(err) != wire.Invalid {
			t.Errorf("nonce %q: got %v", nonce, err)
		}
	}
	c.ledger.SetStale(true)
	if _, err := n1.Collect(t.Context(), "nonce"); !errors.Is(err, ledger.ErrStale) {
		t.Errorf("with an outdated state: got %v", err)
	}
}

func TestCollectSkipsSilentNode(t *testing.T) {
	c := newCluster(t)
	n1, n2 := c.join("n1"), c.join("n2")
	ask := n1.AskPeer
	failAfter := func(d time.Duration) {
		now := c.ledger.Clock().Now()
		var elapsed atomic.Int64
		n1.Now = func() time.Time { return now.Add(time.Duration(elapsed.Load())) }
		n1.AskPeer = func(ctx context.Context, node lifecycle.NodeID, nonce string) (wire.MemberStatements, error) {
			if node != n2.Ledger.NodeID() {
				return ask(ctx, node, nonce)
			}
			elapsed.Store(int64(d))
			return wire.MemberStatements{}, errors.New("no response")
		}
		c.claimsOf(n1, n2)
		n1.AskPeer = ask
	}
	if failAfter(0); c.claimsOf(n1, n2).Nonce == "" {
		t.Error("n2 is skipped after a request that the client canceled")
	}
	if failAfter(peerTimeout); c.claimsOf(n1, n2).Nonce != "" {
		t.Error("n2 was asked again after a timeout")
	}
	if c.sync(); c.claimsOf(n1, n2).Nonce == "" {
		t.Error("n2 is still skipped after it responded")
	}
}
