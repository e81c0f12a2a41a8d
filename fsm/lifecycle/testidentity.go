package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

// MaxTestGrants limits TestIdentity.Tokens and TestIdentity.GrantedBy.
const MaxTestGrants = 256

// A TestIdentity is the name under which a consumer's probe logs in. The cluster issues its certificates
// and JWTs without a request by a person. From Format 9 on.
type TestIdentity struct {
	Name     string   `cbor:"1,keyasint"`           // a common name, an SSH login, or the subject of a JWT
	DNS      []string `cbor:"2,keyasint,omitempty"` // further names in X.509 certificates
	URIs     []string `cbor:"3,keyasint,omitempty"`
	Audience string   `cbor:"4,keyasint,omitempty"` // of JWTs
	Issuer   string   `cbor:"5,keyasint,omitempty"` // the iss claim of JWTs; "" = the key's default

	// PublicKey is the SubjectPublicKeyInfo of the probe's key. If it is empty, X.509 certificates are for
	// keys that nobody has, as SSH certificates always are.
	PublicKey []byte `cbor:"6,keyasint,omitempty"`

	// Index is the entry that last changed the names or the key. Older certificates have ended.
	Index uint64 `cbor:"7,keyasint"`

	// GrantedBy has each caller who set the identity or gave access to it. Their Credential is empty.
	GrantedBy []Registration `cbor:"8,keyasint,omitempty" json:",omitempty"`
	// Enrolment is the hash of an unused enrolment token that one of those callers created.
	Enrolment []byte `cbor:"9,keyasint,omitempty" json:",omitempty"`
	// Tokens has the IDs of the consumer's tokens that may obtain JWTs.
	Tokens []string `cbor:"10,keyasint,omitempty" json:",omitempty"`
	// Pending is the last enrolment under signed_changes=required, until a signed change accepts it.
	Pending *TestEnrolment `cbor:"11,keyasint,omitempty" json:",omitempty"`

	// ExcludedKeys has the CAs and JWT keys that were added to the consumer after the identity was set. The
	// identity gets no credentials of them. From Format 10 on.
	ExcludedKeys []KeyID `cbor:"12,keyasint,omitempty" json:",omitempty"`
	// EnrolmentKey is the public key that came with Enrolment, as in authorized_keys. An enrolment that it
	// signs is never pending. From Format 10 on.
	EnrolmentKey string `cbor:"13,keyasint,omitempty" json:",omitempty"`
}

// Grantors returns the principals in GrantedBy, each once.
func (t *TestIdentity) Grantors() []string {
	var names []string
	for _, g := range t.GrantedBy {
		if !slices.Contains(names, g.By) {
			names = append(names, g.By)
		}
	}
	return names
}

// TestsWith reports whether the consumer has a test identity that was set for the key.
func (c *Consumer) TestsWith(key KeyID) bool {
	return c.TestIdentity != nil && c.Lists(key) && !slices.Contains(c.TestIdentity.ExcludedKeys, key)
}

// A TestEnrolment is the token and the probe key of one enrolment.
type TestEnrolment struct {
	TokenID   string `cbor:"1,keyasint"`
	PublicKey []byte `cbor:"2,keyasint,omitempty"`
}

// EnrolmentDigest identifies an enrolment by the SHA-256 of its token and by its probe key, which may be
// empty. The enrolling client computes it, so a leader cannot substitute either.
func EnrolmentDigest(tokenHash, publicKey []byte) []byte {
	sum := sha256.Sum256(slices.Concat([]byte("chancery-enrolment/1\n"), tokenHash, publicKey))
	return sum[:]
}

// AllowsToken reports whether a caller with that token may obtain JWTs. An empty ID stands for a JWT rule
// of the consumer, which only an admin of all keys can add.
func (t *TestIdentity) AllowsToken(id string) bool { return id == "" || slices.Contains(t.Tokens, id) }

// KeyFingerprint returns the hex SHA-256 of PublicKey, or "" if there is none.
func (t *TestIdentity) KeyFingerprint() string {
	if len(t.PublicKey) == 0 {
		return ""
	}
	sum := sha256.Sum256(t.PublicKey)
	return hex.EncodeToString(sum[:])
}

// HasTestIdentities reports whether keys of the purpose issue certificates or JWTs to test identities.
func (p Purpose) HasTestIdentities() bool { return p == ForCertificate || p == ForSSH || p == ForToken }
