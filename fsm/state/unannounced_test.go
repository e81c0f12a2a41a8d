package state_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// issue records certificates of node alpha that nobody announced.
func (p *pki) issue(items ...command.SignedItem) state.Outcome {
	p.Helper()
	return p.ok(&command.IssueCertificates{Node: p.nodes[0], Items: items})
}

func (p *pki) signed(f form, requester string) command.SignedItem {
	return command.SignedItem{IssueItem: p.item(f, requester), DER: f.cert()}
}

// TestIssueInOneEntry: the row, the indexes and the leaf are those of a certificate that was
// announced before.
func TestIssueInOneEntry(t *testing.T) {
	p := newPKI(t)
	old := p.issued("A.test", "web-01")
	f := p.leafForm("A.test")
	it := p.signed(f, "web-01")
	it.RequestID, it.RequestDigest = uuid(p.now(), 7), hash32([]byte("request"))
	p.renewing(&it.IssueItem, old.serial)
	before := *p.l.View().CertTally(it.KID)
	o := p.issue(it)
	p.each(o, "")
	p.is(f.serial, lifecycle.CertIssued, false)
	c := p.cert(f.serial)
	if c.Issuer != corp || c.Version != 1 || c.Node != p.nodes[0] || c.IssuedAt != p.l.Clock().At() || c.IntentAt != c.IssuedAt || c.Index != o.Index || c.DeadlineAt != 0 ||
		c.Requester != "web-01" || c.NotAfter != f.to || !bytes.Equal(c.TBSHash, it.TBSHash) || c.RequestID != it.RequestID {
		t.Errorf("row %+v", c)
	}
	if der, err := p.l.View().CertificateDER(f.serial); err != nil || !bytes.Equal(der, f.cert()) {
		t.Errorf("the certificate is not the one that was recorded (%v)", err)
	}
	if s, digest, ok, err := p.l.View().RequestedCertificate("web-01", it.RequestID); err != nil || !ok || s != f.serial || !bytes.Equal(digest, it.RequestDigest) {
		t.Errorf("the request leads to %s, %x, %t, %v", s, digest, ok, err)
	}
	if c := p.cert(old.serial); c.ReplacedBy == nil || *c.ReplacedBy != f.serial {
		t.Errorf("the one before %+v", c)
	}
	after := *p.l.View().CertTally(it.KID)
	if after.Intents != 0 || after.Issued != before.Issued+1 || after.IssuedIndex != o.Index {
		t.Errorf("counted %+v, then %+v", before, after)
	}
	leaves := p.leavesOf(o.Index)
	if len(leaves) != 1 || leaves[0].Kind != "cert.issued" || leaves[0].Count != 1 || !slices.Equal(leaves[0].Serials, []lifecycle.Serial{f.serial}) || len(leaves[0].Digest) != 64 {
		t.Errorf("leaves %+v", leaves)
	}
	p.each(p.issue(it), "") // the node did not hear the first answer
	if again := p.cert(f.serial); again.Rev != c.Rev {
		t.Error("a repeat wrote the row again")
	}
	other := it
	other.Requester = "web-02"
	p.each(p.issue(other), state.AlreadyExists)
}

// TestOneRequestOnTwoNodes: both signed a certificate for it. One is given out, and the other
// is revoked.
func TestOneRequestOnTwoNodes(t *testing.T) {
	p := newPKI(t)
	first, second := p.signed(p.leafForm("a.test"), "web-01"), p.signed(p.leafForm("a.test"), "web-01")
	first.RequestID, first.RequestDigest = uuid(p.now(), 7), hash32([]byte("request"))
	second.RequestID, second.RequestDigest = first.RequestID, first.RequestDigest
	p.each(p.issue(first), "")
	p.each(p.issue(second), state.AlreadyExists)
	p.is(first.Serial, lifecycle.CertIssued, false)
	p.is(second.Serial, lifecycle.CertRevoked, true)
	if s, _, ok, err := p.l.View().RequestedCertificate("web-01", first.RequestID); err != nil || !ok || s != first.Serial {
		t.Errorf("the request leads to %s, %t, %v", s, ok, err)
	}
}

