package wire

import (
	"encoding/json"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Signature formats.
const (
	FormatDER    = "der"    // ECDSA default: ASN.1 SEQUENCE of r and s
	FormatRaw    = "raw"    // r||s for ECDSA; the native form for RSA and Ed25519
	FormatBase64 = "base64" // CLI only: the default form in base64
	FormatJWS    = "jws"    // a compact JWS with a detached payload (RFC 7515 appendix F)
)

// What was signed.
const (
	InputMessage = lifecycle.InputMessage
	InputDigest  = lifecycle.InputDigest
	InputJWS     = lifecycle.InputJWS
)

// SignRequest asks for one signature over a message, or over a digest with its hash, or for
// many (items).
type SignRequest struct {
	Message []byte         `json:"message,omitempty"`
	Digest  []byte         `json:"digest,omitempty"`
	Hash    lifecycle.Hash `json:"hash,omitempty"` // of the digest; defaults to the hash of the key's algorithm
	Items   []SignItem     `json:"items,omitempty"`
	Format  string         `json:"format,omitempty"` // der, raw or jws; "" = the default of the algorithm
	KID     string         `json:"kid,omitempty"`    // refuse unless exactly this instance signs
}

// SignItem is one input of a batch.
type SignItem struct {
	Message []byte         `json:"message,omitempty"`
	Digest  []byte         `json:"digest,omitempty"`
	Hash    lifecycle.Hash `json:"hash,omitempty"`
}

// Signature is the answer for one input.
type Signature struct {
	Key         string              `json:"key"`
	Version     uint64              `json:"version"`
	KID         string              `json:"kid"`
	Node        string              `json:"node"`
	Alg         lifecycle.Algorithm `json:"alg"`
	Signature   []byte              `json:"signature,omitempty"`
	JWS         string              `json:"jws,omitempty"` // format jws: replaces signature
	Format      string              `json:"format"`
	Input       string              `json:"input"` // message, digest or jws
	Hash        Text                `json:"hash"`  // null for EdDSA
	Strict      bool                `json:"strict"`
	RecordIndex uint64              `json:"record_index,omitempty"` // strict keys only: the log entry that records it, as SHA-256 of input and signature
	Position    Position            `json:"position"`
	RequestID   string              `json:"request_id"`
}

// SignResult is one result of a batch: a signature or an error.
type SignResult struct {
	Signature []byte `json:"signature,omitempty"`
	JWS       string `json:"jws,omitempty"`
	KID       string `json:"kid,omitempty"`
	Error     *Error `json:"error,omitempty"`
}

// Signatures is the answer for a batch, in the order of its items.
type Signatures struct {
	Key         string              `json:"key"`
	Version     uint64              `json:"version"`
	Node        string              `json:"node"`
	Alg         lifecycle.Algorithm `json:"alg"`
	Format      string              `json:"format"`
	Results     []SignResult        `json:"results"`
	Strict      bool                `json:"strict"`
	RecordIndex uint64              `json:"record_index,omitempty"` // strict keys only: the log entry that records all of them
	Position    Position            `json:"position"`
	RequestID   string              `json:"request_id"`
}

// JWTRequest asks for a JWT. Chancery sets alg, kid, iat, exp and jti itself, and refuses
// claims that contradict the policy.
type JWTRequest struct {
	Claims json.RawMessage        `json:"claims"`
	TTL    lifecycle.Milliseconds `json:"ttl,omitempty"` // "5m"; an earlier exp in the claims wins; with neither, five minutes
	Type   string                 `json:"typ,omitempty"` // "" = the first one in the policy

	// Payload is an alternative to Claims for callers that assemble the token themselves: the claims
	// in unpadded base64url, which are checked like Claims and signed unchanged. They must contain iat,
	// exp and the policy's iss. If it is set, Claims and TTL must be empty.
	Payload string `json:"payload,omitempty"`
}

// JWT is a signed token.
type JWT struct {
	Token       string              `json:"token"` // compact JWS
	Key         string              `json:"key"`
	Version     uint64              `json:"version"`
	KID         string              `json:"kid"`
	Node        string              `json:"node"`
	Alg         lifecycle.Algorithm `json:"alg"`
	Type        string              `json:"typ"`
	ExpiresAt   Time                `json:"expires_at"`
	Strict      bool                `json:"strict"`
	RecordIndex uint64              `json:"record_index,omitempty"` // strict keys only: the log entry that records the signature
	Position    Position            `json:"position"`
	RequestID   string              `json:"request_id"`
}

// VerifyRequest asks whether a key of the trust set made a signature: a message or digest
// with its signature, or a compact JWS as token (and its message if detached).
type VerifyRequest struct {
	Message   []byte         `json:"message,omitempty"`
	Digest    []byte         `json:"digest,omitempty"`
	Hash      lifecycle.Hash `json:"hash,omitempty"`
	Signature []byte         `json:"signature,omitempty"`
	Format    string         `json:"format,omitempty"` // der or raw
	KID       string         `json:"kid,omitempty"`    // only this instance; a prefix of at least 8 characters
	Token     string         `json:"token,omitempty"`
}

// Verification is the answer. Valid is true if the signature verifies with a key of the trust
// set, its version may be trusted, and the log has recorded the signature if the key is
// strict.
type Verification struct {
	Valid      bool             `json:"valid"`
	Key        string           `json:"key"`
	Version    uint64           `json:"version,omitempty"`
	KID        Text             `json:"kid"`
	Node       Text             `json:"node"`
	State      Text             `json:"state"`      // of the version that signed
	Status     string           `json:"status"`     // good, revoked or unknown
	Why        Text             `json:"why"`        // set unless valid
	Suspicious bool             `json:"suspicious"` // the signature verifies although this cluster never released it: somebody else has the key
	Record     *SignatureRecord `json:"record,omitempty"`
	Canary     *SignedCanary    `json:"canary,omitempty"` // the signed text is a canary, which means nothing else
	Claims     json.RawMessage  `json:"claims,omitempty"`
	Position   Position         `json:"position"`
	AsOf       Time             `json:"as_of"`
	Freshness  string           `json:"freshness"`
}
