package issuing_test

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"strings"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func caTemplate(name string) *x509.Certificate {
	c := pkitest.Template(name, 400*24*time.Hour)
	c.SerialNumber, c.IsCA, c.BasicConstraintsValid, c.KeyUsage = big.NewInt(1), true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	return c
}

// externalCA creates a CA outside the cluster. It is a root if parent is nil.
func externalCA(t *testing.T, parent *pkitest.CA, name string, change func(*x509.Certificate)) *pkitest.CA {
	ca := &pkitest.CA{Key: pkitest.Key(t), Cert: caTemplate(name), Parent: parent}
	if change != nil {
		change(ca.Cert)
	}
	signer := cmp.Or(parent, ca)
	ca.Cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca.Cert, signer.Cert, ca.Key.Public(), signer.Key))))
	return ca
}

// externalLeaf issues a certificate outside the cluster. Serial 0 selects the cluster's format.
func externalLeaf(ca *pkitest.CA, serial int64, key crypto.Signer) *x509.Certificate {
	template := pkitest.Template("legacy", 300*24*time.Hour)
	if serial != 0 {
		template.SerialNumber = big.NewInt(serial)
	}
	return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, ca.Cert, key.Public(), ca.Key))))
}

func importSpec(name string, ca *pkitest.CA, list *lifecycle.ImportedCRL) authority.IssuerSpec {
	sharing := &authority.SharingSpec{PublicKey: spkiOf(ca.Key)}
	for ; ca != nil; ca = ca.Parent {
		sharing.Chain = append(sharing.Chain, ca.Cert.Raw)
	}
	return authority.IssuerSpec{Key: keySpec(name, sharing), CRL: list, NoCRL: list == nil}
}

func (c *cluster) importCA(name string, ca *pkitest.CA, list *lifecycle.ImportedCRL) {
	c.t.Helper()
	must(c.CreateIssuer(c.t.Context(), c.as("ada"), importSpec(name, ca, list)))
	c.activate(lifecycle.KeyID(name), ca.Key)
}

func TestImportedCAWaitsForItsWholeCRL(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	list := lifecycle.ImportedCRL{SHA256: make([]byte, 32), Number: 4096, ThisUpdate: c.Now(), Entries: 2}
	revokedAt := time.Date(2020, 2, 3, 4, 5, 6, 0, time.UTC)
	upload := func(offset uint64, serial lifecycle.RawSerial) (authority.Result, error) {
		return c.ImportCRL(t.Context(), c.as("ada"), &command.ImportCRL{Issuer: "old", CRL: list, Offset: offset,
			Entries: []lifecycle.CRLEntry{{Serial: serial, At: lifecycle.Instant(revokedAt.UnixMilli()), Reason: lifecycle.KeyCompromise}}})
	}
	must(c.CreateIssuer(t.Context(), c.as("ada"), importSpec("old", old, &list)))
	_, err := upload(0, "02")
	wantError(t, err, "no node has the CA's key")
	c.activate("old", old.Key)
	_, err = upload(1, "00ff")
	wantError(t, err, "must start at entry 0")
	must(upload(0, "02"))
	must(upload(0, "02"))
	c.run(12)
	_, err = c.tryIssue(c.live(), "old", "a.test", pkitest.Key(t))
	wantError(t, err, "CRL is incomplete")
	kid := c.View().Version("old", 1).Shared.KID
	if c.View().CRLState(kid, 0) != nil || len(c.View().Responders(kid)) > 0 {
		t.Fatal("the CA publishes status before its import is complete")
	}

	must(upload(1, "00ff"))
	c.run(2)
	served := must(x509.ParseRevocationList(c.live().crl(kid, 0)))
	if e := served.RevokedCertificateEntries; served.Number.Int64() != 4097 || len(e) != 2 || !e[0].RevocationTime.Equal(revokedAt) || e[0].ReasonCode != 1 {
		t.Errorf("CRL %d has %+v", served.Number, e)
	}
	c.verify(c.issue(c.live(), "old"), "old", accepted)
	c.verify(chain{externalLeaf(old, 255, pkitest.Key(t))}, "old", revoked)

	list.Number, list.Entries = 4095, 1
	_, err = upload(0, "03")
	wantError(t, err, "older than CRL 4096")
	list.Number = 9000
	must(upload(0, "03"))
	c.run(2)
	if served = must(x509.ParseRevocationList(c.live().crl(kid, 0))); served.Number.Int64() != 9001 || len(served.RevokedCertificateEntries) != 3 {
		t.Errorf("after a later import: CRL %d with %d entries", served.Number, len(served.RevokedCertificateEntries))
	}
	c.run(1)
	for _, n := range c.nodes {
		if got, want := n.crls.Served(kid, 0).AtIndex, c.View().CRLState(kid, 0).AtIndex; got != want {
			t.Errorf("node %s serves a CRL of log index %d, want %d", n.id.Short(), got, want)
		}
	}
}

