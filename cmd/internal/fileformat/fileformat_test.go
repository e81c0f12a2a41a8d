package fileformat

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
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

func TestImplied(t *testing.T) {
	for name, want := range map[string]Format{
		"a.PEM": PEM, "a.Der": DER, "a.pem.pk8": DER, "a.P7C": PKCS7, "a.pfx": PKCS12, "dir/.keystore": JKS, "lib/cacerts": JKS,
		"a.crt": Unknown, "a.cer": Unknown, "a.key": Unknown, "a.crl": Unknown, "a.der/b": Unknown, "der": Unknown, "-": Unknown,
	} {
		if got := Implied(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestInspect(t *testing.T) {
	t.Chdir(t.TempDir())
	key := pkitest.Key(t)
	public := must(x509.MarshalPKIXPublicKey(key.Public()))
	for content, want := range map[string]Format{
		"# a comment\n" + string(encode(labelPublicKey, public)): PEM,
		string(public): DER,
		string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(key.Public())))): OpenSSH,
		"SSHKRL\n\x00":            OpenSSH,
		`{"keys":[{"kty":"EC"}]}`: JWKS,
		`{"token":"a"}`:           Unknown,
		"":                        Unknown,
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

// TestConversion runs each command, with a file name that needs quoting. The scripts in
// cmd/chancery/testdata/tools run those that need keytool.
func TestConversion(t *testing.T) {
	testenv.Tool(t, "openssl")
	key := pkitest.Key(t)
	start, end := time.Now(), time.Now().Add(time.Hour)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: start, NotAfter: end, SubjectKeyId: []byte{1},
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, IsCA: true, BasicConstraintsValid: true}
	newCA := func() []byte { return must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)) }
	newCRL := func() []byte {
		return must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: start, NextUpdate: end}, template, key))
	}
	ca1, ca2, crl1, crl2 := newCA(), newCA(), newCRL(), newCRL()
	leaf := must(x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(2), NotBefore: start, NotAfter: end}, template, key.Public(), key))
	request := must(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key))
	private, public := must(x509.MarshalPKCS8PrivateKey(key)), must(x509.MarshalPKIXPublicKey(key.Public()))

	type files map[string][]byte // by the end of its name, what each new file contains
	const stem = "-it's $HOME; a=b"
	for name, c := range map[string]struct {
		extension string
		content   []byte
		arguments string
		want      files
	}{
		"chain":       {".der", encode(labelCertificate, leaf, ca1), "", files{"-converted.der": leaf}},
		"roots":       {".DER", encode(labelCertificate, ca1, ca2), "", files{"-converted-1.DER": ca1, "-converted-2.DER": ca2}},
		"CRLs":        {".der", encode(labelCRL, crl1, crl2), "", files{"-converted-1.der": crl1, "-converted-2.der": crl2}},
		"request":     {".der", encode(labelRequest, request), "", files{"-converted.der": request}},
		"private key": {".pk8", encode(labelPrivateKey, private), "", files{"-converted.pk8": private}},
		"public keys": {".der", encode(labelPublicKey, public, public), "", files{"-converted-1.der": public, "-converted-2.der": public}},
		"to PEM":      {".pem", public, "", files{"-converted.pem": encode(labelPublicKey, public)}},
		"PKCS#7":      {".p7b", encode(labelCertificate, leaf, ca1), "", files{"-converted.p7b": ca1}},
		"PKCS#7 CRLs": {".p7c", encode(labelCRL, crl1, crl2), "", files{"-converted-1.p7c": crl1, "-converted-2.p7c": crl2}},
		"keystore":    {".jks", encode(labelCertificate, leaf, ca1), " -passout pass:test -certpbe NONE", files{"-converted.p12": ca1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			file := write(t, stem+c.extension, c.content)
			if !file.Misnamed() {
				t.Fatalf("%+v is not misnamed", file)
			}
			command := file.Conversion([]File{write(t, "the key", encode(labelPrivateKey, private))})
			if out, err := exec.Command("sh", "-ec", command+c.arguments).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", command, err, out)
			}
			for suffix, want := range c.want {
				if got, err := os.ReadFile(stem + suffix); err != nil || !bytes.Contains(got, want) || Inspect(stem+suffix).Misnamed() {
					t.Errorf("%s: %s has the wrong content: %v", command, suffix, err)
				}
			}
		})
	}
}

func TestConversionSparesExistingFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "app-converted.p12", nil)
	write(t, "app-converted2-1.der", nil)
	file := write(t, "app.jks", encode(labelPrivateKey, must(x509.MarshalPKCS8PrivateKey(pkitest.Key(t)))))
	if got := file.Conversion(nil); !strings.HasSuffix(got, " -out app-converted3.p12") {
		t.Errorf("got %s", got)
	}
}
