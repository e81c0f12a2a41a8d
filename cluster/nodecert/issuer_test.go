package nodecert

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRenewNode(t *testing.T) {
	m := found(t)
	issued, err := m.RenewNode(m.key.Public(), []string{"n1.test"})
	if err != nil {
		t.Fatal(err)
	}
	leaf, bundle, err := issued.parse()
	if err != nil {
		t.Fatal(err)
	}
	if id, err := bundle.VerifyNode([]*x509.Certificate{leaf}, clusterID, m.now); err != nil || id != m.Node || leaf.VerifyHostname("n1.test") != nil {
		t.Errorf("the certificate is for node %s: %v", id, err)
	}
	if m.Orphaned(leaf) {
		t.Error("the node does not keep its own certificate")
	}
	if _, err := m.RenewNode(m.key.Public(), slices.Repeat([]string{"n1.test"}, maxHosts+1)); err == nil {
		t.Error("too many names were accepted")
	}
}

func TestCertificatesAreForMembers(t *testing.T) {
	m := found(t)
	id, ca := m.join(t, "other")
	other := &Issuer{Node: id, CA: ca, View: m.View, Now: m.Now}
	for _, test := range []struct {
		status               lifecycle.NodeStatus
		wantNode, wantStatus bool
	}{
		{lifecycle.Member, true, true},
		{lifecycle.Quarantined, true, false},
		{lifecycle.Removed, false, false},
	} {
		if test.status != lifecycle.Member {
			m.set(t, id, test.status)
		}
		if _, err := other.RenewNode(m.key.Public(), nil); (err == nil) != test.wantNode {
			t.Errorf("node certificate while %s: %v", test.status, err)
		}
		if _, err := other.RenewStatus(m.key.Public()); (err == nil) != test.wantStatus {
			t.Errorf("status certificate while %s: %v", test.status, err)
		}
	}
}

// TestRemovedIssuer: a certificate from another node is due, and the bundle keeps a removed node's CA
// until nothing that it issued can be valid.
func TestRemovedIssuer(t *testing.T) {
	m := found(t)
	id, ca := m.join(t, "founder")
	leaf, err := ca.IssueNode(m.key.Public(), nil, m.now)
	if err != nil {
		t.Fatal(err)
	}
	trusts := func(want int, when string) {
		t.Helper()
		if b, err := m.Bundle(); err != nil || len(b.Certificates()) != want {
			t.Errorf("%s: %v, %v, want %d CA certificates", when, b, err, want)
		}
	}
	trusts(2, "two members")
	if !m.Orphaned(leaf) {
		t.Error("a certificate from another node is not due")
	}
	m.set(t, id, lifecycle.Quarantined)
	m.set(t, id, lifecycle.Removed)
	trusts(2, "just removed")
	m.now = m.now.Add(identity.LeafLifetime + time.Hour)
	trusts(1, "a week later")
}