func TestImportedCRLKeepsRelease(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	list := lifecycle.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: 9000, Entries: 1}
	for _, leaf := range []chain{{externalLeaf(old, 2, pkitest.Key(t))}, c.issue(c.live(), "old")} {
		sel := c.selection(leaf[0])
		upload := func(at lifecycle.Instant, reason lifecycle.Reason) {
			list.Number++
			must(c.ImportCRL(t.Context(), c.as("ada"), &command.ImportCRL{Issuer: "old", CRL: list,
				Entries: []lifecycle.CRLEntry{{Serial: sel.Presented[0].ID.Serial, At: at, Reason: reason}}}))
			c.run(2)
		}
		for _, at := range []lifecycle.Instant{1000, 2000} { // another date is another hold
			upload(at, lifecycle.CertificateHold)
			c.verify(leaf, "old", revoked)
			must(c.ReleaseSelection(t.Context(), c.as("ada"), sel, ""))
			upload(at, lifecycle.CertificateHold)
			c.verify(leaf, "old", accepted)
		}
		upload(2000, lifecycle.Superseded)
		c.verify(leaf, "old", revoked)
	}
}

func TestRevokedCAIsRetriedOnlyIfAnotherNodeCanIssue(t *testing.T) {
	c := newRollover(t, 1)
	for i, node := range c.nodes {
		must(c.revoke("ada", lifecycle.CertificateHold, c.issue(node, "corp")[1]))
		want := state.NoCACertificate
		if i == len(c.nodes)-1 {
			want = state.KeySuspended
		}
		if _, err := c.tryIssue(node, "corp", "a.test", pkitest.Key(t)); authority.CodeOf(err) != want {
			t.Errorf("with %d CA certificates on hold: %v, want %s", i+1, err, want)
		}
	}
}

func TestImportedCertificatesAreNeverRenewed(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	c.createIssuer("corp", "old", lifecycle.Shared, 0)
	vendor, key := externalCA(t, externalCA(t, nil, "Vendor root", nil), "Vendor", nil), pkitest.Key(t)
	bought := externalLeaf(vendor, 7, key)
	spec := keySpec("code", &authority.SharingSpec{PublicKey: spkiOf(key), Chain: [][]byte{bought.Raw, vendor.Cert.Raw, vendor.Parent.Cert.Raw}})
	spec.Purpose, spec.Issuer = "code", "corp"
	must(c.CreateKey(t.Context(), c.as("ada"), spec))
	c.activate("code", key)
	// Near the root's expiry, run also fails if a renewal that cannot gain time is attempted.
	for _, d := range []time.Duration{399 * 24 * time.Hour, 20 * time.Hour} {
		c.log.Pass(t, d)
		c.run(2)
	}
	if !bytes.Equal(c.ca("old").DER, old.Cert.Raw) {
		t.Error("the root certificate was replaced")
	}
	for _, i := range c.View().Instances("code", 1) {
		if path := issuing.InstancePath(c.View(), i); !bytes.Equal(i.Certificate.DER, bought.Raw) || len(path) != 1 || !bytes.Equal(path[0], vendor.Cert.Raw) {
			t.Errorf("node %s does not serve the imported chain", i.Node.Short())
		}
	}
}

