// Package jwkset reads the keys of an identity provider from a JWK set. Nodes and the SDK share
// it, because a caller signs the keys that it provides.
package jwkset

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Algorithms lists the accepted signature algorithms. None uses a shared secret.
var Algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

const minRSABits = 2048

// Fitting returns the algorithms that a public key can verify.
func Fitting(public any) []jose.SignatureAlgorithm {
	switch k := public.(type) {
	case *rsa.PublicKey:
		if k.N.BitLen() >= minRSABits {
			return Algorithms[:6]
		}
	case *ecdsa.PublicKey:
		switch k.Curve.Params().BitSize {
		case 256:
			return []jose.SignatureAlgorithm{jose.ES256}
		case 384:
			return []jose.SignatureAlgorithm{jose.ES384}
		case 521:
			return []jose.SignatureAlgorithm{jose.ES512}
		}
	case ed25519.PublicKey:
		return []jose.SignatureAlgorithm{jose.EdDSA}
	}
	return nil
}

// ErrNoKeys reports a valid JWK set without a signing key: the provider has withdrawn all keys.
var ErrNoKeys = errors.New("the JWK set has no key that verifies tokens")

// Set is a parsed JWK set.
type Set struct {
	Keys    []lifecycle.IDPKey
	Skipped []string // names each key that cannot verify tokens, with the reason
}

// Parse reads a JWK set. It skips keys that do not verify tokens, such as encryption keys
// and the X.509 authorities of a SPIFFE bundle.
func Parse(b []byte) (set Set, _ error) {
	var doc struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(bytes.TrimPrefix(b, []byte("\ufeff")), &doc); err != nil {
		return set, fmt.Errorf("it is no JWK set: %w", err)
	}
	if len(doc.Keys) > lifecycle.MaxIDPKeys {
		return set, fmt.Errorf("the JWK set has %d keys: at most %d are taken", len(doc.Keys), lifecycle.MaxIDPKeys)
	}
	for n, raw := range doc.Keys {
		k, err := parseKey(raw)
		switch {
		case err != nil:
			set.Skipped = append(set.Skipped, fmt.Sprintf("skipped key %d (kid %.80q): %.200v", n+1, k.KID, err))
		case !slices.ContainsFunc(set.Keys, k.Same):
			set.Keys = append(set.Keys, k)
		}
	}
	if len(set.Keys) == 0 {
		if doc.Keys == nil || slices.ContainsFunc(doc.Keys, lacksKeyType) {
			return set, errors.New(`not a valid JWK set: "keys" must be an array of JWKs`)
		}
		return set, fmt.Errorf("%w: %s", ErrNoKeys, cmp.Or(strings.Join(set.Skipped, "; "), "it is empty"))
	}
	slices.SortFunc(set.Keys, func(a, b lifecycle.IDPKey) int { // the provider's order has no meaning
		return cmp.Or(cmp.Compare(a.KID, b.KID), bytes.Compare(a.SPKI, b.SPKI), cmp.Compare(a.Alg, b.Alg))
	})
	return set, nil
}

func lacksKeyType(raw json.RawMessage) bool {
	var jwk struct {
		Type string `json:"kty"`
	}
	return json.Unmarshal(raw, &jwk) != nil || jwk.Type == ""
}

// parseKey sets k.KID even if it fails.
func parseKey(raw json.RawMessage) (k lifecycle.IDPKey, err error) {
	var members map[string]any
	if err := json.Unmarshal(raw, &members); err != nil {
		return k, errors.New("it is not a JSON object")
	}
	k.KID, _ = members["kid"].(string)
	// Only the key itself is used, and go-jose would reject it for a flaw in its certificate.
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(members, name)
	}
	if raw, err = json.Marshal(members); err != nil {
		return k, err
	}
	var jwk jose.JSONWebKey
	if err := jwk.UnmarshalJSON(raw); err != nil {
		return k, err
	}
	fits := Fitting(jwk.Key)
	switch {
	case jwk.Use != "" && jwk.Use != "sig" && jwk.Use != "jwt-svid":
		return k, fmt.Errorf("its use is %.20q", jwk.Use)
	case !jwk.IsPublic():
		return k, errors.New("it is not a public key")
	case len(fits) == 0 && members["kty"] == "RSA":
		return k, fmt.Errorf("RSA keys must have at least %d bits", minRSABits)
	case len(fits) == 0: // such as ML-DSA, which go-jose parses from Go 1.27 on
		return k, jose.ErrUnsupportedKeyType
	case jwk.Algorithm != "" && !slices.Contains(fits, jose.SignatureAlgorithm(jwk.Algorithm)):
		return k, fmt.Errorf("this type of key does not verify %.20q", jwk.Algorithm)
	}
	k.Alg = jwk.Algorithm
	k.SPKI, err = x509.MarshalPKIXPublicKey(jwk.Key)
	return k, err
}
