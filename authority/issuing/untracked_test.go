package issuing_test

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// copyOf returns a CA that signs with an issuer's key and leaves no record, as if a restore
// had lost it.
func (c *cluster) copyOf(issuer lifecycle.KeyID) *pkitest.CA {
	cert := must(x509.ParseCertificate(c.ca(issuer).DER))
	return &pkitest.CA{Cert: cert, Key: c.keys.bySPKI[string(cert.RawSubjectPublicKeyInfo)]}
}

func TestUntrackedCertificateLifecycle(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Singleton, 1)
	for _, serial := range []int64{0, 0x80} {
		cert, tracked := externalLeaf(c.copyOf("root"), serial, pkitest.Key(t)), c.issue(c.live(), "root")
		check := func(byCRL string, byOCSP int, want publish.Answer) {
			t.Helper()
			c.checkOCSP(cert, byOCSP)
			status := must(publish.CertificateStatusByIssuer(c.View(), sha256.Sum256(cert.RawIssuer), c.selection(cert).Presented[0].ID.Serial, c.Now(), true))
			if status.Answer != want || status.Issuer != "root" {
				t.Errorf("status %+v, want %s", status, want)
			}
			c.run(2)
			c.verify(chain{cert}, "root", byCRL)
			c.verify(tracked, "root", byCRL)
		}
		must(c.revoke("ada", lifecycle.CertificateHold, cert, tracked[0]))
		check(revoked, xocsp.Revoked, publish.OnHold)
		must(c.ReleaseSelection(t.Context(), c.as("ada"), c.selection(cert, tracked[0]), ""))
		check(accepted, xocsp.Unknown, publish.Unknown)
		must(c.revoke("ada", lifecycle.Superseded, cert, tracked[0]))
		check(revoked, xocsp.Revoked, publish.Revoked)

		_, err := c.revoke("ada", lifecycle.CertificateHold, cert)
		wantError(t, err, "was revoked at")
		_, err = c.ReleaseSelection(t.Context(), c.as("ada"), c.selection(cert), "")
		wantError(t, err, "not on hold")
		if own, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes()); ok { // its node finds it in the audit journal
			c.log.Must(t, &command.RevokeUnrecorded{Node: c.live().id, Lost: true, Items: []command.UnrecordedItem{{Serial: own,
				KID: c.ca("root").KID, Digest: make([]byte, 32), At: c.Now(), NotAfter: c.Now().Add(lifecycle.Day), Requester: "ada"}}})
		}
	}
	if tally := c.View().CertTally(c.ca("root").KID); tally.OnCRL != 4 || tally.Revoked != 4 || tally.Held != 0 {
		t.Errorf("counts: %+v", tally)
	}
}

func TestPresentedCertificateMustBeSignedByTheCA(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	namesake := externalCA(t, nil, "Old CA", func(c *x509.Certificate) { c.SubjectKeyId = old.Cert.SubjectKeyId })
	_, err := authority.IdentifyCertificate(c.View(), externalLeaf(namesake, 2, pkitest.Key(t)))
	wantError(t, err, "none of its CA keys signed it")
	_, err = authority.IdentifyCertificate(c.View(), old.Cert)
	wantError(t, err, "a root's own certificate")
}

func TestUntrackedCompromiseStaysWithinTenant(t *testing.T) {
	c, tenantCA, key := newSharedPKI(t), externalCA(t, nil, "Tenant", nil), pkitest.Key(t)
	c.addAdmin("tenant", "tenant-*")
	c.importCA("tenant-ca", tenantCA, nil)
	other, own := must(c.tryIssue(c.live(), "corp", "a.test", key)), must(c.tryIssue(c.live(), "tenant-ca", "a.test", key))
	cert := externalLeaf(tenantCA, 2, key)
	must(c.revoke("tenant", lifecycle.KeyCompromise, cert))
	c.checkOCSP(own[0], xocsp.Revoked)
	c.checkOCSP(other[0], xocsp.Good)
	_, err := c.tryIssue(c.live(), "tenant-ca", "a.test", key)
	wantError(t, err, "compromised")
	must(c.tryIssue(c.live(), "corp", "a.test", key))

	must(c.revoke("ada", lifecycle.KeyCompromise, cert))
	c.checkOCSP(other[0], xocsp.Revoked)
	_, err = c.tryIssue(c.live(), "corp", "a.test", key)
	wantError(t, err, "compromised")
}

func TestLostCertificateCompromiseByScopedAdmin(t *testing.T) {
	c := newSharedPKI(t)
	c.addAdmin("tenant", "tenant-*")
	c.createIssuer("tenant-ca", "", lifecycle.Singleton, 1)
	own, foreign := pkitest.Key(t), pkitest.Key(t)
	other := must(c.tryIssue(c.live(), "corp", "a.test", foreign))
	must(c.revoke("tenant", lifecycle.KeyCompromise, externalLeaf(c.copyOf("tenant-ca"), 2, own), externalLeaf(c.copyOf("tenant-ca"), 3, foreign)))
	_, err := c.tryIssue(c.live(), "corp", "a.test", own)
	wantError(t, err, "compromised")
	c.checkOCSP(other[0], xocsp.Good)
}