func TestImportedIntermediateObeysItsRoot(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", func(c *x509.Certificate) { c.MaxPathLen, c.PermittedDNSDomains = 1, []string{"corp.test"} })
	sub := externalCA(t, root, "Old issuing", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(2) })
	c.importCA("root", root, nil)
	c.importCA("sub", sub, nil)
	leaf := c.issue(c.live(), "sub")
	c.verify(leaf, "root", accepted)
	_, err := c.tryIssue(c.live(), "sub", "other.test", pkitest.Key(t))
	wantError(t, err, "not permitted")
	terms := c.View().Issuer("sub").IssuerTerms
	terms.PathLen = 1
	_, err = c.SetIssuer(t.Context(), c.as("ada"), "sub", terms)
	wantError(t, err, "path length of at most 0")

	_, err = c.RevokeSelection(t.Context(), c.as("ada"), c.selection(sub.Cert), authority.CertRevocationSpec{Reason: lifecycle.Superseded})
	wantError(t, err, "is a CA certificate")
	must(c.revoke("ada", lifecycle.Superseded, sub.Cert))
	c.run(2)
	c.verify(leaf, "root", revoked)
	_, err = c.tryIssue(c.live(), "sub", "web.corp.test", pkitest.Key(t))
	wantError(t, err, "on the CRL")
	if code := authority.CodeOf(err); code != state.KeyRevoked {
		t.Errorf("code = %s, want key_revoked, which clients do not retry", code)
	}
}

func TestCompromisedImportedIntermediateReachesItsRootsCRL(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	c.importCA("root", root, nil)
	c.importCA("sub", externalCA(t, root, "Old issuing", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(2) }), nil)
	leaf := c.issue(c.live(), "sub")
	c.log.Must(t, &command.Revoke{Key: "sub", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(leaf, "root", revoked)
}

func TestImportRejectsUnusableCA(t *testing.T) {
	c := newCluster(t)
	c.importCA("taken", externalCA(t, nil, "Taken", nil), nil)
	directoryName := []byte{0x30, 8, 0xa0, 6, 0x30, 4, 0xa4, 2, 0x30, 0}
	for want, change := range map[string]func(*x509.Certificate){
		"not a CA certificate": func(c *x509.Certificate) { c.IsCA = false },
		"cRLSign":              func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCertSign },
		"expired":              func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(time.Minute) },
		"not valid before":     func(c *x509.Certificate) { c.NotBefore = c.NotAfter.Add(-time.Minute) },
		"same subject":         func(c *x509.Certificate) { c.Subject.CommonName = "Taken" },
		"unsupported name constraints": func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{2, 5, 29, 30}, Value: directoryName}}
		},
	} {
		_, err := c.CreateIssuer(t.Context(), c.as("ada"), importSpec("old", externalCA(t, nil, "Old", change), nil))
		wantError(t, err, want)
	}
	for want, change := range map[string]func(*authority.IssuerSpec){
		"one of crl and no_crl":  func(s *authority.IssuerSpec) { s.NoCRL = false },
		"certificate is missing": func(s *authority.IssuerSpec) { s.Key.Sharing.Chain = nil },
		"cannot be set":          func(s *authority.IssuerSpec) { s.Terms.Names.PermittedDNS = []string{"corp.test"} },
		"as kind root":           func(s *authority.IssuerSpec) { s.Kind = "external" },
		"key":                    func(s *authority.IssuerSpec) { s.Key.Sharing.PublicKey = spkiOf(pkitest.Key(t)) },
	} {
		spec := importSpec("old", externalCA(t, nil, "Old", nil), nil)
		spec.Terms = new(spec.DefaultTerms(c.Now()))
		change(&spec)
		_, err := c.CreateIssuer(t.Context(), c.as("ada"), spec)
		wantError(t, err, want)
	}
	if c.View().Key("old") != nil {
		t.Error("a rejected import left a key behind")
	}
}

func TestImportedCARequiresPolicy(t *testing.T) {
	c := newCluster(t)
	sub := externalCA(t, externalCA(t, nil, "Old root", nil), "Old issuing", func(c *x509.Certificate) {
		c.Policies = []x509.OID{must(x509.ParseOID("1.2.3.4"))}
		c.ExtraExtensions = []pkix.Extension{{Id: []int{2, 5, 29, 36}, Critical: true, Value: []byte{0x30, 3, 0x80, 1, 0}}} // requireExplicitPolicy:0
	})
	imported := must(c.CreateIssuer(t.Context(), c.as("ada"), importSpec("sub", sub, nil)))
	c.activate("sub", sub.Key)
	req := c.as("ada")
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"a.test"}}, pkitest.Key(t)))
	issued := must(c.live().issuing.Issue(t.Context(), issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: "sub", Profile: "server", CSR: csr}))
	for _, warnings := range [][]string{imported.Warnings, issued.Warnings} {
		if !strings.Contains(strings.Join(warnings, ""), "set policies in the profile to one of 1.2.3.4") {
			t.Errorf("warnings: %q", warnings)
		}
	}
}

