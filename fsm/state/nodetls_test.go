package state_test

import (
	"encoding/hex"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const tlsName = "pki.corp.test"

func (p *pki) tlsSettings() *command.SetSettings {
	s := p.l.View().Cluster().Settings
	s.TLSIssuer, s.TLSNames = string(corp), []string{tlsName}
	return &command.SetSettings{Settings: s}
}

// joinWithKey adds a node whose ID is the hash of the returned key.
func (p *pki) joinWithKey(name string) (lifecycle.NodeID, []byte) {
	spki := der(0x30, []byte("identity of "+name))
	id := lifecycle.NodeID(hex.EncodeToString(hash32(spki)))
	p.ok(&command.AddJoinToken{ID: "join-token-" + name, MACKey: hash32(nil), ExpiresAt: p.now().Add(lifecycle.Hour)})
	p.ok(&command.JoinNode{TokenID: "join-token-" + name, Node: ledgertest.Record(id, name)})
	return id, spki
}

func (p *pki) nodeTLSItem(spki []byte) (form, command.IssueItem) {
	f := p.leafForm("node")
	f.spki, f.to = spki, p.now().Add(lifecycle.NodeTLSLifetime)
	it := p.item(f, "node:alpha")
	it.Profile, it.DNS = lifecycle.ProfileNode, []string{tlsName}
	return f, it
}

func (p *pki) tryAnnounce(it command.IssueItem, want state.Code) {
	p.Helper()
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{it}}), want)
}

func TestNodeTLSFollowsTheSettings(t *testing.T) {
	p := newPKI(t)
	id, spki := p.joinWithKey("delta")
	_, early := p.nodeTLSItem(spki)
	p.tryAnnounce(early, state.Denied)
	p.ok(p.tlsSettings())

	for _, c := range []struct {
		edit func(*command.IssueItem)
		want state.Code
	}{
		{func(it *command.IssueItem) { it.DNS = append(it.DNS, "bank.corp.test") }, state.Denied},
		{func(it *command.IssueItem) { it.DNS = []string{"bank.corp.test"} }, state.Denied},
		{func(it *command.IssueItem) { it.URIs = []string{"spiffe://corp.test/bank"} }, state.Denied},
		{func(it *command.IssueItem) { it.Issuer, it.KID = root, p.kid(root, 1, 0) }, state.Denied},
		{func(it *command.IssueItem) { it.Profile = "server" }, state.Denied},
		{func(it *command.IssueItem) { it.NotAfter = it.NotAfter.Add(lifecycle.Day) }, state.Invalid},
		{func(it *command.IssueItem) { it.SPKIHash = hash32([]byte("another key")) }, state.NodeNotMember},
		{func(it *command.IssueItem) { it.Requester = "web-01" }, state.CertificateRefused},
		{func(it *command.IssueItem) { it.Requester, it.DNS = "web-01", []string{"*.corp.test"} }, state.CertificateRefused},
		{func(it *command.IssueItem) { it.Requester, it.DNS, it.Subject = "web-01", nil, tlsName }, state.CertificateRefused},
	} {
		_, it := p.nodeTLSItem(spki)
		c.edit(&it)
		p.tryAnnounce(it, c.want)
	}

	p.ok(&command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined, Reason: "test"})
	_, it := p.nodeTLSItem(spki)
	p.tryAnnounce(it, state.NodeNotMember)
}

func TestNodeTLSIsRevokedWithItsNode(t *testing.T) {
	for _, compromised := range []bool{false, true} {
		p := newPKI(t)
		p.ok(p.tlsSettings())
		id, spki := p.joinWithKey("delta")
		_, otherKey := p.joinWithKey("epsilon")
		issue := func(spki []byte) lifecycle.Serial {
			f, it := p.nodeTLSItem(spki)
			p.announce(it)
			p.each(p.record(f), "")
			return f.serial
		}
		older := issue(spki)
		for range 6 {
			p.pass(20 * lifecycle.Hour)
		}
		newer, other := issue(spki), issue(otherKey)
		if c, err := p.l.View().NodeTLSCertificate(id, p.now()); err != nil || c == nil || c.Serial != newer {
			t.Fatalf("the node's certificate is %+v, %v, want %s", c, err, newer)
		}
		if rows, err := p.l.View().ToRenew(p.now(), p.now().Add(lifecycle.NodeTLSLifetime), func(s lifecycle.Serial, _ lifecycle.Instant, _ bool) {
			t.Errorf("%s is listed for renewal, but the node renews it", s)
		}); err != nil || rows == 0 {
			t.Errorf("ToRenew() = %d, %v", rows, err)
		}
		p.ok(&command.SetNodeStatus{ID: id, Status: lifecycle.Quarantined, Reason: "test"})
		p.ok(&command.SetNodeStatus{ID: id, Status: lifecycle.Removed, Reason: "test", Compromised: compromised})
		p.is(older, lifecycle.CertRevoked, true)
		p.is(newer, lifecycle.CertRevoked, true)
		p.is(other, lifecycle.CertIssued, false)
	}
}

func TestTLSSettingsNeedFormat6(t *testing.T) {
	p := newPKIWithFormat(t, command.Format5)
	p.no(state.FormatTooLow, p.tlsSettings())
}
