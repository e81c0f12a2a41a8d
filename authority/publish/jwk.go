package publish

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha1" //nolint:gosec // RFC 7515 defines x5t with it
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math/big"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// member is a name and value of a JWK. Values are base64url, registered names or imported kids,
// so they need no JSON escapes.
type member struct{ name, value string }

// members returns the required members of a public key in the order in which RFC 7638 section
// 3.2 hashes them.
func members(spki []byte) ([]member, error) {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return nil, err
	}
	switch key := pub.(type) {
	case *ecdsa.PublicKey:
		// SEC 1 uncompressed point: 04 || X || Y, both padded to the field size as in RFC
		// 7518 section 6.2.1.2.
		point, err := key.Bytes()
		if err != nil {
			return nil, fmt.Errorf("encode EC point: %w", err)
		}
		half := (len(point) - 1) / 2
		return []member{{"crv", key.Curve.Params().Name}, {"kty", "EC"},
			{"x", b64(point[1 : 1+half])}, {"y", b64(point[1+half:])}}, nil
	case ed25519.PublicKey:
		return []member{{"crv", "Ed25519"}, {"kty", "OKP"}, {"x", b64(key)}}, nil
	case *mldsa.PublicKey: // RFC 9964 section 6
		return []member{{"alg", key.Parameters().String()}, {"kty", "AKP"}, {"pub", b64(key.Bytes())}}, nil
	case *rsa.PublicKey:
		return []member{{"e", b64(big.NewInt(int64(key.E)).Bytes())}, {"kty", "RSA"}, {"n", b64(key.N.Bytes())}}, nil
	}
	return nil, fmt.Errorf("public key %T: %w", pub, hsm.ErrUnsupported)
}

func b64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// object appends sorted members as a JSON object without whitespace.
func object(b []byte, ms []member) []byte {
	b = append(b, '{')
	for i, m := range ms {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(b, '"'), m.name...), `":"`...)
		b = append(append(b, m.value...), '"')
	}
	return append(b, '}')
}

// Thumbprint returns the SHA-256 thumbprint (RFC 7638) of a DER SubjectPublicKeyInfo as 43
// characters of base64url. It is the kid of an instance.
func Thumbprint(spki []byte) (string, error) {
	ms, err := members(spki)
	if err != nil {
		return "", fmt.Errorf("compute thumbprint: %w", err)
	}
	sum := sha256.Sum256(object(nil, ms))
	return b64(sum[:]), nil
}

// CertificateThumbprints identify a key's certificate in a JOSE header or a JWK (RFC 7515, sections
// 4.1.7 and 4.1.8). Nimbus ignores a JWK that lacks the header's x5t#S256, so both must have them.
type CertificateThumbprints struct {
	SHA1   string `json:"x5t,omitempty"`
	SHA256 string `json:"x5t#S256,omitempty"`
}

// X5T returns the thumbprints of the certificate that a JWT key was imported with, if any.
func X5T(k *lifecycle.Key, v *lifecycle.Version) CertificateThumbprints {
	if !k.Purpose.SignsTokens() || v.Shared == nil || len(v.Shared.Chain) == 0 {
		return CertificateThumbprints{}
	}
	sum1, sum256 := sha1.Sum(v.Shared.Chain[0]), sha256.Sum256(v.Shared.Chain[0])
	return CertificateThumbprints{SHA1: b64(sum1[:]), SHA256: b64(sum256[:])}
}

// appendJWK appends a public key as a canonical JWK (RFC 7517): the required members with
// alg, kid, use and any certificate thumbprints, sorted and without whitespace.
func appendJWK(b []byte, alg lifecycle.Algorithm, kid string, spki []byte, x5t CertificateThumbprints) ([]byte, error) {
	required, err := members(spki)
	if err != nil {
		return nil, fmt.Errorf("encode JWK %s: %w", kid, err)
	}
	ours := []member{{"alg", string(alg)}, {"kid", kid}, {"use", "sig"}}
	if alg.IsMLDSA() {
		ours = ours[1:] // alg is a required member
	}
	if x5t.SHA1 != "" {
		ours = append(ours, member{"x5t", x5t.SHA1}, member{"x5t#S256", x5t.SHA256})
	}
	merged := make([]member, 0, len(required)+len(ours))
	for len(ours) > 0 || len(required) > 0 {
		if len(required) == 0 || len(ours) > 0 && ours[0].name < required[0].name {
			merged, ours = append(merged, ours[0]), ours[1:]
		} else {
			merged, required = append(merged, required[0]), required[1:]
		}
	}
	return object(b, merged), nil
}
