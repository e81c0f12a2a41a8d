package issuing_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestLongerValidityResignsRoot(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 1)
	c.createIssuer("corp", "root", lifecycle.Distributed, 0)
	old, before := c.ca("root"), c.issue(c.live(), "corp")
	terms := c.View().Issuer("root").IssuerTerms
	terms.CAValidity += 365 * lifecycle.Day
	must(c.SetIssuer(t.Context(), c.as("ada"), "root", terms))
	c.run(2)
	resigned := c.ca("root")
	if resigned.KID != old.KID || resigned.NotAfter < old.NotAfter.Add(365*lifecycle.Day) {
		t.Fatalf("the root expires at %s, and did at %s", resigned.NotAfter, old.NotAfter)
	}
	c.run(3)
	if !bytes.Equal(c.ca("root").DER, resigned.DER) {
		t.Error("the root was re-signed twice")
	}
	c.verify(before, "root", accepted)
	c.verify(c.issue(c.live(), "corp"), "root", accepted)
}

func TestImportResignedRoot(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", func(c *x509.Certificate) {
		c.PermittedDNSDomains, c.SubjectKeyId = []string{"corp.test"}, []byte{1}
		pinTo(&pkitest.CA{Cert: &x509.Certificate{SubjectKeyId: []byte{1}, SerialNumber: big.NewInt(1), RawIssuer: externalCA(t, nil, "Old root", nil).Cert.RawIssuer}})(c)
		c.SerialNumber = big.NewInt(1)
	})
	c.importCA("root", root, nil)
	before := c.issue(c.live(), "root")
	resign := func(signer *pkitest.CA, change func(*x509.Certificate)) error {
		cert := *root.Cert
		cert.NotAfter, cert.AuthorityKeyId, cert.PublicKey = cert.NotAfter.Add(time.Hour), nil, nil
		change(&cert)
		der := must(x509.CreateCertificate(rand.Reader, &cert, &cert, root.Key.Public(), signer.Key))
		_, err := c.ImportCACert(t.Context(), c.as("ada"), "root", [][]byte{der})
		return err
	}
	for want, change := range map[string]func(*x509.Certificate){
		"keep the subject \"":    func(c *x509.Certificate) { c.RawSubject, c.Subject.CommonName = nil, "New root" },
		"subject key identifier": func(c *x509.Certificate) { c.SubjectKeyId = []byte{2} },
		"serial number":          func(c *x509.Certificate) { c.SerialNumber = big.NewInt(2) },
		"2.5.29.30 differs":      func(c *x509.Certificate) { c.PermittedDNSDomains = nil },
		"2.5.29.37 differs":      func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} },
		"must expire after":      func(c *x509.Certificate) { c.NotAfter = root.Cert.NotAfter },
	} {
		wantError(t, resign(root, change), want)
	}
	if resign(externalCA(t, nil, "Old root", nil), func(*x509.Certificate) {}) == nil {
		t.Error("a certificate that another key has signed was accepted")
	}
	if err := resign(root, func(*x509.Certificate) {}); err != nil {
		t.Fatal(err)
	}
	c.run(2)
	if got, want := c.ca("root").NotAfter, root.Cert.NotAfter.Add(time.Hour); int64(got) != want.UnixMilli() {
		t.Errorf("the root expires at %s, want %s", got, want)
	}
	c.verify(before, "root", accepted)
	c.verify(c.issue(c.live(), "root"), "root", accepted)
}

func TestHolderCannotResignImportedRoot(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"corp.test"} })
	c.importCA("root", root, nil)
	wider := *root.Cert
	wider.NotAfter, wider.PermittedDNSDomains = wider.NotAfter.Add(time.Hour), nil
	der := must(x509.CreateCertificate(rand.Reader, &wider, &wider, root.Key.Public(), root.Key))
	holder := c.View().Holders("root", 1)[0].Node
	_, err := c.Peer(holder, "").BindCACert(t.Context(), &command.BindCACert{Issuer: "root", Version: 1, Node: holder, DER: der, Subject: "Old root"})
	wantError(t, err, "only an admin")
}

func TestImportResignedRootWithoutCommonName(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "", func(c *x509.Certificate) { c.Subject = pkix.Name{Organization: []string{"Corp"}} })
	c.importCA("root", root, nil)
	longer := *root.Cert
	longer.NotAfter = longer.NotAfter.Add(time.Hour)
	der := must(x509.CreateCertificate(rand.Reader, &longer, &longer, root.Key.Public(), root.Key))
	must(c.ImportCACert(t.Context(), c.as("ada"), "root", [][]byte{der}))
	if !bytes.Equal(c.ca("root").DER, der) {
		t.Error("the root still has its old certificate")
	}
}

func TestEarlierExpiriesNeedFormat8(t *testing.T) {
	for _, format := range []uint64{command.Format7, command.Format8} {
		c := newClusterInFormat(t, format)
		c.createIssuer("root", "", lifecycle.Singleton, 1)
		first := c.ca("root").NotAfter
		terms := c.View().Issuer("root").IssuerTerms
		terms.CAValidity += 365 * lifecycle.Day
		must(c.SetIssuer(t.Context(), c.as("ada"), "root", terms))
		c.run(5)
		ca := c.ca("root")
		if ca.NotAfter <= first {
			t.Fatalf("format %d: the root was not re-signed", format)
		}
		if recorded := ca.FirstExpiry(c.Now()) == first; recorded != (format == command.Format8) {
			t.Errorf("format %d: EarlierExpiries = %v", format, ca.EarlierExpiries)
		}
	}
}
