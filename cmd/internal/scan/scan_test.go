package scan

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
	"github.com/go-jose/go-jose/v4"
	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/ssh"
	"golang.org/x/text/encoding/unicode"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/compose"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newECDSA() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func newEd25519() crypto.Signer { return ed25519.NewKeyFromSeed([]byte(rand.Text() + "123456")) }

var rsaTestKey = sync.OnceValue(func() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) })

func armor(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func pkcs8PEM(key crypto.Signer) string {
	return armor("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
}

func openSSHPEM(key crypto.Signer) string {
	return string(pem.EncodeToMemory(must(ssh.MarshalPrivateKey(key, ""))))
}

func jwkOf(key any) string {
	return string(must(json.MarshalIndent(jose.JSONWebKey{Key: key}, "", "  "))) + "\n"
}

func selfSigned(key crypto.Signer) *x509.Certificate {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now()}
	return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))))
}

func signJWT(key crypto.Signer, claims string) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil))
	return must(must(signer.Sign([]byte(claims))).CompactSerialize())
}

var scanner = Scanner{Password: "secret", History: true}

func scanAll(t testing.TB, input string) (finds []Find) {
	t.Helper()
	if err := scanner.Scan(t.Context(), strings.NewReader(input), func(f Find) error { finds = append(finds, f); return nil }); err != nil {
		t.Fatal(err)
	}
	return finds
}

func has(finds []Find, kind Kind, key crypto.Signer) bool {
	spki := must(pqx509.MarshalPKIXPublicKey(key.Public()))
	return slices.ContainsFunc(finds, func(f Find) bool { return f.Kind == kind && bytes.Equal(f.SPKI, spki) })
}

func prefixed(prefix, text string) string {
	return prefix + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n"+prefix) + "\n"
}

func wrapped(text string) string {
	return regexp.MustCompile(`.{1,76}`).ReplaceAllString(base64.StdEncoding.EncodeToString([]byte(text)), "$0\n")
}

func inJSON(text string) string { return `{"key":` + string(must(json.Marshal(text))) + "}\n" }

func inSecret(text string) string {
	return "data:\n  tls.key: " + base64.StdEncoding.EncodeToString([]byte(text)) + "\ntype: Opaque\n"
}

func utf16(order unicode.Endianness, bom unicode.BOMPolicy) func(string) string {
	return func(s string) string { return must(unicode.UTF16(order, bom).NewEncoder().String(s)) }
}

var encodings = map[string]func(string) string{
	"plain":           func(s string) string { return s },
	"CRLF":            func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"UTF-16LE":        utf16(unicode.LittleEndian, unicode.UseBOM),
	"UTF-16BE":        utf16(unicode.BigEndian, unicode.IgnoreBOM),
	"indented":        func(s string) string { return "key: |\n" + prefixed("    ", s) },
	"commented":       func(s string) string { return prefixed("// ", s) },
	"log":             func(s string) string { return prefixed("2026-01-02T03:04:05.678Z ", s) },
	"added":           func(s string) string { return prefixed("+", s) },
	"removed":         func(s string) string { return prefixed("-", s) },
	"added, indented": func(s string) string { return prefixed("+  ", s) },
	"colored": func(s string) string {
		return prefixed("\x1b[32m+\x1b[m\x1b[32m", strings.ReplaceAll(s, "\n", "\x1b[m\n"))
	},
	"JSON":            inJSON,
	"JSON, CRLF":      func(s string) string { return inJSON(strings.ReplaceAll(s, "\n", "\r\n")) },
	"JSON in JSON":    func(s string) string { return inJSON(inJSON(s)) },
	"JSON from PHP":   func(s string) string { return strings.ReplaceAll(inJSON(s), "/", `\/`) },
	"JSON, removed":   func(s string) string { return prefixed("-", inJSON(s)) },
	"one line":        func(s string) string { return "KEY='" + strings.ReplaceAll(s, "\n", " ") + "'\n" },
	"Secret":          inSecret,
	"Secret, added":   func(s string) string { return prefixed("+", inSecret(s)) },
	"Secret, UTF-16":  func(s string) string { return inSecret(utf16(unicode.LittleEndian, unicode.UseBOM)(s)) },
	"Secret, JSON":    func(s string) string { return inSecret(inJSON(s)) },
	"base64":          wrapped,
	"base64, added":   func(s string) string { return prefixed("+", wrapped(s)) },
	"base64, removed": func(s string) string { return prefixed("-", wrapped(s)) },
	"base64, JSON":    func(s string) string { return inJSON(wrapped(s)) },
	"concatenated": func(s string) string {
		if !strings.HasPrefix(s, "-----") {
			return s
		}
		return `"` + strings.ReplaceAll(s, "\n", "\\n\" +\n\t\"") + `"`
	},
}

