package consumer

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// crlCases are the CRLs of root that a machine can have, if number 2 has the revocation.
func crlCases(root string) map[string]map[string]uint64 {
	return map[string]map[string]uint64{"absent": nil, "older": {root: 1}, "current": {root: 2}, "unknown": {root: 3}}
}

func TestRevokedCABelowOwnRoot(t *testing.T) {
	p := pkitest.NewPKI(t, 2)
	revoked, valid := p.Corp[0].KID, p.Corp[1].KID
	p.CurrentCRL(p.Root)
	serial, _ := lifecycle.SerialOf(p.Corp[0].Cert.SerialNumber.Bytes())
	p.Revoke(serial, lifecycle.Superseded)
	p.CurrentCRL(p.Root)
	for name, crls := range crlCases(p.Root.KID) {
		for _, root := range []string{p.Root.KID, revoked, "another"} {
			check := &chainCheck{TrustStore: TrustStore{Roots: []string{root}, CRLs: crls}, view: p.Ledger.View(), now: p.Ledger.Clock().At(), decided: map[string]bool{}}
			got := check.report(pkitest.CorpName).RejectedCAs
			want := root == "another" || (root == p.Root.KID && name == "current")
			if slices.Contains(got, revoked) != want || slices.Contains(got, valid) != (root != p.Root.KID) {
				t.Errorf("%s CRL, root %s: rejected %q; %s is revoked", name, root, got, revoked)
			}
		}
	}
}

func TestRevokedCABelowOfflineRoot(t *testing.T) {
	root, other := pkitest.Root(t, "root"), pkitest.Root(t, "other")
	ca, sibling := root.Issuing(t, "ca"), root.Issuing(t, "sibling")
	imported := func(by, revoked *pkitest.CA) *lifecycle.ParentCRL {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(2), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour),
			RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: revoked.Cert.SerialNumber, RevocationTime: time.Now()}}}, by.Cert, by.Key)
		if err != nil {
			t.Fatal(err)
		}
		return &lifecycle.ParentCRL{DER: der, Number: 2}
	}
	rows := []*lifecycle.ParentCRL{imported(other, sibling), imported(root, ca)}
	linkOf := func(ca *pkitest.CA) state.CALink {
		return state.CALink{Kind: state.LinkCurrent, Certs: []state.LinkCert{{DER: ca.Cert.Raw, Revocation: new(lifecycle.CertRevocation)}, {DER: root.Cert.Raw}}}
	}
	for name, crls := range crlCases(root.KID) {
		check := &chainCheck{TrustStore: TrustStore{Roots: []string{root.KID}, CRLs: crls}, parentCRLs: rows, now: 1}
		if rejected := check.follow(linkOf(ca)) == linkRejected; rejected != (name == "current") {
			t.Errorf("%s CRL: rejected = %t", name, rejected)
		}
		if check.follow(linkOf(sibling)) != linkAccepted {
			t.Errorf("%s CRL: a CA that it does not list is rejected", name)
		}
	}
	former := linkOf(ca)
	former.Kind++
	for now, want := range map[lifecycle.Instant]linkResult{0: linkAccepted, 1: linkRejected} {
		if got := (&chainCheck{TrustStore: TrustStore{Roots: []string{root.KID}}, now: now}).follow(former); got != want {
			t.Errorf("%d ms after a former certificate's last instant: got %d, want %d", now, got, want)
		}
	}
}

func TestKRLVersions(t *testing.T) {
	v := pkitest.NewPKI(t, 1).Ledger.View()
	last := v.Position().Index
	for name, c := range map[string]struct {
		version  uint64
		previous *lifecycle.LoadedList
		want     uint64
	}{
		"older":       {v.Sequence(last - 1), nil, last - 1},
		"current":     {v.Sequence(last), nil, last},
		"unknown":     {v.Sequence(last) + 1, nil, 0},
		"renumbered":  {v.Sequence(1), &lifecycle.LoadedList{Number: v.Sequence(1), Index: last}, last},
		"rolled back": {v.Sequence(1), &lifecycle.LoadedList{Number: v.Sequence(last), Index: last}, 1},
	} {
		if got := krlList(v, c.version, c.previous).Index; got != c.want {
			t.Errorf("%s: has the entries up to %d, want %d", name, got, c.want)
		}
	}
}