func (c *cluster) importCertificates(issuer lifecycle.KeyID, certs ...*x509.Certificate) {
	crl := lifecycle.ImportedCRL{SHA256: make([]byte, 32), ThisUpdate: c.Now()}
	must(c.ImportCRL(c.t.Context(), c.as("ada"), &command.ImportCRL{Issuer: issuer, CRL: crl}))
	batch := &command.ImportCertificates{Issuer: issuer, CRLSHA256: crl.SHA256}
	for _, cert := range certs {
		batch.Certificates = append(batch.Certificates, cert.Raw)
	}
	must(c.AuthorizeImport(c.t.Context(), c.as("ada"), &command.AuthorizeImport{Issuer: issuer, Batches: []command.ImportBatch{command.NewImportBatch(batch.Certificates)}}))
	must(c.ImportCertificates(c.t.Context(), c.as("ada"), batch))
	c.run(2)
}

func TestImportedIssuerNameVariants(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	// under returns the CA with another spelling or string type of its common name.
	under := func(tag int, name string) *pkitest.CA {
		cert := *old.Cert
		cert.RawSubject = must(asn1.Marshal(pkix.RDNSequence{{{Type: []int{2, 5, 4, 3}, Value: asn1.RawValue{Tag: tag, Bytes: []byte(name)}}}}))
		return &pkitest.CA{Cert: &cert, Key: old.Key}
	}
	respond := func(leaf *x509.Certificate, ca *pkitest.CA) (*xocsp.Response, error) {
		return xocsp.ParseResponseForCert(c.live().responder.Respond(t.Context(), must(xocsp.CreateRequest(leaf, ca.Cert, nil))).Body, leaf, old.Cert)
	}
	other := under(asn1.TagUTF8String, "Another CA")
	for i, ca := range []*pkitest.CA{under(asn1.TagUTF8String, "Old CA"), under(asn1.TagPrintableString, "OLD ca"), under(asn1.TagPrintableString, "  Old   CA ")} {
		leaf := externalLeaf(ca, int64(10+i), pkitest.Key(t))
		c.importCertificates("old", leaf)
		for _, want := range []int{xocsp.Good, xocsp.Revoked} {
			if r, err := respond(leaf, ca); err != nil || r.Status != want {
				t.Errorf("issuer %q: OCSP response %+v, %v, want status %d", leaf.Issuer, r, err, want)
			}
			status := must(publish.CertificateStatusByIssuer(c.View(), sha256.Sum256(leaf.RawIssuer), c.selection(leaf).Presented[0].ID.Serial, c.Now(), true))
			if status.Issuer != "old" || (status.Answer == publish.Good) != (want == xocsp.Good) {
				t.Errorf("issuer %q: status %+v", leaf.Issuer, status)
			}
			if want == xocsp.Good {
				if r, err := respond(leaf, other); err == nil {
					t.Errorf("OCSP status %d under the name of another CA", r.Status)
				}
				must(c.revoke("ada", lifecycle.Superseded, leaf))
			}
		}
	}
	_, err := authority.IdentifyCertificate(c.View(), externalLeaf(other, 20, pkitest.Key(t)))
	if err == nil {
		t.Error("a certificate with the name of another CA was accepted")
	}
}

func TestDependentsCountImportedCertificates(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	c.importCertificates("old", externalLeaf(old, 10, pkitest.Key(t)))
	count := func() (n uint64) {
		v := c.View()
		for _, d := range report.Dependents(v, v.Key("old"), v.Clock()) {
			n += d.Count
		}
		return n
	}
	want := count() + 1
	c.importCertificates("old", externalLeaf(old, 11, pkitest.Key(t)))
	if got := count(); got != want {
		t.Errorf("got %d certificates, want %d", got, want)
	}
}