func TestEncodings(t *testing.T) {
	for _, key := range []crypto.Signer{newECDSA(), newEd25519(), rsaTestKey()} {
		for format, c := range map[string]struct {
			kind Kind
			text string
		}{
			"PKCS#8":      {PrivateKey, pkcs8PEM(key)},
			"OpenSSH":     {PrivateKey, openSSHPEM(key)},
			"private JWK": {PrivateKey, jwkOf(key)},
			"public JWK":  {PublicKey, jwkOf(key.Public())},
			"SPKI":        {PublicKey, armor("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(key.Public())))},
			"SSH":         {PublicKey, string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(key.Public())))) + "next line\n"},
			"X.509":       {Certificate, armor("CERTIFICATE", selfSigned(key).Raw)},
		} {
			for name, encode := range encodings {
				input := encode(c.text)
				finds := scanAll(t, input)
				if !has(finds, c.kind, key) || slices.ContainsFunc(finds, func(f Find) bool { return f.Kind == Unreadable }) {
					t.Errorf("%T as %s, %s: %d finds in\n%s", key, format, name, len(finds), input)
				}
			}
		}
	}
}

func TestTokens(t *testing.T) {
	key, token := newECDSA(), compose.NewToken(authority.TokenPrefix, compose.NewTokenID())
	session := compose.NewToken(authority.SessionPrefix, compose.NewTokenID()) + "~~12~corp"
	join := authority.JoinToken{Cluster: "c", ID: "i", Secret: make([]byte, 16), Addresses: []string{"a"}, Pins: []string{"p"}}.Encode()
	hashed := map[string][]byte{token: []byte(token), session: []byte(session), join: compose.JoinPublicKey(compose.JoinSeed([16]byte{}))}
	jwt := signJWT(key, `{"exp": 2000000000, "EXP": 1, "aud": ["a"]}`)
	for name, encode := range encodings {
		for _, prefix := range []string{"", "TOKEN=", "chylogin_", "Bearer%20"} {
			for text, secret := range hashed {
				finds := scanAll(t, encode(prefix+text+"\n"))
				if want := sha256.Sum256(secret); !slices.ContainsFunc(finds, func(f Find) bool { return bytes.Equal(f.TokenHash, want[:]) }) {
					t.Errorf("%s: did not find %s%s", name, prefix, text)
				}
			}
			finds := scanAll(t, encode(prefix+jwt+"\n"))
			if len(finds) != 1 || finds[0].Kind != JWT {
				t.Fatalf("%s: a JWT after %q gives %+v", name, prefix, finds)
			}
			got := finds[0].Token
			if got.KID != "k" || got.Expiry.Unix() != 2000000000 || !slices.Equal(got.Audiences, []string{"a"}) ||
				!got.SignedBy(selfSigned(key).RawSubjectPublicKeyInfo) || got.SignedBy(selfSigned(newECDSA()).RawSubjectPublicKeyInfo) {
				t.Errorf("%s: a JWT after %q gives %+v", name, prefix, got)
			}
		}
	}
}

