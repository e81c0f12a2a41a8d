package kubesigner

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/userinput"
)

func jwkOf(kid string, key crypto.PublicKey) jose.JSONWebKey {
	return jose.JSONWebKey{KeyID: kid, Key: key}
}

func pemOf(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

// publicPEM returns a key's PEM, and the kid that kube-apiserver gives it.
func publicPEM(t *testing.T, key crypto.PublicKey) (text, kid string) {
	t.Helper()
	spki, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(spki)
	return pemOf("PUBLIC KEY", spki), b64(string(sum[:]))
}

func utf16Of(ascii string) string {
	text := []byte{0xff, 0xfe}
	for _, r := range ascii {
		text = binary.LittleEndian.AppendUint16(text, uint16(r))
	}
	return string(text)
}

func wantKIDs(t *testing.T, set keySet, want ...string) {
	t.Helper()
	var got []string
	for _, key := range set.keys {
		got = append(got, key.kid)
		if _, err := x509.ParsePKIXPublicKey(key.spki); err != nil {
			t.Errorf("key %s: %v", key.kid, err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the kids %q, want %q", got, want)
	}
}

// loadContents writes each content to a file, and loads them all.
func loadContents(t *testing.T, log *testLog, contents ...string) (trusted *trustedKeys, names []string, err error) {
	t.Helper()
	for _, content := range contents {
		name := filepath.Join(t.TempDir(), "keys")
		writeFile(t, name, content)
		names = append(names, name)
	}
	trusted, err = loadTrustedKeys(names, log.logger())
	return trusted, names, err
}

func TestTrustedFileFormats(t *testing.T) {
	ecKey := newECKey(t)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, ecKey.Public(), ecKey)
	if err != nil {
		t.Fatal(err)
	}
	ecPEM, ecKID := publicPEM(t, ecKey.Public())
	rsaPEM, rsaKID := publicPEM(t, rsaKey.Public())
	for name, tc := range map[string]struct {
		content string
		kids    []string
	}{
		"public key":       {rsaPEM, []string{rsaKID}},
		"PKCS1":            {pemOf("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&rsaKey.PublicKey)), []string{rsaKID}},
		"mislabeled":       {strings.ReplaceAll(rsaPEM, "PUBLIC KEY", "RSA PUBLIC KEY"), []string{rsaKID}},
		"certificate":      {pemOf("CERTIFICATE", cert), []string{ecKID}},
		"several blocks":   {"# old\n" + rsaPEM + "\n# new\n" + ecPEM + pemOf("CERTIFICATE", cert), []string{rsaKID, ecKID}},
		"JWKS":             {jwksOf(t, jwkOf("b", ecKey.Public()), jwkOf("a", rsaKey.Public())) + "\n", []string{"b", "a"}},
		"JWK without kid":  {jwksOf(t, jwkOf("", ecKey.Public())), []string{ecKID}},
		"revoked versions": {`{"keys":[]}`, []string{placeholderKID}},
	} {
		for variant, content := range map[string]string{
			"plain":  tc.content,
			"BOM":    "\ufeff" + tc.content,
			"CRLF":   strings.ReplaceAll(tc.content, "\n", "\r\n"),
			"UTF-16": utf16Of(tc.content),
		} {
			t.Run(name+"/"+variant, func(t *testing.T) {
				trusted, _, err := loadContents(t, new(testLog), content)
				if err != nil {
					t.Fatal(err)
				}
				wantKIDs(t, trusted.reload(), tc.kids...)
			})
		}
	}
}

func TestBadTrustedFiles(t *testing.T) {
	key := newECKey(t)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	good, _ := publicPEM(t, key.Public())
	edwards, _ := publicPEM(t, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())
	for name, tc := range map[string]struct{ content, want string }{
		"private key":        {pemOf("PRIVATE KEY", der), "openssl pkey -pubout"},
		"both keys":          {good + pemOf("PRIVATE KEY", der), "contains a private key"},
		"private key UTF-16": {utf16Of(pemOf("PRIVATE KEY", der)), "contains a private key"},
		"private JWK":        {jwksOf(t, jwkOf("v1", key)), "contains a private"},
		"empty":              {"", "is empty"},
		"policy":             {`{"max_ttl":"24h"}`, "is not a JWK set"},
		"text":               {"hello", "needs a JWKS or PEM public keys"},
		"damaged block":      {good + pemOf("PUBLIC KEY", []byte("x")), "line 5"},
		"only Ed25519":       {edwards, "neither an RSA nor an ECDSA key"},
		"too large":          {good + strings.Repeat("\n", userinput.MaxKeyFile), "1 MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			_, names, err := loadContents(t, new(testLog), good, tc.content)
			wantError(t, err, tc.want)
			wantError(t, err, names[1])
		})
	}
	dir := t.TempDir()
	_, err = loadTrustedKeys([]string{filepath.Join(dir, "missing")}, new(testLog).logger())
	wantError(t, err, "missing")
	_, err = loadTrustedKeys([]string{dir}, new(testLog).logger())
	wantError(t, err, "must be a regular file")
}

func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v1, v2 := jwkOf("v1", newECKey(t).Public()), jwkOf("v2", newECKey(t).Public())
		oldPEM, old := publicPEM(t, newECKey(t).Public())
		var log testLog
		trusted, names, err := loadContents(t, &log, jwksOf(t, v1), oldPEM)
		if err != nil {
			t.Fatal(err)
		}
		jwksFile, oldFile := names[0], names[1]
		first := trusted.reload()

		time.Sleep(time.Second)
		writeFile(t, jwksFile, jwksOf(t, v1)+"\n")
		if set := trusted.reload(); !set.changedAt.Equal(first.changedAt) {
			t.Error("the timestamp changed, but the keys did not")
		}

		// One unreadable file must not hide a revocation in another.
		writeFile(t, oldFile, oldPEM[:60])
		writeFile(t, jwksFile, jwksOf(t, v2))
		wantKIDs(t, trusted.reload(), "v2", old)
		if set := trusted.reload(); !set.changedAt.After(first.changedAt) {
			t.Error("the keys changed, but the timestamp did not")
		}
		log.wantCount(t, "cannot read a trusted file", 1)

		writeFile(t, oldFile, jwksOf(t))
		wantKIDs(t, trusted.reload(), "v2")
		log.wantCount(t, "valid again", 1)

		writeFile(t, oldFile, oldPEM)
		wantKIDs(t, trusted.reload(), "v2", old)
		writeFile(t, oldFile, "\n")
		wantKIDs(t, trusted.reload(), "v2", old)
		wantKIDs(t, trusted.reload(), "v2")
		writeFile(t, oldFile, oldPEM)
		wantKIDs(t, trusted.reload(), "v2", old)
		if err := os.Remove(oldFile); err != nil {
			t.Fatal(err)
		}
		wantKIDs(t, trusted.reload(), "v2")
		wantKIDs(t, trusted.reload(), "v2")
		log.wantCount(t, "deleted or emptied", 2)

		writeFile(t, jwksFile, jwksOf(t))
		wantKIDs(t, trusted.reload(), placeholderKID)
		log.wantCount(t, "rejects every service account token", 1)
	})
}

