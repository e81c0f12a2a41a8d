package fileformat

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func write(t *testing.T, name string, content []byte) File {
	t.Helper()
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return Inspect(name)
}

func encode(label string, objects ...[]byte) (text []byte) {
	for _, der := range objects {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})...)
	}
	return text
}

func TestChoose(t *testing.T) {
	t.Chdir(t.TempDir())
	public := must(x509.MarshalPKIXPublicKey(pkitest.Key(t).Public()))
	write(t, "pem.der", encode("PUBLIC KEY", public))
	write(t, "der.pem", public)
	write(t, "jwks.crl", []byte(`{"keys":[]}`))
	write(t, "empty.der", nil)
	write(t, "-", public)
	roots, export, agent := []Format{PEM, DER, PKCS12}, []Format{PEM, DER, JWKS, OpenSSH, KRL}, []Format{JWKS, PEM, OpenSSH, CRL}
	for _, c := range []struct {
		name      string
		flag      Format
		supported []Format
		purpose   lifecycle.Purpose // "" if it must not be needed
		want      Format            // Unknown if it is refused
	}{
		{"pem.der", JWKS, export, "", JWKS},
		{"pem.der", Unknown, export, "", PEM},
		{"der.pem", Unknown, export, "", DER},
		{"jwks.crl", Unknown, agent, "", JWKS},
		{"jwks.crl", Unknown, roots, "", Unknown},
		{"empty.der", Unknown, roots, "", DER},
		{"a.pem.PK8", Unknown, roots, "", DER},
		{"dir/.keystore", Unknown, roots, "", PKCS12},
		{"lib/cacerts", Unknown, roots, "", PKCS12},
		{"a.P7B", Unknown, roots, "", Unknown},
		{"a.jks", Unknown, export, "", Unknown},
		{"a.json", Unknown, export, "", JWKS},
		{"a.krl", Unknown, export, "", KRL},
		{"a.pem", Unknown, export, "", PEM},
		{"a.crl", Unknown, agent, "", CRL},
		{"a.pem", Unknown, agent, lifecycle.ForCertificate, CRL},
		{"a.pem", Unknown, agent, lifecycle.ForToken, PEM},
		{"a.pub", Unknown, agent, lifecycle.ForSSH, OpenSSH},
		{"a.pub", Unknown, export, lifecycle.ForToken, PEM},
		{"a.der/keys", Unknown, agent, lifecycle.ForArtifact, JWKS},
		{"-", Unknown, export, lifecycle.ForToken, JWKS},
		{"", Unknown, export, lifecycle.ForSSH, OpenSSH},
		{"", Unknown, export, lifecycle.ForCertificate, PEM},
	} {
		got, err := Choose(Output{Name: c.name, Flag: c.flag, Supported: c.supported, Purpose: func() (lifecycle.Purpose, error) {
			if c.purpose == "" {
				t.Errorf("%+v: the purpose was requested", c)
			}
			return c.purpose, nil
		}})
		if got != c.want || (err != nil) != (c.want == Unknown) {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestInspect(t *testing.T) {
	t.Chdir(t.TempDir())
	key := pkitest.Key(t)
	public := must(x509.MarshalPKIXPublicKey(key.Public()))
	for content, want := range map[string]Format{
		"# a comment\n" + string(encode("PUBLIC KEY", public)): PEM,
		string(public): DER,
		string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(key.Public())))): OpenSSH,
		"SSHKRL\n\x00": KRL,
		"\ufeff" + string(encode("CERTIFICATE", public)):                           PEM,
		"subject=CN = a\n" + string(encode("CERTIFICATE", public)):                 PEM,
		string(encode("X509 CRL", public)):                                         CRL,
		string(encode("X509 CRL", public)) + string(encode("CERTIFICATE", public)): PEM,
		string(encode("PKCS7", public)):                                            PKCS7,
		string(public) + "\n":                                                      DER,
		magicJKS:                                                                   JKS,
		`{"keys":[{"kty":"EC"}]}`:                                                  JWKS,
		`{"token":"a"}`:                                                            Unknown,
		"":                                                                         Unknown,
		string(must(key.Sign(rand.Reader, make([]byte, 32), crypto.SHA256))): Unknown,
		string(encode("AGE ENCRYPTED FILE", public)):                         Unknown,
	} {
		if got := write(t, "file", []byte(content)).Format; got != want {
			t.Errorf("%q: got %q, want %q", content, got, want)
		}
	}
	if got := Inspect("."); got.Format != Unknown {
		t.Errorf("a directory: %+v", got)
	}
}
