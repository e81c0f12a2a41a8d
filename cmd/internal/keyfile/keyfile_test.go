package keyfile

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/cryptobyte"
	tags "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

const testPassword = "hunter22"

func password(s string) PasswordFunc { return func() (string, error) { return s, nil } }

func read(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func subjects(chain []*x509.Certificate) string {
	var names []string
	for _, c := range chain {
		names = append(names, c.Subject.CommonName)
	}
	return strings.Join(names, " ")
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), testPassword) {
		t.Errorf("got error %v, want one that contains %q", err, want)
	}
}

// asWindowsText encodes ASCII as PowerShell's redirection does: UTF-16 with CRLF.
func asWindowsText(text []byte) []byte {
	out := []byte{0xff, 0xfe}
	for _, c := range bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")) {
		out = append(out, c, 0)
	}
	return out
}

func checkParse(t *testing.T, name string, data []byte) {
	t.Helper()
	prefix, _, _ := strings.Cut(name, "-")
	want, _, err := ParsePublic(prefix, read(t, prefix+".pub"))
	if err != nil {
		t.Fatal(err)
	}
	asked := false
	file, err := Parse(t.Context(), name, data, func() (string, error) {
		asked = true
		return testPassword, nil
	})
	if err != nil || !SameKey(want, file.Key.Public()) {
		t.Fatalf("did not return the key of %s.pub: %v", prefix, err)
	}
	if asked != strings.Contains(name, "encrypted") {
		t.Errorf("asked for a password: %t", asked)
	}
	chain, err := Chain(name, want, file.Certificates)
	if got := subjects(chain); err != nil || (got == "rsa ec root") != strings.Contains(name, "chain") {
		t.Errorf("Chain = %q, %v", got, err)
	}
	if asked {
		_, err := Parse(t.Context(), name, data, password(testPassword+"3"))
		wantError(t, err, "password is wrong")
	}
}

func TestExportedFiles(t *testing.T) {
	testenv.Tool(t, "openssl")
	testenv.Tool(t, "ssh-keygen")
	script, err := filepath.Abs("testdata/generate.sh")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if out, err := exec.Command("bash", script).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	names, err := filepath.Glob("*-*")
	if err != nil || len(names) == 0 {
		t.Fatalf("no key files: %v", err)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			checkParse(t, name, read(t, name))
			if strings.HasSuffix(name, ".pem") {
				checkParse(t, name, asWindowsText(read(t, name)))
			}
		})
	}
	for name, want := range map[string]string{
		"nokey.p12":     "no private key",
		"nocert.p12":    convertPKCS12,
		"nomac.p12":     "it has no MAC",
		"sha384.p12":    convertPKCS12,
		"truncated.p12": "cut off",
		"pbes1.pem":     convertPEM,
		"two.pem":       "more than one private key",
		"mismatch.pem":  "does not match the key",
		"renewed.pem":   "several certificates",
		"ec.pub":        "no private key",
		"empty":         "is empty",
	} {
		t.Run(name, func(t *testing.T) {
			file, err := Parse(t.Context(), name, read(t, name), password(testPassword))
			if err == nil {
				_, err = Chain(name, file.Key.Public(), file.Certificates)
			}
			wantError(t, err, want)
		})
	}
	t.Run("ParsePublic", func(t *testing.T) {
		if _, chain, err := ParsePublic("f", read(t, "issuers.crt")); err != nil || subjects(chain) != "ec root" {
			t.Errorf("chain = %q, %v", subjects(chain), err)
		}
		_, _, err := ParsePublic("f", read(t, "gap.crt"))
		wantError(t, err, "not a single certificate chain")
	})
	// Raise each cost parameter in turn: the MAC, the certificates and the key.
	for name, count := range map[string]int{"rsa-encrypted-chain.p12": 3, "rsa-encrypted-chain-rc2.p12": 3, "ec-encrypted-des3.der": 1} {
		for n := range count {
			_, err := Parse(t.Context(), name, inflate(read(t, name), &n), password(testPassword))
			wantError(t, err, "excessive key derivation")
		}
	}
}

// inflate replaces one of openssl's default iteration counts in der with a huge one, after
// skipping *skip of them.
func inflate(der []byte, skip *int) []byte {
	count := []byte{byte(tags.INTEGER), 2, 0x08, 0x00}
	var b cryptobyte.Builder
	for rest := cryptobyte.String(der); !rest.Empty(); {
		var body cryptobyte.String
		var tag tags.Tag
		isCount := bytes.HasPrefix(rest, count)
		if !rest.ReadAnyASN1(&body, &tag) {
			return der
		}
		if isCount {
			if *skip--; *skip == -1 {
				body = []byte{0x7f, 0xff, 0xff, 0xff}
			}
		} else if bytes.Contains(body, count) {
			body = inflate(body, skip)
		}
		b.AddASN1(tag, func(b *cryptobyte.Builder) { b.AddBytes(body) })
	}
	return b.BytesOrPanic()
}

