package certfile

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
)

// Only a file that is known to have no key may be overwritten.
func TestIsTrustStore(t *testing.T) {
	key, template := pkitest.Key(t), pkitest.Template("root", time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	root, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots := []*x509.Certificate{root}
	if store, err := TrustStore(roots); err != nil || !IsTrustStore(store) {
		t.Errorf("our own file is not a trust store: %v", err)
	}
	for name, encode := range map[string]func() ([]byte, error){
		"keystore":                    func() ([]byte, error) { return pkcs12.Modern2023.Encode(key, root, nil, "") },
		"keystore without a password": func() ([]byte, error) { return pkcs12.Passwordless.Encode(key, root, nil, "") },
		"encrypted trust store":       func() ([]byte, error) { return pkcs12.Modern2023.EncodeTrustStore(roots, "secret") },
		"certificate":                 func() ([]byte, error) { return der, nil },
	} {
		if file, err := encode(); err != nil || IsTrustStore(file) {
			t.Errorf("%s: taken for our trust store, or %v", name, err)
		}
	}
}
