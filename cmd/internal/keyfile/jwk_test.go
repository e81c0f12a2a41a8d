package keyfile

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"regexp"
	"testing"

	"github.com/go-jose/go-jose/v4"
)

func marshalJWK(t *testing.T, key any) string {
	t.Helper()
	text, err := jose.JSONWebKey{Key: key, KeyID: "2024", Algorithm: "PS256"}.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestParseJWK(t *testing.T) {
	ec, ecErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	rs, rsErr := rsa.GenerateKey(rand.Reader, 2048)
	_, ed, edErr := ed25519.GenerateKey(rand.Reader)
	if err := errors.Join(ecErr, rsErr, edErr); err != nil {
		t.Fatal(err)
	}
	d := regexp.MustCompile(`("d":"[^"]*)"`)
	for _, key := range []crypto.Signer{ec, rs, ed} {
		private, public := marshalJWK(t, key), marshalJWK(t, key.Public())
		for _, text := range []string{
			private, "\ufeff\r\n" + private + "\r\n", string(asWindowsText([]byte(private + "\n"))),
			`{"keys": [` + private + `]}`, "[\n  " + public + "," + private + "]", d.ReplaceAllString(private, `$1="`),
		} {
			file, err := Parse(t.Context(), "key.json", []byte(text), nil)
			if h := HeaderOf([]byte(text)); err != nil || !SameKey(file.Key.Public(), key.Public()) || h != (JOSEHeader{"2024", "PS256"}) {
				t.Errorf("%q: header %+v, error %v", text, h, err)
			}
		}
	}

	private := marshalJWK(t, ec)
	for text, want := range map[string]string{
		marshalJWK(t, ec.Public()):                                   "contains no private key",
		"# exported in 2024\n" + private:                             "if it is a JWK, remove the text before",
		`{"keys":[1,null]}`:                                          "contains no private key",
		`{"keys":[` + private + "," + private + `]}`:                 "more than one private key",
		marshalJWK(t, []byte(testPassword)):                          "shared secret",
		`{"protected":"a","ciphertext":"b"}`:                         "encrypted JWK",
		`{"use":"enc",` + private[1:]:                                "encryption key",
		`{"kty":"RSA","d":"` + testPassword + `"}`:                   "not a valid JWK",
		private[:len(private)-1]:                                     "ends in the middle",
		d.ReplaceAllString(private, d.FindString(marshalJWK(t, ed))): "damaged",
	} {
		_, err := Parse(t.Context(), "key.json", []byte(text), nil)
		wantError(t, err, want)
	}
}