// TestRefusedAfterTheSignature: a certificate without a right exists nevertheless. It is
// revoked in the entry that refuses it, and is no reason to refuse its public key to others.
func TestRefusedAfterTheSignature(t *testing.T) {
	for _, c := range []struct {
		name  string
		ended func(*pki, *command.SignedItem)
		want  state.Code
	}{
		{"key compromised", func(p *pki, _ *command.SignedItem) { p.ok(&command.Revoke{Key: corp, Reason: lifecycle.CACompromise}) }, state.KeyRevoked},
		{"suspended", func(p *pki, _ *command.SignedItem) { p.ok(&command.SuspendVersion{Key: corp, Version: 1}) }, state.KeySuspended},
		{"quarantined", func(p *pki, _ *command.SignedItem) { p.quarantine(0) }, state.InstanceNotHere},
		{"requester revoked", func(p *pki, _ *command.SignedItem) { p.ok(&command.RevokePrincipal{Name: "web-01"}) }, state.Denied},
		{"CA certificate revoked", func(p *pki, _ *command.SignedItem) { p.ok(revokeCert(lifecycle.PrivilegeWithdrawn, p.caSerial(0))) }, state.NoCACertificate},
		{"profile changed", func(p *pki, _ *command.SignedItem) {
			p.ok(&command.SetProfile{Name: "server", Terms: profileTerms()})
		}, state.Conflict},
		{"recorded too late", func(p *pki, _ *command.SignedItem) { p.pass(lifecycle.Hour) }, state.Invalid},
		{"somebody else's key", func(p *pki, it *command.SignedItem) {
			f := p.leafForm("b.test")
			f.spki = der(0x30, []byte("key of "+it.Serial.String()))
			p.each(p.issue(p.signed(f, "web-02")), "")
		}, state.KeyReused},
		{"strict issuance", func(p *pki, _ *command.SignedItem) {
			terms := p.l.View().Issuer(corp).IssuerTerms
			terms.StrictIssuance = true
			p.ok(&command.SetIssuer{Issuer: corp, Terms: terms})
		}, state.Conflict},
		{"an instance that does not exist", func(p *pki, it *command.SignedItem) { it.Instance, it.Requester = otherKID("x"), "node:alpha" }, state.InstanceNotFound},
		{"reported as never recorded", func(p *pki, it *command.SignedItem) {
			p.each(p.ok(&command.RevokeUnrecorded{Node: p.nodes[0], Items: []command.UnrecordedItem{unrecorded(it)}}), "")
		}, state.CertificateRevoked},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPKI(t)
			f := p.leafForm("a.test")
			it := p.signed(f, "web-01")
			c.ended(p, &it)
			if g, err := p.l.View().MayIssue(p.l.Clock().At(), p.nodes[0], &it.IssueItem); err != nil || g.Code == "" {
				t.Errorf("before the signature: %+v, %v", g, err)
			}
			o := p.issue(it)
			p.each(o, c.want)
			p.is(f.serial, lifecycle.CertRevoked, true)
			if row := p.cert(f.serial); row.IssuedAt != 0 || !row.Revocation.Unrecorded || row.Requester != it.Requester {
				t.Errorf("row %+v, %+v", row, row.Revocation)
			}
			p.each(p.issue(it), state.CertificateRevoked)
			p.ok(revokeCert(lifecycle.KeyCompromise, f.serial)) // somebody may still learn that its key leaked
		})
	}
}

// TestMayIssue is what the entry decides, before the key is used.
func TestMayIssue(t *testing.T) {
	p := newPKI(t)
	it := p.signed(p.leafForm("a.test"), "web-01")
	before := dump(p.l.Rows())
	if g, err := p.l.View().MayIssue(p.l.Clock().At(), p.nodes[0], &it.IssueItem); err != nil || g.Code != "" || dump(p.l.Rows()) != before {
		t.Errorf("%+v, %v", g, err)
	}
	it.Profile, it.Requester = lifecycle.ProfileCA, "node:alpha"
	if g, err := p.l.View().MayIssue(p.l.Clock().At(), p.nodes[0], &it.IssueItem); err != nil || g.Code != state.Conflict {
		t.Errorf("a CA certificate without an announcement: %+v, %v", g, err)
	}
}

