package certcmd

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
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