// scryptPKCS8 builds an encrypted key with the cost n and an IV that is too short.
func scryptPKCS8(t testing.TB, n int) []byte {
	marshal := func(v any) []byte {
		der, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	algorithm := func(params any, oid ...int) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: oid, Parameters: asn1.RawValue{FullBytes: marshal(params)}}
	}
	kdf := algorithm([]any{[]byte("salt"), n, 8, 1}, 1, 3, 6, 1, 4, 1, 11591, 4, 11)
	aes := algorithm([]byte("iv"), 2, 16, 840, 1, 101, 3, 4, 1, 42)
	return marshal([]any{algorithm([]any{kdf, aes}, 1, 2, 840, 113549, 1, 5, 13), make([]byte, 16)})
}

func TestMalformedPKCS8(t *testing.T) {
	for n, want := range map[int]string{2: "f is damaged", 1 << 30: "excessive key derivation"} {
		_, err := Parse(t.Context(), "f", scryptPKCS8(t, n), password(testPassword))
		wantError(t, err, want)
	}
}

// These files are checked in because the unit tests require neither cosign nor Java. They are the
// output of `cosign generate-key-pair`, and of `keytool -importkeystore` with and without
// -J-Dkeystore.pkcs12.legacy.
func TestCosignAndKeytoolFiles(t *testing.T) {
	t.Chdir("testdata")
	for _, name := range []string{"cosign-encrypted.pem", "java-encrypted-chain.p12", "java-encrypted-chain-legacy.p12"} {
		t.Run(name, func(t *testing.T) { checkParse(t, name, read(t, name)) })
	}
	_, err := Parse(t.Context(), "java.jks", read(t, "java.jks"), password(testPassword))
	wantError(t, err, "keytool -importkeystore")
}

func FuzzParse(f *testing.F) {
	f.Add(scryptPKCS8(f, 2))
	pq := newMLDSA(f)
	f.Add(akp("ML-DSA-44", pq.PublicKey().Bytes(), pq.Bytes()))
	f.Add(encryptedMLDSA(f, pq.Bytes()))
	f.Add([]byte("\x30\x0e\x02\x01\x03\x30\x00\x30\x07\x30\x00\x04\x00\x02\x01\x01"))
	f.Add([]byte("-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: DES-CBC,0011223344556677\n\nAAAAAAAAAAA=\n-----END EC PRIVATE KEY-----\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := Parse(t.Context(), "input.key", data, password(testPassword))
		if err != nil {
			wantError(t, err, "input.key")
		} else if file.Key == nil {
			t.Error("no key and no error")
		}
	})
}

func TestUnsupportedKeyIsNotAWrongPassword(t *testing.T) {
	t.Chdir(t.TempDir())
	openssl := func(args string) {
		if out, err := exec.Command(testenv.Tool(t, "openssl"), strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("openssl %s: %v\n%s", args, err, out)
		}
	}
	encrypt := " -passout pass:" + testPassword
	for kind, algorithm := range map[string]string{
		"RSA-PSS":          "RSA-PSS -pkeyopt rsa_keygen_bits:1024",
		"Ed448":            "ed448",
		"brainpoolP256r1":  "EC -pkeyopt ec_paramgen_curve:brainpoolP256r1",
		"EC with explicit": "EC -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:explicit",
	} {
		openssl("genpkey -out plain -algorithm " + algorithm)
		forms := []string{"pkey", "pkcs8 -topk8 -nocrypt -outform der", "pkey -aes256" + encrypt, "pkcs8 -topk8 -v2 des3 -outform der" + encrypt}
		if strings.HasPrefix(algorithm, "EC") {
			forms = append(forms, "ec -aes128"+encrypt)
		}
		for _, form := range forms {
			openssl(form + " -in plain -out key")
			_, err := Parse(t.Context(), "key", read(t, "key"), password(testPassword))
			wantError(t, err, "key holds a private key of the unsupported type "+kind)
			if strings.HasSuffix(form, encrypt) {
				_, err = Parse(t.Context(), "key", read(t, "key"), password("wrong"))
				wantError(t, err, "the password is wrong")
			}
		}
	}
}