// TestNotWhatWasSigned: the log keeps nothing that its node describes wrongly.
func TestNotWhatWasSigned(t *testing.T) {
	p := newPKI(t)
	f := p.leafForm("a.test")
	for name, c := range map[string]struct {
		change func(*command.SignedItem)
		want   state.Code
	}{
		"another subject":         {func(it *command.SignedItem) { g := f; g.subject = "b.test"; it.DER = g.cert() }, state.TBSMismatch},
		"another end":             {func(it *command.SignedItem) { it.NotAfter -= 1000 }, state.TBSMismatch},
		"another node's instance": {func(it *command.SignedItem) { it.KID = p.kid(corp, 1, 1) }, state.InstanceNotHere},
		"another issuer":          {func(it *command.SignedItem) { it.Issuer = root }, state.InstanceNotHere},
	} {
		it := p.signed(f, "web-01")
		c.change(&it)
		before := dump(p.l.Rows())
		o := p.issue(it)
		if o.Groups[0].Code != c.want || dump(p.l.Rows()) != before {
			t.Errorf("%s: %+v, rows changed: %t", name, o.Groups, dump(p.l.Rows()) != before)
		}
	}
}

func unrecorded(it *command.SignedItem) command.UnrecordedItem {
	return command.UnrecordedItem{Serial: it.Serial, KID: it.KID, Digest: it.TBSHash, At: it.NotBefore + 1, NotAfter: it.NotAfter, Requester: it.Requester}
}

// TestRevokeUnrecorded: what the log does not know is revoked, and nothing else.
func TestRevokeUnrecorded(t *testing.T) {
	p := newPKI(t)
	known, announced, lost := p.signed(p.leafForm("a.test"), "web-01"), p.signed(p.leafForm("b.test"), "web-01"), p.signed(p.leafForm("c.test"), "web-01")
	p.each(p.issue(known), "")
	p.announce(announced.IssueItem)
	foreign := unrecorded(&lost)
	foreign.Serial, foreign.KID = p.serial(), p.kid(corp, 1, 1)
	c := &command.RevokeUnrecorded{Node: p.nodes[0], Items: []command.UnrecordedItem{unrecorded(&known), unrecorded(&announced), unrecorded(&lost), foreign}}
	o := p.ok(c)
	p.each(o, "", "", "", state.InstanceNotHere)
	p.is(known.Serial, lifecycle.CertIssued, false)
	p.is(announced.Serial, lifecycle.CertIntent, false)
	p.is(lost.Serial, lifecycle.CertRevoked, true)
	if row := p.cert(lost.Serial); row.Issuer != corp || row.NotAfter != lost.NotAfter || !row.Revocation.Unrecorded {
		t.Errorf("row %+v, %+v", row, row.Revocation)
	}
	if leaves := p.leavesOf(o.Index); len(leaves) != 1 || leaves[0].Kind != "cert.revoked" {
		t.Errorf("leaves %+v", leaves)
	}
	p.each(p.ok(c), "", "", "", state.InstanceNotHere)
	gone := p.signed(p.leafForm("d.test"), "web-01") // its record was lost, and not the certificate
	p.each(p.ok(&command.RevokeUnrecorded{Node: p.nodes[0], Items: []command.UnrecordedItem{unrecorded(&gone)}, Lost: true}), "")
	if r := p.cert(gone.Serial).Revocation; r == nil || r.Unrecorded || r.Reason != lifecycle.Superseded {
		t.Errorf("somebody may have it, and it is revoked as %+v", r)
	}
	// Only its serial is known: revoking it for a compromise says nothing about other keys.
	p.ok(revokeCert(lifecycle.KeyCompromise, lost.Serial))
	p.is(known.Serial, lifecycle.CertIssued, false)
}

// TestAnnouncedBeforeFormat4: until every node understands the new entries, nobody writes them.
func TestAnnouncedBeforeFormat4(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4-1)
	it := p.signed(p.leafForm("a.test"), "web-01")
	p.no(state.FormatTooLow, &command.IssueCertificates{Node: p.nodes[0], Items: []command.SignedItem{it}})
	p.no(state.FormatTooLow, &command.RevokeUnrecorded{Node: p.nodes[0], Items: []command.UnrecordedItem{unrecorded(&it)}})
	terms := p.l.View().Issuer(corp).IssuerTerms
	terms.StrictIssuance = true
	p.no(state.FormatTooLow, &command.SetIssuer{Issuer: corp, Terms: terms})
}
