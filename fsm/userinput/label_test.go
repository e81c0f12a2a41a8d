package userinput

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"strings"
	"testing"
)

func TestUnreadableDERCertificateReportsTheField(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	create := func(extensions ...pkix.Extension) []byte {
		template := &x509.Certificate{SerialNumber: big.NewInt(0x7abcde), ExtraExtensions: extensions}
		der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	relativeName := []byte("\x30\x10\x30\x0e\xa0\x0c\xa1\x0a\x30\x08\x06\x03\x55\x04\x03\x13\x01a")
	for want, der := range map[string][]byte{
		"negative serial number": bytes.Replace(create(), []byte("\x7a\xbc\xde"), []byte("\x8a\xbc\xde"), 1),
		"CRL distribution point": create(pkix.Extension{Id: []int{2, 5, 29, 31}, Value: relativeName}),
	} {
		if _, err := Certificates("file", der); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}