// A diff of a replaced key shares lines between the old and the new one.
func TestReplacedKey(t *testing.T) {
	for _, format := range []func(crypto.Signer) string{pkcs8PEM, openSSHPEM, func(key crypto.Signer) string { return jwkOf(key) }} {
		for range 50 { // lines may begin with a plus sign
			before, after := newECDSA(), newECDSA()
			diff, added := "commit 0123456789abcdef\n\ndiff --git a/my key b/my key\n@@ -1,5 +1,5 @@\n", strings.SplitAfter(format(after), "\n")
			for i, line := range slices.Collect(strings.Lines(format(before))) {
				if line == added[i] {
					diff += " " + line
				} else {
					diff += "-" + line + "+" + added[i]
				}
			}
			finds := scanAll(t, diff)
			if !has(finds, PrivateKey, before) || !has(finds, PrivateKey, after) || finds[0].Commit != "0123456789abcdef" || finds[0].File != "my key" || finds[0].Line < 5 {
				t.Fatalf("found %+v in\n%s", finds, diff)
			}
		}
	}
}

func TestForgedPublicHalf(t *testing.T) {
	for _, keys := range [][2]crypto.Signer{{newECDSA(), newECDSA()}, {newEd25519(), newEd25519()}, {rsaTestKey(), must(rsa.GenerateKey(rand.Reader, 2048))}} {
		key, other := keys[0], keys[1]
		var members, public map[string]string
		_ = json.Unmarshal([]byte(jwkOf(key)), &members)
		_ = json.Unmarshal([]byte(jwkOf(other.Public())), &public)
		forgedSSH := must(ssh.MarshalPrivateKey(key, ""))
		tail := func(k crypto.Signer) []byte {
			blob := must(ssh.NewPublicKey(k.Public())).Marshal()
			return blob[len(blob)-32:]
		}
		forgedSSH.Bytes = bytes.ReplaceAll(forgedSSH.Bytes, tail(key), tail(other))
		inputs := []string{string(pem.EncodeToMemory(forgedSSH))}
		for _, name := range []string{"x", "y", "n"} {
			members[name] = public[name]
		}
		inputs = append(inputs, string(must(json.Marshal(members))))
		members["x"], members["y"], members["n"] = "", "", ""
		inputs = append(inputs, string(must(json.Marshal(members))))
		for _, input := range inputs {
			if finds := scanAll(t, input); !has(finds, PrivateKey, key) || has(finds, PrivateKey, other) {
				t.Errorf("found %+v in %s", finds, input)
			}
		}
		public["d"] = members["d"]
		if finds := scanAll(t, string(must(json.Marshal(public)))); has(finds, PrivateKey, other) || !has(finds, PublicKey, other) {
			t.Errorf("a public %T with another key's d gives %+v", other, finds)
		}
	}
}

func TestBinaryFilesInDiff(t *testing.T) {
	const header = "commit 0123456789ab\n\ndiff --git \"a/s\\303\\244\\\".pem\" \"b/s\\303\\244\\\".pem\"\n"
	key := newEd25519()
	text := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))
	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		file := utf16(order, unicode.UseBOM)(strings.ReplaceAll(text, "\n", "\r\n"))
		if finds := scanAll(t, header+"+"+strings.ReplaceAll(file, "\n", "\n+")); !has(finds, PrivateKey, key) || finds[0].File != `sä".pem` {
			t.Errorf("found %+v, want the key in its file", finds)
		}
	}
	if finds := scanAll(t, strings.Repeat(header+"Binary files a/x and b/x differ\n", 2)); len(finds) != 1 || finds[0].Kind != Unreadable {
		t.Errorf("found %+v, want one omitted file", finds)
	}
}

