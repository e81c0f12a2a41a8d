package wire

import "encoding/json"

// Signed statements of the public listener are compact JWS (RFC 7515) with ES256 and x5c.
// Their certificate is for a node's status key, chancery://<cluster>/status/<node id>, and is
// signed by a CA instance of the cluster. So the CA bundle is enough to verify them.
const (
	TypStatus      = "chancery-status+jwt"
	TypTrustSet    = "chancery-trust-set+jwt"
	TypEvent       = "chancery-event+jwt"
	TypCertificate = "chancery-certificate+jwt"
)

// Lengths of a nonce: enough that it cannot be guessed, and short enough for a log line. Its
// characters are those of base64url.
const (
	MinNonce = 8
	MaxNonce = 64
)

// CheckNonce returns an error if s cannot be a nonce.
func CheckNonce(s string) error {
	if len(s) < MinNonce || len(s) > MaxNonce {
		return Errorf(Invalid, "a nonce has %d to %d characters, not %d", MinNonce, MaxNonce, len(s))
	}
	for _, c := range []byte(s) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_') {
			return Errorf(Invalid, "a nonce has letters, digits, - and _ only")
		}
	}
	return nil
}

// Subjects of statements, which depend on the requested path.
func KeySubject(name string) string           { return "keys/" + name }
func KIDSubject(kid string) string            { return "kid/" + kid }
func CertificateSubject(serial string) string { return "certificates/" + serial }
func TrustSetSubject(name string) string      { return "trust-set/" + name }

// Statement has the fields that all statements share: who makes it, about what, from which
// state, and until when it may be trusted.
type Statement struct {
	Cluster   string   `json:"cluster"` // id
	Subject   string   `json:"subject"`
	Node      string   `json:"node"`    // name
	NodeID    string   `json:"node_id"` // as in the certificate
	Position  Position `json:"position"`
	AsOf      Time     `json:"as_of"` // null: the node has had no fresh state since its start
	Freshness string   `json:"freshness"`
	ExpiresAt Time     `json:"expires_at"`
	Nonce     string   `json:"nonce,omitempty"` // as sent by the caller
}

// StatusClaims is the payload of a status answer.
type StatusClaims struct {
	Statement
	Status           string          `json:"status"` // of the kid, or of the signing version
	Reason           Text            `json:"reason"` // of the revocation; null without one
	CompromisedSince Time            `json:"compromised_since,omitzero"`
	ActiveVersion    uint64          `json:"active_version"`
	TrustSetDigest   Text            `json:"trust_set_digest"`
	Versions         []VersionClaims `json:"versions"`
}

// CertificateClaims is the payload of a status answer about a certificate. The signed payload expresses
// Unverifiable as Good with a passed Deadline, because verifiers treat any other word as a forgery.
type CertificateClaims struct {
	Statement
	CertificateStatus
}

// VersionClaims is one version of the subject.
type VersionClaims struct {
	Version uint64   `json:"version"`
	Status  string   `json:"status"`
	KIDs    []string `json:"kids"`

	RevokedKIDs []string `json:"revoked_kids,omitempty"` // as in VersionStatus
}

// TrustSetClaims is the payload of a signed trust set.
type TrustSetClaims struct {
	Statement
	Digest        string          `json:"digest"` // "sha256:<hex>" over jwks exactly as it is here
	MaxAgeSeconds int64           `json:"max_age_seconds"`
	JWKS          json.RawMessage `json:"jwks"`
	// NextAlgorithmOf is a version with another algorithm, whose publication may wait for the proofs of
	// consumers. They find the test in a CanaryChallenge.
	NextAlgorithmOf uint64 `json:"next_algorithm_of,omitempty"`
}
