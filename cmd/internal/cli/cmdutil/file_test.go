package cmdutil

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestWriteSparesKeys: public text goes over other public text, never over a private key.
func TestWriteSparesKeys(t *testing.T) {
	file, s := filepath.Join(t.TempDir(), "f"), new(Session)
	for _, public := range []string{"a certificate", "another one"} {
		if err := s.WriteFile(file, []byte(public), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte{1}})
	if err := os.WriteFile(file, key, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.WriteFile(file, []byte("a log"), 0o644); err == nil || !strings.Contains(err.Error(), "private key") {
		t.Errorf("written over a private key: %v", err)
	}
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, key) {
		t.Errorf("the private key is %q now, %v", b, err)
	}
	t.Chdir(filepath.Dir(file))
	if err := os.Rename(file, "-"); err != nil {
		t.Fatal(err)
	}
	if err := s.ProtectKeys("-"); err != nil {
		t.Errorf("stdout was taken for the file of that name: %v", err)
	}
}

func TestProtectKeysDecidesByContent(t *testing.T) {
	must := func(b []byte, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), new(x509.Certificate)
	certDER := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	cert, err := x509.ParseCertificate([]byte(certDER))
	if err != nil {
		t.Fatal(err)
	}
	certPEM := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
	keystore := must(pkcs12.Modern2023.Encode(key, cert, nil, "changeit"))
	trustStore := must(certfile.TrustStore([]*x509.Certificate{cert}))
	const jks = "\xfe\xed\xfe\xed\x00\x00\x00\x02"

	t.Chdir(t.TempDir())
	for _, c := range []struct {
		name, content string
		refused       bool
	}{
		{"real.jks", jks, true},
		{"jks.pem", jks, true},
		{"jks.p12", jks, true},
		{"large", jks + strings.Repeat("\x00", userinput.MaxKeyFile), true},
		{"jceks", "\xce\xce\xce\xce\x00\x00\x00\x02", true},
		{"keystore.p12", keystore, true},
		{"keystore.jks", keystore, true},
		{"keystore.crt", keystore, true},
		{"base64.pfx", base64.StdEncoding.EncodeToString([]byte(keystore)), true},
		{"armored.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PKCS12", Bytes: []byte(keystore)})), true},
		{"cut-off", keystore[:100], true},
		{"ber", "\x30\x80\x02\x01\x03\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01", true},
		{"store.bks", "\x00\x00\x00\x02\x00\x00\x00\x14\xff", true},
		{"key.cer", must(x509.MarshalPKCS8PrivateKey(key)), true},
		{"cacerts", must(pkcs12.Passwordless.EncodeTrustStore([]*x509.Certificate{cert}, "")), true},
		{"trust.p12", trustStore, false},
		{"trust.jks", certPEM, false},
		{"pem.p12", certPEM, false},
		{"cert.der", certDER, false},
		{"empty.jks", "", false},
		{"signature", "\x30\xff\x02\x01\x03", false},
	} {
		if err := os.WriteFile(c.name, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		err := new(Session).ProtectKeys(c.name)
		if (c.refused && wire.CodeOf(err) != "key_exists") || (!c.refused && err != nil) {
			t.Errorf("%s: got %v, want refused = %t", c.name, err, c.refused)
		}
	}
}
