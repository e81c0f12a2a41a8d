package nodecert

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestNodeCertificatesAreForOneself asks with the keys of others.
func TestNodeCertificatesAreForOneself(t *testing.T) {
	m := found(t)
	other, err := identity.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		key   *identity.Key
		from  lifecycle.NodeID
		hosts int
		ok    bool
	}{
		"its own key":        {m.key, m.Node, 1, true},
		"another node's key": {other, m.Node, 1, false},
		"a stranger":         {other, other.NodeID(), 1, false},
		"too many names":     {m.key, m.Node, maxHosts + 1, false},
	} {
		spki, err := x509.MarshalPKIXPublicKey(c.key.Public())
		if err != nil {
			t.Fatal(err)
		}
		req := NodeRequest{SPKI: spki}
		for range c.hosts {
			req.Hosts = append(req.Hosts, "n1.test")
		}
		issued, err := m.RenewNode(c.from, req)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
		if !c.ok {
			continue
		}
		leaf, bundle, err := issued.parse()
		if err != nil {
			t.Fatal(err)
		}
		if id, err := bundle.VerifyNode([]*x509.Certificate{leaf}, clusterID, m.now); err != nil || id != m.Node || leaf.VerifyHostname("n1.test") != nil {
			t.Errorf("%s: it is for node %s: %v", name, id, err)
		}
	}
}

// TestStatusCertificatesAreForMembers: who gets none, and for which keys.
func TestStatusCertificatesAreForMembers(t *testing.T) {
	m := foundWithFormat(t, command.Format5)
	other, _ := m.join(t, "other")
	key, err := identity.NewStatusKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := key.Request()
	if err != nil {
		t.Fatal(err)
	}
	own, err := x509.CreateCertificateRequest(nil, &x509.CertificateRequest{}, m.key.Signer())
	if err != nil {
		t.Fatal(err)
	}
	ask := func(node lifecycle.NodeID, request []byte) error {
		_, err := m.RenewStatus(node, StatusRequest{request})
		return err
	}
	if err := ask(other, request); err != nil {
		t.Errorf("a member: %v", err)
	}
	if ask(ledgertest.NodeID("stranger"), request) == nil {
		t.Error("a stranger got a certificate")
	}
	if ask(other, []byte("nonsense")) == nil {
		t.Error("nonsense got a certificate")
	}
	if ask(m.Node, own) == nil {
		t.Error("an identity key got a status certificate")
	}
	m.set(t, other, lifecycle.Quarantined)
	if ask(other, request) == nil {
		t.Error("a node in quarantine got a certificate")
	}
}

// TestRemovedIssuer: once the node is removed that issued it, a certificate is due, and the
// bundle keeps the old CA until nothing that it issued can be valid.
func TestRemovedIssuer(t *testing.T) {
	m := foundWithFormat(t, command.Format5)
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
		t.Error("a certificate from a non-voter is not due")
	}
	m.ledger.Must(t, &command.SetNodeRoles{ID: id, Voter: true})
	if m.Orphaned(leaf) {
		t.Error("the issuer is a voter")
	}
	m.ledger.Must(t, &command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined, Until: m.ledger.Clock().At().Add(lifecycle.Hour)})
	if m.Orphaned(leaf) {
		t.Error("the issuer is only drained")
	}
	m.set(t, id, lifecycle.Quarantined)
	if !m.Orphaned(leaf) {
		t.Error("a certificate from a quarantined voter is not due")
	}
	m.set(t, id, lifecycle.Removed)
	if !m.Orphaned(leaf) {
		t.Error("a certificate of a removed node is not due")
	}
	trusts(2, "just removed")
	m.now = m.now.Add(identity.LeafLifetime + time.Hour)
	trusts(1, "a week later")
}

func TestNodesCertifyThemselvesFromFormat6(t *testing.T) {
	m := foundWithFormat(t, command.Format5)
	key, err := identity.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	id, ca := key.NodeID(), authority(t, key.NodeID(), m.now)
	m.ledger.Must(t, &command.AddJoinToken{ID: "join-node2", MACKey: make([]byte, 32), ExpiresAt: m.ledger.Clock().At().Add(lifecycle.Hour)})
	m.ledger.Must(t, &command.JoinNode{TokenID: "join-node2", Node: record(id, "n2", ca)})
	n2 := &Issuer{Node: id, CA: ca, View: m.View, Now: m.Now}
	var node NodeRequest
	if node.SPKI, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		t.Fatal(err)
	}
	statusKey, err := identity.NewStatusKey()
	if err != nil {
		t.Fatal(err)
	}
	var status StatusRequest
	if status.Request, err = statusKey.Request(); err != nil {
		t.Fatal(err)
	}
	requests := map[string]func(*Issuer) (Issued, error){
		"join":   func(i *Issuer) (Issued, error) { return i.Welcome(key.Public(), lifecycle.Addrs{}) },
		"TLS":    func(i *Issuer) (Issued, error) { return i.RenewNode(id, node) },
		"status": func(i *Issuer) (Issued, error) { return i.RenewStatus(id, status) },
	}
	fromLeader := map[string]*x509.Certificate{}
	for name, request := range requests {
		issued, err := request(m.Issuer)
		if err == nil {
			fromLeader[name], _, err = issued.parse()
		}
		if err != nil || n2.Orphaned(fromLeader[name]) {
			t.Fatalf("%s: format 5 requires the leader's certificate: %v", name, err)
		}
	}

	m.ledger.Must(t, &command.RaiseFormat{Format: command.Format6})
	for name, request := range requests {
		if !n2.Orphaned(fromLeader[name]) {
			t.Errorf("%s: the node keeps the leader's certificate", name)
		}
		if issued, _ := request(m.Issuer); issued.Leaf != nil {
			t.Errorf("%s: the leader certified another node's key", name)
		}
		if name == "join" {
			continue
		}
		issued, err := request(n2)
		if err != nil {
			t.Fatal(err)
		}
		if own, _, err := issued.parse(); err != nil || n2.Orphaned(own) {
			t.Errorf("%s: the node does not keep its own certificate: %v", name, err)
		}
	}
}
