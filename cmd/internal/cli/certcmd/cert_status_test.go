package certcmd

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCheckChainCRLs(t *testing.T) {
	root, otherRoot, now := pkitest.Root(t, "Root"), pkitest.Root(t, "Root"), time.Now()
	ca := root.Issuing(t, "Issuing")
	crl := func(signer *pkitest.CA, left time.Duration, revoked ...x509.RevocationListEntry) []byte {
		list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now.Add(-2 * time.Hour), NextUpdate: now.Add(left), RevokedCertificateEntries: revoked}
		der, err := x509.CreateRevocationList(rand.Reader, list, signer.Cert, signer.Key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	entry := x509.RevocationListEntry{SerialNumber: ca.Cert.SerialNumber, RevocationTime: now}
	for name, c := range map[string]struct {
		lists [][]byte
		good  bool
	}{
		"only the issuer's": {[][]byte{crl(ca, time.Hour)}, true},
		"valid":             {[][]byte{crl(root, time.Hour)}, true},
		"expired":           {[][]byte{crl(root, -time.Hour)}, false},
		"replaced":          {[][]byte{crl(root, time.Hour), crl(root, -time.Hour)}, true},
		"revoked":           {[][]byte{crl(root, time.Hour, entry)}, false},
		"another root's":    {[][]byte{crl(otherRoot, -time.Hour, entry)}, true},
	} {
		if err := checkChainCRLs([]*x509.Certificate{ca.Cert}, c.lists, now); (err == nil) != c.good {
			t.Errorf("%s: %v, want good = %t", name, err, c.good)
		}
	}
}

func TestCAsAbove(t *testing.T) {
	type certs = []*x509.Certificate
	recertify := func(ca, by *pkitest.CA) *x509.Certificate {
		template := *ca.Cert
		template.SerialNumber = nil // a random one
		der, err := x509.CreateCertificate(rand.Reader, &template, by.Cert, ca.Key.Public(), by.Key)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	root, twin := pkitest.Root(t, "Root"), pkitest.Root(t, "Root")
	mid := root.Issuing(t, "Mid")
	low := mid.Issuing(t, "Low")
	leaf := low.Issue(t, "a.test", nil).Cert
	earlier, cross, back := recertify(low, root), recertify(root, twin), recertify(twin, root)
	for name, c := range map[string]struct{ given, inFile, want certs }{
		"chain in --issuer-cert": {certs{root.Cert, mid.Cert, low.Cert}, nil, certs{low.Cert, mid.Cert}},
		"chain in the file":      {certs{low.Cert}, certs{leaf, low.Cert, mid.Cert}, certs{low.Cert, mid.Cert}},
		"earlier certificate":    {certs{low.Cert}, certs{earlier}, certs{low.Cert, earlier}},
		"root's namesake":        {certs{low.Cert, twin.Cert}, certs{mid.Cert, cross}, certs{low.Cert, mid.Cert, cross}},
		"trusted root":           {certs{low.Cert, root.Cert}, certs{mid.Cert, cross}, certs{low.Cert, mid.Cert}},
		"cycle":                  {certs{low.Cert}, certs{mid.Cert, cross, back}, certs{low.Cert, mid.Cert, cross, back}},
	} {
		if got, err := casAbove(leaf, low.Cert, c.given, c.inFile); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %d certificates, %v; want %d", name, len(got), err, len(c.want))
		}
	}

	var long certs
	for range maxFileChain + 1 {
		low = low.Issuing(t, "Deep")
		long = append(long, low.Cert)
	}
	if _, err := casAbove(low.Issue(t, "a.test", nil).Cert, low.Cert, long, nil); err == nil {
		t.Error("a chain beyond the limit was cut off without an error")
	}
}

func TestGoodStatusRequiresFingerprint(t *testing.T) {
	cert := pkitest.Root(t, "Root").Issue(t, "a.test", nil).Cert
	status := new(client.CertificateStatus)
	status.Status = wire.Good
	if _, err := checkFileChain(nil, named{cert: cert}, status, nil); err == nil {
		t.Error("a status without a fingerprint was accepted")
	}
}
