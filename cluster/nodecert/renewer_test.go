package nodecert

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
)

var errNoLeader = errors.New("no leader")

func (m *member) renewer(current func() *x509.Certificate, take func(*x509.Certificate, *identity.Bundle) error) *Renewer {
	return &Renewer{Name: "certificate", Current: current, Take: take, Orphaned: m.Orphaned, Now: m.Now, Log: slog.New(slog.DiscardHandler),
		Ask: func(context.Context) (Issued, error) { return Issued{}, errNoLeader }}
}

// TestNodeCertificateIsRenewed moves the clock past half of the certificate's lifetime.
func TestNodeCertificateIsRenewed(t *testing.T) {
	m := found(t)
	leaf, err := m.CA.IssueNode(m.key.Public(), nil, m.now)
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := m.Bundle()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Store.SaveBundle(bundle), m.Store.SaveLeaf(m.key, leaf)); err != nil {
		t.Fatal(err)
	}
	var shown *tls.Certificate
	n, err := LoadNode(m.Store, m.key, func(c *tls.Certificate) { shown = c })
	if err != nil {
		t.Fatal(err)
	}
	if len(shown.Certificate) != 2 || n.TLS() != shown {
		t.Errorf("it is shown with %d certificates", len(shown.Certificate))
	}
	r := m.renewer(n.Leaf, n.Take)
	if err := r.Renew(t.Context()); err != nil {
		t.Fatalf("a fresh certificate was renewed: %v", err)
	}
	m.now = m.now.Add(identity.LeafLifetime/2 + time.Hour)
	if err := r.Renew(t.Context()); !errors.Is(err, errNoLeader) || !shown.Leaf.Equal(leaf) {
		t.Fatalf("a failed renewal must be reported and change nothing: %v", err)
	}
	r.Ask = func(context.Context) (Issued, error) {
		return m.RenewNode(m.key.Public(), nil)
	}
	if err := r.Renew(t.Context()); err != nil || !shown.Leaf.NotAfter.After(leaf.NotAfter) {
		t.Errorf("not renewed: %v", err)
	}
	if again, err := m.Store.LoadLeaf(m.key); err != nil || !again.Leaf.Equal(n.Leaf()) {
		t.Errorf("the new certificate is not on disk: %v", err)
	}

	m.join(t, "other")
	more, err := m.Bundle()
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Follow(more); err != nil || len(n.Bundle().Certificates()) != 2 {
		t.Errorf("the bundle does not follow: %v", err)
	}
	if stored, err := m.Store.LoadBundle(); err != nil || len(stored.Certificates()) != 2 {
		t.Errorf("the new bundle is not on disk: %v", err)
	}
}

// TestStatusCertificateIsRenewed goes from no certificate over a failing leader to the second
// certificate, and over a restart.
func TestStatusCertificateIsRenewed(t *testing.T) {
	m := found(t)
	bundle, err := m.Bundle()
	if err != nil {
		t.Fatal(err)
	}
	var used *x509.Certificate
	open := func() (*Status, *Renewer, error) {
		used = nil
		s := &Status{Node: m.Node, Cluster: clusterID, Store: m.Store, Now: m.Now, Use: func(_ *identity.StatusKey, leaf *x509.Certificate) error { used = leaf; return nil }}
		unusable, err := s.Open(bundle)
		if err != nil {
			t.Fatal(err)
		}
		return s, m.renewer(s.Leaf, s.Take), unusable
	}
	leader := func(s *Status) func(context.Context) (Issued, error) {
		return func(context.Context) (Issued, error) {
			return m.RenewStatus(s.Public())
		}
	}
	s, r, _ := open()
	if err := r.Renew(t.Context()); !errors.Is(err, errNoLeader) || used != nil {
		t.Errorf("a certificate out of nowhere: %v", err)
	}
	r.Ask = leader(s)
	if err := r.Renew(t.Context()); err != nil || used == nil {
		t.Fatalf("no certificate: %v", err)
	}
	first := used
	if err := r.Renew(t.Context()); err != nil || used != first {
		t.Errorf("a fresh certificate was renewed: %v", err)
	}
	s, r, unusable := open()
	if unusable != nil || used == nil || !used.Equal(first) {
		t.Errorf("the certificate is not used after a restart: %v", unusable)
	}
	m.now = m.now.Add(identity.LeafLifetime/2 + time.Hour)
	if err := r.Renew(t.Context()); !errors.Is(err, errNoLeader) || !used.Equal(first) {
		t.Errorf("a failed renewal must be reported and change nothing: %v", err)
	}
	r.Ask = leader(s)
	if err := r.Renew(t.Context()); err != nil || !used.NotAfter.After(first.NotAfter) {
		t.Errorf("not renewed: %v", err)
	}
	m.now = m.now.Add(2 * identity.LeafLifetime)
	s, r, unusable = open()
	if unusable == nil || used != nil {
		t.Error("an expired certificate is used")
	}
	r.Ask = func(context.Context) (Issued, error) {
		leaf, err := m.CA.IssueStatus(ledgertest.NodeID("another"), s.key.Signer().Public(), m.now)
		return Issued{Leaf: leaf.Raw, Bundle: bundle.PEM()}, err
	}
	if err := r.Renew(t.Context()); !errors.Is(err, identity.ErrMismatch) || used != nil {
		t.Errorf("took a certificate in another node's name: %v", err)
	}
}
