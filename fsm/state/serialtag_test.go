package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestSerialTagIsStable(t *testing.T) {
	serial := lifecycle.NewSerial(1767355200000, [13]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13})
	if got, want := serial.Tagged("web-01", "server").String(), "01019b7e9432008d5881e1d9060708090a0b0c0d"; got != want {
		t.Errorf("serial = %s, want %s", got, want)
	}
}

func TestRecordMustMatchSerialTag(t *testing.T) {
	p := newPKI(t)
	p.l.RequireSignatures(t)
	for _, c := range []struct {
		requester, profile string
		want               state.Code
	}{{"web-02", "server", state.Invalid}, {"web-01", "client", state.Invalid}, {"web-01", "server", state.OK}} {
		item := func() (form, command.IssueItem) {
			f := p.leafForm("a.test")
			f.serial = f.serial.Tagged("web-01", "server")
			it := p.item(f, c.requester)
			it.Profile = c.profile
			return f, it
		}
		_, announced := item()
		p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{announced}}), c.want)
		f, signed := item()
		p.each(p.ok(&command.IssueCertificates{Node: p.nodes[0], Items: []command.SignedItem{{IssueItem: signed, DER: f.cert()}}}), c.want)
	}
}

func TestRecordDoesNotHideARevocation(t *testing.T) {
	p := newPKI(t)
	p.l.RequireSignatures(t)
	f := p.leafForm("a.test")
	f.serial = f.serial.Tagged("web-01", "server")
	it := p.item(f, "web-01")
	p.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{Reason: lifecycle.Superseded, NotAfter: it.NotAfter, SPKIHash: it.SPKIHash,
		ID: lifecycle.UntrackedID{KID: it.KID, Serial: lifecycle.NewRawSerial(f.serial[:])}}}})
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{it}}), state.CertificateRevoked)
	p.each(p.ok(&command.IssueCertificates{Node: p.nodes[0], Items: []command.SignedItem{{IssueItem: it, DER: f.cert()}}}), state.CertificateRevoked)
}

func TestRevokedInstanceCertificateIsNotReplaced(t *testing.T) {
	p := newPKI(t)
	p.publishedTSA()
	revoked := p.certifyTSA(0)
	p.certifyTSA(1)
	p.ok(revokeCert(lifecycle.CessationOfOperation, revoked.serial))
	p.l.RequireSignatures(t)
	for node, want := range []state.Code{state.CertificateRevoked, state.OK} {
		_, it := p.instanceItem(node)
		it.Serial = it.Serial.Tagged(it.Requester, it.Profile)
		p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{it}}), want)
	}
}
