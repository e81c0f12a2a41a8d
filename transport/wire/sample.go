package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// PathSamples takes QueryKey, and optionally QuerySubjectKeys and QueryInstance.
const PathSamples = "/v1/consumers/{name}/samples"

// QuerySubjectKeys restricts samples and controls to the certificates of some public keys. Its value
// is at most MaxSubjectKeys SHA-256 hashes of a SubjectPublicKeyInfo, in hex, separated by commas.
const QuerySubjectKeys = "subject_keys"

// MaxSubjectKeys limits QuerySubjectKeys.
const MaxSubjectKeys = 64

// Samples is what a probe offers to a running verifier. None of it is a credential.
type Samples struct {
	Key     string            `json:"key"`
	Purpose lifecycle.Purpose `json:"purpose"`
	Digest  string            `json:"digest"` // changes only when another probe could show something new

	Samples  []Sample `json:"samples"`  // a verifier must reject these; the latest revocation first
	Controls []Sample `json:"controls"` // a verifier should accept these

	// OtherControls has valid X.509 certificates with further names, for a service that admits none in Controls.
	OtherControls []Sample `json:"other_controls,omitempty"`
	// HasOtherClients means that the CA may have clients whose names are in neither list. A service that
	// refuses every control may then be working correctly.
	HasOtherClients bool `json:"has_other_clients,omitempty"`

	// Extended is for the agents of 0.7.0, which send ProbeReport.Details only if it is set.
	Extended bool `json:"extended,omitempty"`
	// Withdrawn has samples of keys that a rotation has unpublished. They are not revoked.
	Withdrawn []Sample `json:"withdrawn,omitempty"`

	// ByEndpoint is for the agents of 0.7.0, which send ProbeReport.Endpoints only if it is set.
	ByEndpoint bool `json:"by_endpoint,omitempty"`
	// TakesResumption means that all nodes accept EndpointReport.Resumption.
	TakesResumption bool `json:"takes_resumption,omitempty"`
	// TestIdentity is the name under which the consumer's probe logs in, if it has one.
	TestIdentity string `json:"test_identity,omitempty"`
	// Paused is why no probe may run now, such as that the key has no active version.
	Paused string `json:"paused,omitempty"`
}

// Sample is a certificate, or a signature over a fixed message: an expired JWT for a key that signs
// tokens, and otherwise a short text.
type Sample struct {
	SampleID

	Alg         lifecycle.Algorithm `json:"alg,omitempty"`
	VerifierKID string              `json:"verifier_kid,omitempty"` // in the JWT; differs from KID if it was imported
	PublicKey   []byte              `json:"public_key,omitempty"`   // DER SubjectPublicKeyInfo
	Signature   []byte              `json:"signature,omitempty"`    // DER for ECDSA

	Certificate []byte   `json:"certificate,omitempty"` // DER, or the SSH wire format
	Chain       [][]byte `json:"chain,omitempty"`       // of an X.509 certificate, starting with its issuer

	// Test marks a certificate of the consumer's test identity. The cluster revokes some of them to test it.
	Test bool `json:"test,omitempty"`
}
