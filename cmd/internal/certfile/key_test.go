package certfile

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
)

func TestRenewKeyFile(t *testing.T) {
	c, oldEC, newEC := testCertificates(t), pkitest.Key(t), pkitest.Key(t)
	oldRSA, newRSA := must(rsa.GenerateKey(rand.Reader, 1024)), must(rsa.GenerateKey(rand.Reader, 1024))
	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	pkcs8 := func(key crypto.Signer) string { return encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))) }
	oldSEC1, newSEC1 := must(x509.MarshalECPrivateKey(oldEC)), must(x509.MarshalECPrivateKey(newEC))
	for name, tt := range map[string]struct {
		old, new crypto.Signer
		in, want string
	}{
		"PKCS#8":       {oldEC, newEC, "# a\n" + pkcs8(oldEC) + "# b\n", "# a\n" + pkcs8(newEC) + "# b\n"},
		"SEC 1":        {oldEC, newEC, encode("EC PRIVATE KEY", oldSEC1), encode("EC PRIVATE KEY", newSEC1)},
		"PKCS#1":       {oldRSA, newRSA, encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(oldRSA)), encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(newRSA))},
		"another type": {oldEC, edKey, encode("EC PRIVATE KEY", oldSEC1), pkcs8(edKey)},
		"two copies":   {oldEC, newEC, pkcs8(oldEC) + pkcs8(oldEC), pkcs8(newEC) + pkcs8(newEC)},
		"certificate":  {oldEC, newEC, pkcs8(oldEC) + expand(c, "$old$ca1"), pkcs8(newEC) + expand(c, "$new$ca2")},
	} {
		r := Renewal{Old: c["old"], New: c["new"], Chain: []*x509.Certificate{c["ca2"]}, Key: &KeyChange{tt.old.Public(), tt.new}}
		for _, format := range []func(string) string{strings.Clone, func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") }} {
			if got, err := RenewKeyFile([]byte(format(tt.in)), r); err != nil || string(got) != format(tt.want) {
				t.Errorf("%s: got %v\n%s\nwant\n%s", name, err, got, format(tt.want))
			}
		}
	}

	r := Renewal{Key: &KeyChange{oldEC.Public(), newEC}}
	if got, err := RenewKeyFile(oldSEC1, r); err != nil || string(got) != string(newSEC1) {
		t.Errorf("DER: got %x, %v; want %x", got, err, newSEC1)
	}
	for name, text := range map[string]string{
		"UTF-16":      "\xff\xfe" + strings.Join(strings.Split(pkcs8(oldEC), ""), "\x00") + "\x00",
		"another key": pkcs8(edKey),
	} {
		if got, err := RenewKeyFile([]byte(text), r); err == nil {
			t.Errorf("%s: got %q, want an error", name, got)
		}
	}
}

func TestRenewPKCS12WithNewKey(t *testing.T) {
	c, old, next := testCertificates(t), pkitest.Key(t), pkitest.Key(t)
	r := Renewal{Old: c["old"], New: c["new"], Key: &KeyChange{old.Public(), next}}
	for name, encoder := range map[string]*pkcs12.Encoder{"3DES": pkcs12.LegacyDES, "AES": pkcs12.Modern2023} {
		before := must(encoder.Encode(old, c["old"], nil, "secret"))
		after := must(RenewPKCS12(before, "secret", r))
		if key, leaf, err := pkcs12.Decode(after, "secret"); err != nil || !next.Equal(key) || !leaf.Equal(r.New) {
			t.Errorf("%s: the key or the certificate is wrong: %v", name, err)
		}
	}
}
