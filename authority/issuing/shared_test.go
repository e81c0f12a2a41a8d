package issuing_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func newSharedPKI(t *testing.T) *cluster {
	c := newCluster(t)
	if r := c.createIssuer("root", "", lifecycle.Shared, 1); len(r.Warnings) > 0 {
		t.Errorf("warnings for a shared root: %q", r.Warnings)
	}
	c.createIssuer("corp", "root", lifecycle.Shared, 0)
	return c
}

func (c *cluster) crlSigner(issuer lifecycle.KeyID) *member {
	return c.member(c.View().CRLState(c.ca(issuer).KID, 0).Signer)
}

func TestSharedCASurvivesAllButOneHolder(t *testing.T) {
	c := newSharedPKI(t)
	c.run(15)
	v := c.View()
	if cas, issued := len(v.CACerts("")), v.CertTally(c.ca("root").KID).Issued; cas != 2 || issued != 4 || len(c.crlsSeen) != 2 {
		t.Fatalf("%d CA rows, %d certificates by the root, %d CRLs: holders duplicated work", cas, issued, len(c.crlsSeen))
	}
	for range 2 {
		lost := c.crlSigner("corp")
		good, bad := c.issue(lost, "corp"), c.issue(lost, "corp")
		lost.down = true
		must(c.revoke("ada", lifecycle.Superseded, bad[0]))
		c.run(8)
		c.verify(bad, "root", revoked)

		c.log.Pass(t, 20*24*time.Hour) // the intermediate's CRL and the responder certificates expire
		c.run(8)
		c.verify(good, "root", accepted)
		c.checkOCSP(good[0], xocsp.Good)
		c.checkOCSP(bad[0], xocsp.Revoked)

		c.destroy(lost)
		c.log.Pass(t, 40*24*time.Hour)
		c.run(3)
		if at, gone := issuing.VerifiableUntil(c.View(), c.ca("corp")); gone {
			t.Errorf("deadline %s although a holder remains", at)
		}
		c.verify(c.issue(c.live(), "corp"), "root", accepted)
	}
}

func TestSharedRootIsReplacedOnlyWhenDue(t *testing.T) {
	c := newSharedPKI(t)
	first := c.ca("root")
	v, late := c.View(), c.nodes[1]
	task := issuing.Task{Kind: "root", Issuer: v.Issuer("root"), Instance: v.Instance("root", 1, late.id)}
	if err := late.issuing.Do(t.Context(), v, task); err == nil || !bytes.Equal(c.ca("root").DER, first.DER) {
		t.Fatalf("a second holder replaced the root's first certificate, or got no error: %v", err)
	}

	terms := v.Issuer("root").IssuerTerms
	terms.CAValidity += terms.CAValidity / 10
	must(c.SetIssuer(t.Context(), c.as("ada"), "root", terms))
	c.run(2)
	extended := c.ca("root")
	if extended.NotAfter <= first.NotAfter {
		t.Fatal("the root was not re-signed after its validity was raised")
	}

	c.log.Pass(t, time.Duration(extended.NotAfter-extended.NotBefore)*time.Millisecond/2+time.Hour)
	c.run(2)
	if c.ca("root").NotAfter <= extended.NotAfter {
		t.Error("the root was not re-signed after half of its lifetime")
	}
}

func TestSharedCRLTakeoverFromBrokenSigner(t *testing.T) {
	c := newSharedPKI(t)
	leaf := c.issue(c.live(), "corp")
	c.crlSigner("corp").brokenHSM = true
	must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
	c.run(8)
	c.verify(leaf, "root", revoked)
}

func TestIsolatedHoldersPublishWithoutRacing(t *testing.T) {
	c := newSharedPKI(t)
	leaf := c.issue(c.live(), "corp")
	for _, m := range c.nodes {
		m.isolated = true
	}
	must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
	c.run(50)
	for n, m := range c.nodes {
		list := must(x509.ParseRevocationList(m.crl(c.ca("corp").KID, 0)))
		if len(list.RevokedCertificateEntries) != 1 || list.Number.Int64() > 4 {
			t.Errorf("node %d serves CRL %d with %d entries", n, list.Number, len(list.RevokedCertificateEntries))
		}
	}
}

func TestCRLNumberBelongsToOneHolder(t *testing.T) {
	c := newSharedPKI(t)
	last := c.View().CRLState(c.ca("corp").KID, 0)
	for _, node := range []lifecycle.NodeID{c.nodes[0].id, c.nodes[1].id, c.nodes[2].id, ledgertest.Join(t, c.log, "node4")} {
		o := c.log.Do(t, &command.AllocateCRL{Node: node, KID: last.KID, Number: last.Number, TBSHash: last.TBSHash,
			ThisUpdate: last.ThisUpdate, NextUpdate: last.NextUpdate, AtIndex: last.AtIndex})
		if o.OK() != (node == last.Signer) {
			t.Errorf("node %s repeats the allocation of %s: %+v", node.Short(), last.Signer.Short(), o)
		}
	}
}