// Such a key must neither reach kube-apiserver nor keep the file's revoked keys trusted.
func TestUnusableKeyIsSkipped(t *testing.T) {
	key := newECKey(t).Public()
	jwks := map[string]string{
		"ML-DSA":  `{"keys":[{"kty":"AKP","alg":"ML-DSA-65","kid":"v2","pub":"AAAA"}]}`,
		"damaged": `{"keys":[{"kty":"EC","crv":"P-256","kid":"v2","x":"AA","y":"AA"}]}`,
		"zero n":  `{"keys":[{"kty":"RSA","kid":"v2","n":"AA","e":"AQAB"}]}`,
		"null":    `{"keys":[null]}`,

		"Ed25519":    jwksOf(t, jwkOf("v2", ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())),
		"long kid":   jwksOf(t, jwkOf(strings.Repeat("k", maxKIDSize+1), key)),
		"algorithm":  jwksOf(t, jose.JSONWebKey{Key: key, Algorithm: "ECDH-ES"}),
		"encryption": jwksOf(t, jose.JSONWebKey{Key: key, Use: "enc"}),
	}
	for name, content := range jwks {
		t.Run(name, func(t *testing.T) {
			var log testLog
			trusted, names, err := loadContents(t, &log, jwksOf(t, jwkOf("revoked", key)))
			if err != nil {
				t.Fatal(err)
			}
			writeFile(t, names[0], content)
			wantKIDs(t, trusted.reload(), placeholderKID)
			log.wantCount(t, "skipped a key", 1)
		})
	}
}

// That happens if the former key is imported, and its PEM file is trusted too.
func TestKeyInTwoFiles(t *testing.T) {
	key := newECKey(t).Public()
	text, kid := publicPEM(t, key)
	var log testLog
	trusted, _, err := loadContents(t, &log, jwksOf(t, jwkOf("v1", key)), text)
	if err != nil {
		t.Fatal(err)
	}
	wantKIDs(t, trusted.reload(), "v1", kid)
	log.wantCount(t, "revoking it has no effect", 1)
}
