package certsig

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"testing"
)

func selfSigned(t *testing.T) *x509.Certificate {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func TestCachedResultDependsOnBothCertificates(t *testing.T) {
	certs := []*x509.Certificate{selfSigned(t), selfSigned(t)}
	for range 2 {
		for i, cert := range certs {
			for j, issuer := range certs {
				if err := Check(cert, issuer); (err == nil) != (i == j) {
					t.Errorf("Check(%d, %d) = %v", i, j, err)
				}
			}
		}
	}
}