func TestSharedCAAttributesCertificatesToNodes(t *testing.T) {
	c := newSharedPKI(t)
	for n, m := range c.nodes {
		terms := c.View().Issuer("corp").IssuerTerms
		for _, terms.StrictIssuance = range []bool{false, true} {
			must(c.SetIssuer(t.Context(), c.as("ada"), "corp", terms))
			c.issue(m, "corp")
		}
		c.log.Must(t, &command.RevokeUnrecorded{Node: m.id, Items: []command.UnrecordedItem{{Serial: lifecycle.NewSerial(c.Now(), [13]byte{byte(n)}),
			KID: c.ca("corp").KID, Digest: make([]byte, 32), At: c.Now(), NotAfter: c.Now().Add(lifecycle.Day), Requester: "ada"}}})
	}
	for n, m := range c.nodes {
		if page := must(c.View().FindCertificates(state.CertQuery{Node: m.id, Requester: "ada"})); len(page.Certificates) != 3 {
			t.Errorf("node %d signed %d certificates, want 3", n, len(page.Certificates))
		}
	}
}

func TestSharedCACompromiseCoversAllHolders(t *testing.T) {
	c := newSharedPKI(t)
	leaf := c.issue(c.nodes[1], "corp")
	c.log.Must(t, &command.Revoke{Key: "corp", Node: c.nodes[1].id, Reason: lifecycle.CessationOfOperation})
	c.run(3)
	c.verify(leaf, "root", accepted)
	c.log.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(leaf, "root", revoked)
	c.checkOCSP(leaf[0], xocsp.Revoked)
}

func TestSharedSigningKeyHasOneCertificate(t *testing.T) {
	for purpose, custody := range map[string]lifecycle.Custody{"code": lifecycle.Shared, "timestamp": lifecycle.Distributed} {
		c := newCluster(t)
		c.createIssuer("root", "", lifecycle.Shared, 1)
		c.createIssuer("corp", "root", custody, 0)
		spec := keySpec("signer", &authority.SharingSpec{NoEscrow: true})
		spec.Purpose, spec.Issuer = purpose, "corp"
		must(c.CreateKey(t.Context(), c.as("ada"), spec))
		c.activate("signer", pkitest.Key(t))
		c.run(12)
		c.log.Must(t, &command.Revoke{Key: "signer", Reason: lifecycle.KeyCompromise})
		issued := must(c.View().FindCertificates(state.CertQuery{Profile: purpose})).Certificates
		if len(issued) != 1 {
			t.Fatalf("%s: %d certificates, want 1", purpose, len(issued))
		}
		for _, i := range c.View().Instances("signer", 1) {
			if i.Certificate.Serial != issued[0].Serial || i.Certificate.Revocation == nil {
				t.Errorf("%s on %s: got %+v, want the revoked certificate %s", purpose, i.Node.Short(), i.Certificate, issued[0].Serial)
			}
		}
	}
}

func TestSharedExternalIssuerNeedsOneCertificate(t *testing.T) {
	c, root, key := newCluster(t), externalCA(t, nil, "Offline", nil), pkitest.Key(t)
	must(c.CreateIssuer(t.Context(), c.as("ada"), authority.IssuerSpec{Kind: "external", Key: keySpec("corp", &authority.SharingSpec{NoEscrow: true})}))
	c.activate("corp", key)
	c.destroy(c.member(c.View().Instances("corp", 1)[0].Node))
	request := must(c.live().issuing.MakeCSR(t.Context(), issuing.CSRSpec{Caller: c.as("ada").Caller, Issuer: "corp"}))
	der := must(x509.CreateCertificate(rand.Reader, caTemplate(request.Subject), root.Cert, key.Public(), root.Key))
	must(c.ImportCACert(t.Context(), c.as("ada"), "corp", [][]byte{der, root.Cert.Raw}))
	for n, m := range c.nodes {
		if !m.down && !bytes.Equal(c.issue(m, "corp")[1].Raw, der) {
			t.Errorf("node %d issues under another CA certificate", n)
		}
	}
}

func TestCAWithoutHoldersIsRevokedUnlessRestorable(t *testing.T) {
	escrowKey := spkiOf(must(rsa.GenerateKey(rand.Reader, 3072)))
	for _, sharing := range []*authority.SharingSpec{{NoEscrow: true}, {EscrowKey: escrowKey}} {
		c := newCluster(t)
		c.createIssuer("root", "", lifecycle.Shared, 1)
		must(c.CreateIssuer(t.Context(), c.as("ada"), authority.IssuerSpec{Kind: "issuing", Parent: "root", Key: keySpec("corp", sharing)}))
		c.activate("corp", pkitest.Key(t))
		leaf := c.issue(c.live(), "corp")[0]
		for _, m := range c.nodes {
			c.log.Must(t, &command.Revoke{Key: "corp", Node: m.id, Reason: lifecycle.CessationOfOperation, KeepShared: true}) // as node reprovision does
		}
		wantRevoked := func(when string, at lifecycle.Instant, want bool) {
			t.Helper()
			got := false
			for _, body := range must(issuing.Due(c.View(), at, false)) {
				got = got || body.Kind() == command.KindRevokeCertificates
			}
			if got != want {
				t.Errorf("escrow %t, %s: revoked = %t", !sharing.NoEscrow, when, got)
			}
		}
		crlExpired := issuing.LastCRL(c.View(), c.ca("corp")).Add(lifecycle.Hour)
		wantRevoked("active", crlExpired, sharing.NoEscrow)
		c.log.Must(t, &command.DeactivateVersion{Key: "corp", Version: 1})
		wantRevoked("deactivated", crlExpired, sharing.NoEscrow)
		wantRevoked("no longer needed", lifecycle.Instant(leaf.NotAfter.UnixMilli()).Add(lifecycle.Hour), true)
	}
}
