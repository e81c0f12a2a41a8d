package client

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	"filippo.io/mldsa"
	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// akpKey is the JWK of an ML-DSA key (RFC 9964). go-jose supports it only on Go 1.27.
type akpKey struct {
	Type    string              `json:"kty"`
	Alg     lifecycle.Algorithm `json:"alg"`
	KID     string              `json:"kid"`
	Public  string              `json:"pub"`
	Private json.RawMessage     `json:"priv"`
}

func (k akpKey) parse() (trusted, error) {
	params, ok := userinput.MLDSAParameters(k.Alg)
	if !ok {
		return trusted{}, fmt.Errorf("unsupported algorithm %.20q", k.Alg)
	}
	if k.Private != nil {
		return trusted{}, errors.New("it is a private key")
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(k.Public)
	if err != nil || len(raw) != params.PublicKeySize() {
		return trusted{}, fmt.Errorf(`"pub" must be %d bytes in base64url`, params.PublicKeySize())
	}
	public, err := mldsa.NewPublicKey(params, raw)
	sum := sha256.Sum256(fmt.Appendf(nil, `{"alg":"%s","kty":"AKP","pub":"%s"}`, k.Alg, base64.RawURLEncoding.EncodeToString(raw)))
	return trusted{kid: k.KID, thumbprint: base64.RawURLEncoding.EncodeToString(sum[:]), alg: k.Alg, public: public}, err
}

// mldsaVerifier implements jose.OpaqueVerifier. The caller compares the header's algorithm with the key's.
type mldsaVerifier struct{ key *mldsa.PublicKey }

func (v mldsaVerifier) VerifyPayload(payload, signature []byte, _ jose.SignatureAlgorithm) error {
	return mldsa.Verify(v.key, payload, signature, nil)
}
