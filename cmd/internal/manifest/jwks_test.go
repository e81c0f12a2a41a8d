package manifest

import (
	"bytes"
	"crypto/x509"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
)

func TestProviderKeysFromPEMAndDER(t *testing.T) {
	spki, err := x509.MarshalPKIXPublicKey(pkitest.Key(t).Public())
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"sa.pub": []byte(publicKeyPEM(spki)), "sa.der": spki} {
		d := &decoder{readFile: func(string) ([]byte, error) { return content, nil }}
		text, err := d.providerKeys(name)
		if err != nil {
			t.Fatal(err)
		}
		if keys, err := parseJWKS(text); err != nil || len(keys) != 1 || !bytes.Equal(keys[0].SPKI, spki) {
			t.Errorf("%s: got %s, %v", name, text, err)
		}
	}
}
