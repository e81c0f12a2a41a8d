package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// akpSigner is an ML-DSA-44 key with its public JWK.
type akpSigner struct {
	t        testing.TB
	key      *mldsa.PrivateKey
	pub, kid string
	jwk      string
}

func newAKPSigner(t testing.TB) akpSigner {
	t.Helper()
	key, err := mldsa.GenerateKey(mldsa.MLDSA44())
	if err != nil {
		t.Fatal(err)
	}
	pub := base64.RawURLEncoding.EncodeToString(key.PublicKey().Bytes())
	sum := sha256.Sum256([]byte(`{"alg":"ML-DSA-44","kty":"AKP","pub":"` + pub + `"}`))
	kid := base64.RawURLEncoding.EncodeToString(sum[:])
	return akpSigner{t, key, pub, kid, fmt.Sprintf(`{"alg":"ML-DSA-44","kty":"AKP","pub":%q,"kid":%q,"use":"sig"}`, pub, kid)}
}

func (s akpSigner) sign(message []byte) []byte {
	s.t.Helper()
	sig, err := s.key.Sign(nil, message, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return sig
}

// token returns a correctly signed JWT with any header.
func (s akpSigner) token(alg, kid string) string {
	encode := base64.RawURLEncoding.EncodeToString
	input := encode(fmt.Appendf(nil, `{"alg":%q,"kid":%q,"typ":"JWT"}`, alg, kid)) + "." + encode([]byte(`{"exp":60}`))
	return input + "." + encode(s.sign([]byte(input)))
}

func TestAKPKeySet(t *testing.T) {
	s, classical := newAKPSigner(t), jwk(t, newKey(t).Public(), lifecycle.ES256)
	ks, err := ParseKeySet(bytes.Replace(keySetJSON(t, classical), []byte("["), []byte("["+s.jwk+","), 1))
	if err != nil {
		t.Fatal(err)
	}
	message := make([]byte, wire.MaxMessageBytes+1)
	sig := s.sign(message)
	if kid, err := ks.VerifyAny(bytes.NewReader(message), sig, ""); err != nil || kid != s.kid {
		t.Errorf("got kid %q and error %v, want %s", kid, err, s.kid)
	}
	for name, c := range map[string]struct{ message, sig []byte }{
		"short signature": {message, sig[:len(sig)-1]},
		"long signature":  {message, append(slices.Clone(sig), 0)},
		"longer message":  {append(slices.Clone(message), 0), sig},
	} {
		if _, err := ks.VerifyAny(bytes.NewReader(c.message), c.sig, ""); !errors.Is(err, ErrSignature) {
			t.Errorf("%s: %v", name, err)
		}
	}

	good := s.token("ML-DSA-44", s.kid)
	if _, err := ks.VerifyJWT(good, time.Unix(0, 0)); err != nil {
		t.Error(err)
	}
	for name, token := range map[string]string{
		"another parameter set": s.token("ML-DSA-65", s.kid),
		"classical header":      s.token("ES256", s.kid),
		"none":                  s.token("none", s.kid),
		"classical kid":         s.token("ML-DSA-44", classical.KeyID),
		"short signature":       good[:len(good)-4],
	} {
		if _, err := ks.VerifyJWT(token, time.Unix(0, 0)); err == nil {
			t.Errorf("%s: the token verifies", name)
		}
	}
}

func TestInvalidAKPKeys(t *testing.T) {
	s := newAKPSigner(t)
	for _, c := range []struct{ old, new, want string }{
		{s.pub, s.pub[4:], "must be 1312 bytes"},
		{"ML-DSA-44", "ML-DSA-65", "must be 1952 bytes"},
		{"ML-DSA-44", "ES256", "unsupported algorithm"},
		{`"alg":"ML-DSA-44",`, "", "unsupported algorithm"},
		{`"use"`, `"priv":"AA","use"`, "private key"},
		{s.kid, newAKPSigner(t).kid, "thumbprint"},
	} {
		if _, err := ParseKeySet([]byte(strings.Replace(s.jwk, c.old, c.new, 1))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got error %v, want %q", err, c.want)
		}
	}
}

func TestAlgorithmTesterMustRejectInvalidSignatures(t *testing.T) {
	s := newAKPSigner(t)
	test := &wire.AlgorithmTest{JWKS: []byte(s.jwk)}
	for n, by := range []akpSigner{newAKPSigner(t), s} {
		test.Items = append(test.Items, wire.AlgorithmTestItem{CanaryItem: wire.CanaryItem{Item: n}, Token: by.token("ML-DSA-44", s.kid)})
	}
	if valid, err := AlgorithmTester(TestWithKeySet).run(t.Context(), test); err != nil || !slices.Equal(valid, []int{1}) {
		t.Errorf("got %v and error %v, want item 1", valid, err)
	}
	for want, result := range map[string]error{"accepts an invalid signature": nil, "rejects a valid signature": ErrSignature} {
		tester := AlgorithmTester(func(context.Context, *wire.AlgorithmTest, wire.AlgorithmTestItem) error { return result })
		if valid, err := tester.run(t.Context(), test); valid != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v and error %v, want %q", valid, err, want)
		}
	}
}
