package idp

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

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// algorithms lists the accepted signature algorithms. None uses a shared secret.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

const minRSABits = 2048

// fitting returns the algorithms that a public key can verify.
func fitting(public any) []jose.SignatureAlgorithm {
	switch k := public.(type) {
	case *rsa.PublicKey:
		if k.N.BitLen() >= minRSABits {
			return algorithms[:6]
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

// ParseKeys reads a JWK set. It skips keys that do not verify tokens, such as encryption keys
// and the X.509 authorities of a SPIFFE bundle.
func ParseKeys(b []byte) ([]lifecycle.IDPKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(b, &set); err != nil {
		return nil, fmt.Errorf("it is no JWK set: %w", err)
	}
	if len(set.Keys) > lifecycle.MaxIDPKeys {
		return nil, fmt.Errorf("the JWK set has %d keys: at most %d are taken", len(set.Keys), lifecycle.MaxIDPKeys)
	}
	var keys []lifecycle.IDPKey
	why := errors.New("it is empty")
	for _, raw := range set.Keys {
		k, err := parseKey(raw)
		if err != nil {
			why = err
			continue
		}
		if !slices.ContainsFunc(keys, k.Same) {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		if set.Keys == nil || slices.ContainsFunc(set.Keys, lacksKeyType) {
			return nil, errors.New(`not a valid JWK set: "keys" must be an array of JWKs`)
		}
		return nil, fmt.Errorf("%w: %w", ErrNoKeys, why)
	}
	slices.SortFunc(keys, func(a, b lifecycle.IDPKey) int { // the provider's order has no meaning
		return cmp.Or(cmp.Compare(a.KID, b.KID), bytes.Compare(a.SPKI, b.SPKI), cmp.Compare(a.Alg, b.Alg))
	})
	return keys, nil
}

func lacksKeyType(raw json.RawMessage) bool {
	var jwk struct {
		Type string `json:"kty"`
	}
	return json.Unmarshal(raw, &jwk) != nil || jwk.Type == ""
}

func parseKey(raw json.RawMessage) (k lifecycle.IDPKey, err error) {
	var jwk jose.JSONWebKey
	if err := jwk.UnmarshalJSON(raw); err != nil {
		return k, err
	}
	switch jwk.Use {
	case "", "sig", "jwt-svid":
	default:
		return k, fmt.Errorf("key %.80q is for %.20q", jwk.KeyID, jwk.Use)
	}
	if !jwk.IsPublic() {
		return k, fmt.Errorf("key %.80q is not public", jwk.KeyID)
	}
	fits := fitting(jwk.Key)
	if len(fits) == 0 || jwk.Algorithm != "" && !slices.Contains(fits, jose.SignatureAlgorithm(jwk.Algorithm)) {
		return k, fmt.Errorf("key %.80q is of a kind that does not verify %.20q", jwk.KeyID, jwk.Algorithm)
	}
	spki, err := x509.MarshalPKIXPublicKey(jwk.Key)
	return lifecycle.IDPKey{KID: jwk.KeyID, Alg: jwk.Algorithm, SPKI: spki}, err
}
