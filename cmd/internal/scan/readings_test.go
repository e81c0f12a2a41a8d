package scan

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
)

// legacyPEM encrypts the RSA test key in OpenSSL's traditional format, such that a line begins with "+".
func legacyPEM(password string) string {
	der := must(x509.MarshalPKCS8PrivateKey(rsaTestKey()))
	for {
		//lint:ignore SA1019 The format is deprecated, but existing keys use it.
		block := must(x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY", der, []byte(password), x509.PEMCipherAES128)) //nolint:staticcheck // see above
		if text := string(pem.EncodeToMemory(block)); strings.Contains(text, "\n+") {
			return text
		}
	}
}

func TestOpenedKeyIsNotLocked(t *testing.T) {
	key := legacyPEM("secret")
	for name, input := range map[string]string{
		"plain":   key,
		"CRLF":    strings.ReplaceAll(key, "\n", "\r\n"),
		"added":   prefixed("+", key),
		"removed": prefixed("-", key),
	} {
		if finds := scanAll(t, input); !has(finds, PrivateKey, rsaTestKey()) || slices.ContainsFunc(finds, isSkipped) {
			t.Errorf("%s: found %+v, want the key and nothing skipped", name, finds)
		}
	}
}

func TestReplacedKeyMayBeLocked(t *testing.T) {
	body := func(password string) string {
		lines := strings.SplitAfter(legacyPEM(password), "\n")
		return strings.Join(lines[2:len(lines)-2], "")
	}
	for _, c := range []struct {
		old, new string
		locked   bool
	}{{"secret", "secret", false}, {"secret", "other", true}, {"other", "secret", true}} {
		diff := " -----BEGIN PRIVATE KEY-----\n Proc-Type: 4,ENCRYPTED\n" + prefixed("-", body(c.old)) + prefixed("+", body(c.new)) + " -----END PRIVATE KEY-----\n"
		if finds := scanAll(t, diff); !has(finds, PrivateKey, rsaTestKey()) || slices.ContainsFunc(finds, isSkipped) != c.locked {
			t.Errorf("%+v: found %+v", c, finds)
		}
	}
}