func TestPublicKeyCannotPassAsPrivate(t *testing.T) {
	victim := newEd25519()
	forged := ed25519.PrivateKey(append(make([]byte, ed25519.SeedSize), victim.Public().(ed25519.PublicKey)...))
	if finds := scanAll(t, string(pem.EncodeToMemory(must(ssh.MarshalPrivateKeyWithPassphrase(forged, "", []byte("secret")))))); has(finds, PrivateKey, victim) {
		t.Errorf("an encrypted key with another's public half gives %+v", finds)
	}
	type prime struct{ Prime, Exponent, Coefficient *big.Int }
	three := big.NewInt(3)
	multiPrime := must(asn1.Marshal(struct {
		Version                     int
		N, E, D, P, Q, Dp, Dq, Qinv *big.Int
		Others                      []prime
	}{1, rsaTestKey().N, big.NewInt(65537), three, three, big.NewInt(5), three, three, three, []prime{{big.NewInt(7), three, three}}}))
	//lint:ignore SA1019 The format is deprecated, but existing keys use it.
	locked := must(x509.EncryptPEMBlock(rand.Reader, "RSA PRIVATE KEY", multiPrime, []byte("secret"), x509.PEMCipherAES128)) //nolint:staticcheck // see above
	if finds := scanAll(t, string(pem.EncodeToMemory(locked))); has(finds, PrivateKey, rsaTestKey()) {
		t.Errorf("an encrypted key with another's modulus gives %+v", finds)
	}
	power := func(bits uint) *big.Int { return new(big.Int).Lsh(big.NewInt(1), bits) }
	for name, c := range map[string]struct {
		n, d *big.Int
		want []Kind
	}{
		"large d":    {rsaTestKey().N, power(4160), nil},
		"negative d": {power(2047), new(big.Int).Neg(power(300)), nil},
		"large n":    {power(8191), power(4160), []Kind{Unreadable}},
	} {
		var got []Kind
		for _, f := range scanAll(t, string(must(asn1.Marshal([]*big.Int{new(big.Int), c.n, big.NewInt(65537), c.d, new(big.Int), new(big.Int), new(big.Int)})))) {
			got = append(got, f.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: found %v, want %v", name, got, c.want)
		}
	}
}

func javaKeystore(cert *x509.Certificate) []byte {
	head := "\xfe\xed\xfe\xed\x00\x00\x00\x02\x00\x00\x00\x01\x00\x00\x00\x02\x00\x01a12345678\x00\x05X.509"
	return append(binary.BigEndian.AppendUint32([]byte(head), uint32(len(cert.Raw))), cert.Raw...)
}

func TestBinaryFiles(t *testing.T) {
	key, pq := newECDSA(), must(mldsa.GenerateKey(mldsa.MLDSA44()))
	cert := selfSigned(key)
	for name, c := range map[string]struct {
		kind Kind
		key  crypto.Signer
		data []byte
	}{
		"SEC 1":            {PrivateKey, key, must(x509.MarshalECPrivateKey(key.(*ecdsa.PrivateKey)))},
		"PKCS#1":           {PrivateKey, rsaTestKey(), x509.MarshalPKCS1PrivateKey(rsaTestKey())},
		"public PKCS#1":    {PublicKey, rsaTestKey(), x509.MarshalPKCS1PublicKey(&rsaTestKey().PublicKey)},
		"ML-DSA":           {PrivateKey, pq, must(pqx509.MarshalPKCS8PrivateKey(pq))},
		"encrypted PKCS#8": {PrivateKey, key, must(pkcs8.MarshalPrivateKey(key, []byte("secret"), nil))},
		"two certificates": {Certificate, key, append(selfSigned(newECDSA()).Raw, cert.Raw...)},
		"JKS":              {Certificate, key, javaKeystore(cert)},
		"PKCS#12":          {PrivateKey, key, must(pkcs12.Modern2023.Encode(key, cert, nil, "secret"))},
		"empty password":   {PrivateKey, key, must(pkcs12.LegacyRC2.Encode(key, cert, nil, ""))},
		"trust store":      {Certificate, key, must(pkcs12.LegacyDES.EncodeTrustStore([]*x509.Certificate{cert}, "changeit"))},
		"no password":      {Certificate, key, must(pkcs12.Passwordless.EncodeTrustStore([]*x509.Certificate{cert}, ""))},
	} {
		for _, input := range []string{string(c.data), inSecret(string(c.data)), prefixed("+", wrapped(string(c.data)))} {
			if finds := scanAll(t, input); !has(finds, c.kind, c.key) {
				t.Errorf("%s: found %+v in %q", name, finds, input)
			}
		}
	}
}

func TestUnreadable(t *testing.T) {
	key := newECDSA()
	store := must(pkcs12.Modern2023.Encode(key, selfSigned(key), nil, "unknown"))
	costly := must(pkcs12.Modern2023.WithIterations(1<<15).Encode(key, selfSigned(key), nil, "secret"))
	//lint:ignore SA1019 The format is deprecated, but existing keys use it.
	legacy := must(x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY", make([]byte, 121), []byte("unknown"), x509.PEMCipherAES128)) //nolint:staticcheck // see above
	for name, input := range map[string]string{
		"PKCS#12":           string(store),
		"truncated PKCS#12": string(store[:len(store)-1]),
		"negative cost":     strings.ReplaceAll(string(costly), "\x02\x03\x00\x80\x00", "\x02\x03\x80\x00\x00"),
		"huge cost":         "\x30\x21\x30\x1a\x06\x0a" + oidPKCS12PBE + "\x03\x30\x0c\x04\x04salt\x02\x04\x7f\xff\xff\xff\x04\x03key",
		"PKCS#8":            armor("ENCRYPTED PRIVATE KEY", must(pkcs8.MarshalPrivateKey(key, []byte("unknown"), nil))),
		"legacy PEM":        inJSON(string(pem.EncodeToMemory(legacy))),
		"damaged PEM":       armor("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))[:100]),
		"JKS":               string(javaKeystore(selfSigned(key))) + oidJavaKey,
		"PuTTY":             "Public-Lines: 3\n" + wrapped(string(must(ssh.NewPublicKey(key.Public())).Marshal())) + "Private-Lines: 1\n",
	} {
		if !slices.ContainsFunc(scanAll(t, input), func(f Find) bool { return f.Kind == Unreadable }) {
			t.Errorf("%s is not reported as unreadable", name)
		}
	}
	code := "if strings.HasPrefix(s, \"-----BEGIN PRIVATE KEY-----\") {\n\treturn strings.HasSuffix(s, \"-----END PRIVATE KEY-----\")\n}"
	if finds := scanAll(t, code); len(finds) > 0 {
		t.Errorf("found %+v in code", finds)
	}
}

func TestWindowBoundaries(t *testing.T) {
	key := newECDSA()
	for kind, text := range map[Kind]string{PrivateKey: prefixed("+", pkcs8PEM(key)), PublicKey: jwkOf(key.Public()), JWT: signJWT(key, "{}"),
		APIToken: compose.NewToken(authority.TokenPrefix, compose.NewTokenID())} {
		for _, boundary := range []int{windowSize - lookahead, windowSize} {
			for _, before := range []int{2, 8, 50, len(text) - 5} {
				head := "diff --git a/k b/k\n" + strings.Repeat("\n", boundary-before-19)
				finds := scanAll(t, head+text+strings.Repeat(" ", lookahead+1))
				if line := boundary - before - 17; len(finds) == 0 || finds[0].Kind != kind || finds[0].File != "k" || finds[0].Line < line || finds[0].Line > line+1 {
					t.Errorf("%s, %d bytes before %d: found %+v", kind, before, boundary, finds)
				}
			}
		}
	}
	if finds := scanAll(t, inSecret(strings.Repeat("a text ", windowSize/6)+pkcs8PEM(key))); !has(finds, PrivateKey, key) {
		t.Errorf("found %+v at the end of a line that exceeds the window", finds)
	}
}

func TestErrorsEndTheScan(t *testing.T) {
	ignore := func(Find) error { return nil }
	if err := scanner.Scan(t.Context(), io.MultiReader(strings.NewReader("ab"), iotest.ErrReader(io.ErrUnexpectedEOF)), ignore); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a failed read gives %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := scanner.Scan(ctx, rand.Reader, ignore); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled scan gives %v", err)
	}
}

func repeated(text []byte, n int) io.Reader {
	readers := make([]io.Reader, n)
	for i := range readers {
		readers[i] = bytes.NewReader(text)
	}
	return io.MultiReader(readers...)
}

func TestMemoryIsConstant(t *testing.T) {
	var before, after runtime.MemStats
	line := bytes.Repeat([]byte("one enormous line "), 1<<16)
	runtime.ReadMemStats(&before)
	if err := new(Scanner).Scan(t.Context(), repeated(line, 100), func(Find) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 2*windowSize {
		t.Errorf("allocated %d bytes", after.TotalAlloc-before.TotalAlloc)
	}
}

func FuzzScan(f *testing.F) {
	key := newECDSA()
	cert := selfSigned(key)
	for _, text := range []string{pkcs8PEM(key), openSSHPEM(key), openSSHPEM(newEd25519()), jwkOf(key), jwkOf(rsaTestKey()), signJWT(key, `{"exp":1}`), string(cert.Raw),
		string(javaKeystore(cert)), string(x509.MarshalPKCS1PrivateKey(rsaTestKey())), string(must(ssh.MarshalPrivateKey(rsaTestKey(), "")).Bytes),
		string(must(pkcs12.Modern2023.WithIterations(1).Encode(key, cert, nil, ""))), string(must(pkcs12.LegacyRC2.WithIterations(1).Encode(key, cert, nil, ""))),
		compose.NewToken(authority.TokenPrefix, compose.NewTokenID()), inMail(inHTML(pkcs8PEM(key), "\n", "<br>", "M", "&#77;")),
		pgpKeyPacket(pgpSecretKey), pgpArmor("PRIVATE KEY BLOCK", pgpKeyPacket(pgpSecretKey))} {
		f.Add(text)
		f.Add("commit 0123456\ndiff --git a/k b/k\n" + prefixed("+", wrapped(text)))
	}
	planted := pkcs8PEM(key)
	f.Fuzz(func(t *testing.T, input string) {
		// Nothing that precedes a key may hide it, except a damaged container that is reported.
		finds := scanAll(t, input+"\n\n\n\n"+planted)
		if !has(finds, PrivateKey, key) && !slices.ContainsFunc(finds, func(f Find) bool { return f.Kind == Unopened }) {
			t.Errorf("the key after %q was not found", input)
		}
		scanAll(t, input)
	})
}

// BenchmarkScan covers source code, and inputs that a careless scanner reads in quadratic time.
func BenchmarkScan(b *testing.B) {
	inputs := map[string]string{"source": string(must(os.ReadFile("text.go"))), "base64": wrapped(strings.Repeat(rand.Text(), 100)), "hashes": fmt.Sprintf("%x\n", sha256.Sum256(nil)),
		"certificates": armor("CERTIFICATE", selfSigned(newECDSA()).Raw), "run": "A", "dashes": "-", "BEGIN": "-----BEGIN PRIVATE KEY-----", "kty": `"kty"`, "chy": "chyjoin_eyJ",
		"mails": inMail("a=b"), "percent": "%25", "backslashes": strings.Repeat("QUFB", 10) + `\\`, "hunks": "\ndiff --git a/k b/k\n@@ -1 +1 @@\n+\x00",
		"dots": strings.Repeat("a", minRun) + ".", "diff": "-----BEGIN PRIVATE KEY-----\n+-----END PRIVATE KEY-----\n"}
	for name, text := range inputs {
		b.Run(name, func(b *testing.B) {
			input := strings.Repeat(text, 2*windowSize/len(text))
			b.SetBytes(int64(len(input)))
			for b.Loop() {
				if err := scanner.Scan(b.Context(), strings.NewReader(input), func(Find) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestChunkBoundaries(t *testing.T) {
	key := newEd25519()
	pem := pkcs8PEM(key)
	for _, text := range []string{pem, jwkOf(key), wrapped(pem), inJSON(inJSON(pem)), url.QueryEscape(pem), inDiff(gzipped(pem))} {
		const header = "diff --git a/k b/k\n"
		want := scanAll(t, header+text)
		for before := range len(text) {
			lines := chunkSize - len(header) - before
			got := scanAll(t, header+strings.Repeat("\n", lines)+text)
			for i := range got {
				got[i].Line -= lines
			}
			if !has(got, PrivateKey, key) || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q, %d bytes before a chunk's end: found %+v, want %+v", text, before, got, want)
			}
		}
	}
}

func TestBinaryFileAtWindowBoundary(t *testing.T) {
	key := newEd25519()
	for _, offset := range []int{windowSize - lookahead - 50, windowSize - lookahead + 50, windowSize - 50} {
		input := "diff --git a/k b/k\n" + strings.Repeat("\n", offset) + utf16(unicode.LittleEndian, unicode.UseBOM)(pkcs8PEM(key))
		checkFound(t, fmt.Sprint(offset), input+strings.Repeat("\n", windowSize), PrivateKey, key)
	}
}

func TestCostlyKeysAreSkipped(t *testing.T) {
	key := newEd25519()
	cosign := func(n, r int) string {
		return armor("ENCRYPTED SIGSTORE PRIVATE KEY", fmt.Appendf(nil, `{"kdf":{"name":"scrypt","params":{"N":%d,"r":%d,"p":1}}}`, n, r))
	}
	// edited raises a parameter of 1<<15 after the encryption.
	edited := func(kdf pkcs8.KDFOpts, value string) string {
		der := must(pkcs8.MarshalPrivateKey(key, []byte("secret"), &pkcs8.Opts{Cipher: pkcs8.AES256CBC, KDFOpts: kdf}))
		return strings.Replace(string(der), "\x02\x03\x00\x80\x00", "\x02\x03"+value, 1)
	}
	openSSH := must(ssh.MarshalPrivateKeyWithPassphrase(key, "", []byte("secret")))
	for name, input := range map[string]string{
		"cosign":       cosign(1<<17, 8),
		"large blocks": cosign(2, 1<<18),
		"scrypt":       edited(pkcs8.ScryptOpts{SaltSize: 8, CostParameter: 1 << 15, BlockSize: 2, ParallelizationParameter: 1}, "\x40\x00\x00"),
		"PBKDF2":       edited(pkcs8.PBKDF2Opts{SaltSize: 8, IterationCount: 1 << 15, HMACHash: crypto.SHA256}, "\x7f\x00\x00"),
		"bcrypt":       strings.Replace(string(openSSH.Bytes), "\x00\x10\x00\x00\x00\x01", "\x08\x00\x00\x00\x00\x01", 1),
	} {
		if finds := scanAll(t, tarOf("key", input)); len(finds) == 0 || finds[0].Problem != tooCostly.Problem {
			t.Errorf("%s: found %+v, want it skipped for its cost", name, finds)
		}
	}
	for name, input := range map[string]string{
		"cosign's default":   tarOf("key", cosign(1<<16, 8)),
		"outside an archive": cosign(1<<17, 8),
	} {
		if finds := scanAll(t, input); len(finds) != 1 || !strings.Contains(finds[0].Problem, "locked") {
			t.Errorf("%s: found %+v, want an attempt to decrypt it", name, finds)
		}
	}
}
