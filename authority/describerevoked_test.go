package authority_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestCAIsMeant: a CA certificate falls only to a request that says that a CA is meant.
func TestCAIsMeant(t *testing.T) {
	pki, s := buildPKI(t)
	ca, ok := lifecycle.SerialOf(pki.Corp[0].Cert.SerialNumber.Bytes())
	if !ok {
		t.Fatal("the CA certificate has a serial of another form")
	}
	item := func(r lifecycle.Reason) []command.RevokeItem { return []command.RevokeItem{{Serial: ca, Reason: r}} }
	_, err := s.RevokeCertificates(ctx, as("admin"), "root", item(lifecycle.KeyCompromise))
	code(t, err, "invalid")
	if err == nil || !strings.Contains(err.Error(), ca.String()) || !strings.Contains(err.Error(), "issued by root") {
		t.Errorf("%v", err)
	}
	if c, err := pki.Ledger.View().Certificate(ca); err != nil || c.Revocation != nil {
		t.Fatalf("%+v, %v", c, err)
	}
	if _, err := s.RevokeCertificatesWith(ctx, as("admin"), "root", item(lifecycle.Superseded), authority.RevokeOptions{CA: true}); err != nil {
		t.Error(err)
	}
	if _, err := s.RevokeCertificates(ctx, as("admin"), "root", item(lifecycle.CACompromise)); err != nil {
		t.Errorf("the reason says that it is one: %v", err)
	}
	done, err := s.DescribeRevoked(pki.Ledger.View(), []lifecycle.Serial{ca})
	if err != nil || len(done) != 1 || done[0].Subject != pki.Corp[0].Cert.Subject.CommonName || done[0].IssuerSubject != pki.Root.Cert.Subject.CommonName {
		t.Errorf("%+v, %v", done, err)
	}
}

// another is the announcement of one more certificate for the key of a leaf.
func another(t *testing.T, pki *pkitest.PKI, l *pkitest.Leaf, n byte) command.IssueItem {
	t.Helper()
	c, err := pki.Ledger.View().Certificate(l.Serial())
	if err != nil {
		t.Fatal(err)
	}
	at := pki.Ledger.Clock().At()
	return command.IssueItem{Serial: lifecycle.NewSerial(at, [13]byte{n}), Issuer: c.Issuer, Version: 1, KID: c.IssuerKID, Profile: c.Profile, ProfileHash: c.ProfileHash,
		TBSHash: c.TBSHash, SPKIHash: c.SPKIHash, Subject: c.Subject, NotBefore: c.NotBefore, NotAfter: c.NotAfter, DeadlineAt: at.Add(lifecycle.Minute), Requester: c.Requester}
}

// TestCompromisedKeyIsRefused checks that the other certificates of the same announcement are accepted.
func TestCompromisedKeyIsRefused(t *testing.T) {
	pki, s := buildPKI(t)
	stolen, good := pki.Issue(0, "a.test"), pki.Issue(0, "b.test")
	peer := s.Peer(pki.Nodes[0], "192.0.2.1:1")
	announce := func(items ...command.IssueItem) (codes []state.Code) {
		t.Helper()
		o, err := peer.IssueIntents(ctx, &command.IssueIntents{Node: pki.Nodes[0], Items: items})
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range o.Groups {
			codes = append(codes, g.Code)
		}
		return codes
	}
	if got := announce(another(t, pki, stolen, 1)); !slices.Equal(got, []state.Code{""}) {
		t.Errorf("before: %q", got)
	}
	pki.Revoke(stolen.Serial(), lifecycle.KeyCompromise)
	if got := announce(another(t, pki, good, 2), another(t, pki, stolen, 3), another(t, pki, good, 4)); !slices.Equal(got, []state.Code{"", state.KeyCompromised, ""}) {
		t.Errorf("%q", got)
	}
	if got := announce(another(t, pki, stolen, 5)); !slices.Equal(got, []state.Code{state.KeyCompromised}) {
		t.Errorf("alone: %q", got)
	}
}

// TestWithdrawnNamesTheKey: the answer to a compromise says what else the key is for.
func TestWithdrawnNamesTheKey(t *testing.T) {
	pki, s := buildPKIWithFormat(t, command.Format9)
	stolen := pki.Issue(0, "a.test")
	it := another(t, pki, stolen, 1)
	if _, err := s.Peer(pki.Nodes[0], "192.0.2.1:1").IssueIntents(ctx, &command.IssueIntents{Node: pki.Nodes[0], Items: []command.IssueItem{it}}); err != nil {
		t.Fatal(err)
	}
	hash := fmt.Sprintf("%x", sha256.Sum256(stolen.Cert.RawSubjectPublicKeyInfo))
	pki.Ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "a-host", Kind: lifecycle.Service, Certs: []string{hash}}})
	pki.Revoke(stolen.Serial(), lifecycle.KeyCompromise)
	done, err := s.DescribeRevoked(pki.Ledger.View(), []lifecycle.Serial{stolen.Serial()})
	if err != nil || len(done) != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	if w := done[0]; !slices.Equal(w.AlsoRevoked, []lifecycle.Serial{it.Serial}) || len(w.StillValid) > 0 || w.Principal != "a-host" {
		t.Errorf("%+v", w)
	}
}