func TestCompromiseOfKeylessRowBlocksKey(t *testing.T) {
	c, key := newSharedPKI(t), pkitest.Key(t)
	cert, kid := externalLeaf(c.copyOf("corp"), 0, key), c.ca("corp").KID
	c.log.Must(t, &command.RevokeUnrecorded{Node: c.live().id, Lost: true, Items: []command.UnrecordedItem{{Serial: lifecycle.Serial(cert.SerialNumber.Bytes()),
		KID: kid, Digest: make([]byte, 32), At: c.Now(), NotAfter: c.Now().Add(lifecycle.Day), Requester: "ada"}}})
	must(c.revoke("ada", lifecycle.KeyCompromise, cert))
	_, err := c.tryIssue(c.live(), "corp", "a.test", key)
	wantError(t, err, "compromised")
	c.run(3)
	entries := must(x509.ParseRevocationList(c.live().crl(kid, 0))).RevokedCertificateEntries
	if len(entries) != 1 || entries[0].ReasonCode != xocsp.KeyCompromise || c.View().CertTally(kid).OnCRL != 1 {
		t.Errorf("CRL entries %+v, counts %+v", entries, c.View().CertTally(kid))
	}
}

func TestStatusBySerialIgnoresImportedCA(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	cert := externalLeaf(old, 0, pkitest.Key(t)) // its serial number may be that of another CA's lost certificate
	must(c.revoke("ada", lifecycle.Superseded, cert))
	if status := must(publish.CertificateStatus(c.View(), lifecycle.Serial(cert.SerialNumber.Bytes()), c.Now(), true)); status.Answer != publish.Unknown {
		t.Errorf("got %+v, want unknown", status)
	}
}

func TestRenewUntracked(t *testing.T) {
	c, key := newSharedPKI(t), pkitest.Key(t)
	c.addAdmin("tenant", "tenant-*")
	c.log.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "app", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp"}}}})
	template, ca := pkitest.Template("db.corp.test", 300*24*time.Hour), c.copyOf("corp")
	template.DNSNames, template.ExtKeyUsage = []string{"db.corp.test"}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	old := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, ca.Cert, key.Public(), ca.Key))))
	renew := func(principal, profile string, prover crypto.Signer) (*issuing.Issued, error) {
		req := c.as(principal)
		csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"ignored.test"}}, key))
		digest := sha256.Sum256(issuing.RenewalStatement(old.Raw, req.RequestID, c.Now(), csr))
		return c.live().issuing.RenewUntracked(t.Context(), issuing.UntrackedRenewal{Old: c.selection(old).Presented[0], Caller: req.Caller, Profile: profile,
			Renewal: issuing.Renewal{CSR: csr, At: c.Now(), RequestID: req.RequestID, Proof: must(prover.Sign(rand.Reader, digest[:], crypto.SHA256))}})
	}
	for _, principal := range []string{"tenant", "app"} {
		_, err := renew(principal, "", key)
		wantError(t, err, issuing.UntrackedRenewalRule)
	}
	_, err := renew("app", "client", key)
	wantError(t, err, "nothing was signed")
	_, err = renew("ada", "", pkitest.Key(t))
	wantError(t, err, "the proof was not made")

	issued := must(renew("ada", "", key))
	if got := must(x509.ParseCertificate(issued.DER)); issued.Profile != "client" || !slices.Equal(got.DNSNames, old.DNSNames) || got.Subject.CommonName != old.Subject.CommonName {
		t.Errorf("profile %s, names %v, subject %s", issued.Profile, got.DNSNames, got.Subject)
	}
	if got := must(x509.ParseCertificate(issued.DER)).NotAfter.Sub(time.UnixMilli(int64(issued.Serial.At())).Truncate(time.Second)); got != 30*24*time.Hour {
		t.Errorf("the lifetime is %s, want the profile's limit of 30 days", got)
	}
	c.log.Must(t, &command.SetProfile{Name: "mtls", Terms: must(issuing.Profile(c.View(), "client")).Terms})
	_, err = renew("ada", "", key)
	wantError(t, err, "several profiles fit: client, mtls")
	must(renew("ada", "mtls", key))

	must(c.revoke("ada", lifecycle.CertificateHold, old))
	_, err = renew("ada", "mtls", key)
	wantError(t, err, "was revoked")
}

func TestRenewUntrackedRefusesCAProfile(t *testing.T) {
	c, key := newCluster(t), pkitest.Key(t)
	c.createIssuer("root", "", lifecycle.Singleton, 1)
	terms := lifecycle.ProfileTerms{CommonName: "request", CA: &lifecycle.SubordinateCA{}, Names: []lifecycle.NameRule{{Requester: "*"}}}
	pki.Complete("mesh", &terms)
	c.log.Must(t, &command.SetProfile{Name: "mesh", Terms: terms})
	ca, req := c.copyOf("root"), c.as("ada")
	old := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, pkitest.Template("db", time.Hour), ca.Cert, key.Public(), ca.Key))))
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))
	digest := sha256.Sum256(issuing.RenewalStatement(old.Raw, req.RequestID, c.Now(), csr))
	_, err := c.live().issuing.RenewUntracked(t.Context(), issuing.UntrackedRenewal{Old: c.selection(old).Presented[0], Caller: req.Caller, Profile: "mesh",
		Renewal: issuing.Renewal{CSR: csr, At: c.Now(), RequestID: req.RequestID, Proof: must(key.Sign(rand.Reader, digest[:], crypto.SHA256))}})
	wantError(t, err, "renewal cannot request")
}
