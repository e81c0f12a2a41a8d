package wire

import (
	"encoding/json"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// EnrolPrefix begins every enrolment token, so that secret scanners find leaked ones.
const EnrolPrefix = TokenPrefix + "enrol_"

// RegisterConsumer registers a verifier, or with PUT replaces its registration.
type RegisterConsumer struct {
	Name     string                  `json:"name,omitempty"` // POST only; PUT has it in the path
	Owner    string                  `json:"owner"`
	Contact  string                  `json:"contact,omitempty"`
	Class    lifecycle.ConsumerClass `json:"class,omitempty"`    // "" = required
	Expect   int                     `json:"expect,omitempty"`   // number of instances that must confirm; 0 = 1
	Keys     []string                `json:"keys"`               // in any order
	Lifetime lifecycle.Milliseconds  `json:"lifetime,omitempty"` // of a confirmation; 0 = a day
	Enrol    bool                    `json:"enrol,omitempty"`    // PUT only: make another enrolment token

	// Ephemeral excuses machines whose confirmation has expired, such as deleted pods.
	Ephemeral bool `json:"ephemeral,omitempty"`

	// NoToken registers the consumer without an enrolment token. It is for POST only.
	NoToken bool `json:"no_token,omitempty"`

	// TestIdentity is the name under which the consumer's probe logs in. A PUT without it removes it.
	TestIdentity *TestIdentity `json:"test_identity,omitempty"`
	// NewTestIdentity sets TestIdentity again, for all keys and with the caller as its only grantor. The
	// consumer's earlier tokens and probe key cannot use it. It is for PUT only; new names imply it.
	NewTestIdentity bool `json:"new_test_identity,omitempty"`
	// ClientsOnly records that the consumer verifies the certificates of clients, and never those of servers.
	ClientsOnly bool `json:"clients_only,omitempty"`
	// NoProbe records that no probe exists for this kind of verifier.
	NoProbe bool `json:"no_probe,omitempty"`

	// AcceptEnrolment lets an enrolment use the test identity under signed_changes=required. It is for PUT only.
	// The enrolling machine must compute it, with lifecycle.EnrolmentDigest.
	AcceptEnrolment []byte `json:"accept_enrolment,omitempty"`
}

// ConsumerRegistration is the operation and the enrolment token. A repeated request does not
// return the token again, because only its hash is stored.
type ConsumerRegistration struct {
	Operation
	EnrolmentToken     string `json:"enrolment_token,omitempty"` // "chy_enrol_..."
	EnrolmentExpiresAt Time   `json:"enrolment_expires_at,omitzero"`

	// EnrolmentKey is the public key that signs the enrollment of a consumer with a test identity. The SDK
	// generates it, and adds its private half to EnrolmentToken as a second line. Its EnrolConsumer takes
	// both lines, and sends only the first.
	EnrolmentKey string `json:"enrolment_key,omitempty"`
}

// EnrolmentKeyPrefix begins the line with an enrollment's private key.
const EnrolmentKeyPrefix = "chy_enrol_key_"

// RetireConsumer ends the registration of a consumer.
type RetireConsumer struct {
	Comment string `json:"comment,omitempty"`

	// Instance retires only this machine, and keeps the registration. It must not be empty.
	Instance *string `json:"instance,omitempty"`
}

// WaiveConsumer lets one version pass one gate without a consumer's confirmation.
type WaiveConsumer struct {
	Key     string                 `json:"key"`
	Version uint64                 `json:"version"`
	Gate    lifecycle.Gate         `json:"gate"`            // activate, withdraw
	Until   Time                   `json:"until,omitempty"` // or For
	For     lifecycle.Milliseconds `json:"for,omitempty"`   // both 0 = seven days
	Comment string                 `json:"comment"`
}

// Enrol exchanges an enrolment token for a bearer token. It needs no other credential.
type Enrol struct {
	EnrolmentToken string `json:"enrolment_token"`
	Label          string `json:"label,omitempty"` // of the bearer token

	// ProbeKey is the public key for the certificates of the test identity, as a base64 SubjectPublicKeyInfo.
	ProbeKey string `json:"probe_key,omitempty"`
}

// Enrolled is the bearer token.
type Enrolled struct {
	Consumer  string   `json:"consumer"` // also the name of its principal
	Keys      []string `json:"keys"`
	TokenID   string   `json:"token_id"`
	Token     string   `json:"token"`
	ExpiresAt Time     `json:"expires_at"`
	Position  Position `json:"position"`

	// Pending means that the token and the probe key cannot use the test identity until a signed change has
	// RegisterConsumer.AcceptEnrolment.
	Pending bool `json:"pending,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
}

// ConsumerView is a registered consumer and what it has confirmed.
type ConsumerView struct {
	Name               string                  `json:"name"`
	Owner              string                  `json:"owner"`
	Contact            string                  `json:"contact,omitempty"`
	Class              lifecycle.ConsumerClass `json:"class"`
	Expect             int                     `json:"expect"`
	Lifetime           lifecycle.Milliseconds  `json:"lifetime"`
	Keys               []ConsumerKey           `json:"keys"`
	Waivers            []Waiver                `json:"waivers"` // those that are valid
	Created            Origin                  `json:"created"`
	EnrolledAt         Time                    `json:"enrolled_at"`
	EnrolmentExpiresAt Time                    `json:"enrolment_expires_at"` // null: there is no unused enrolment token
	RetiredAt          Time                    `json:"retired_at"`
	RetiredBy          Text                    `json:"retired_by"`
	Revision           uint64                  `json:"revision"` // for IfMatch
	LastSeenAt         Time                    `json:"last_seen_at"`
	Position           *Position               `json:"position,omitempty"`
	AsOf               Time                    `json:"as_of,omitzero"`
	Ephemeral          bool                    `json:"ephemeral,omitempty"`

	// Trust is the least safe state of its keys, for all revocations of keys and certificates.
	Trust            TrustState `json:"trust,omitempty"`
	TrustDetail      string     `json:"trust_detail,omitempty"` // the cause, in one sentence
	TrustingMachines int        `json:"trusting_machines"`      // how many machines accept something that is revoked

	// StillTrusts has the revoked keys that its machines accept, and a few such certificates of each CA. It
	// omits those that the caller may not read, so it can be empty although Trust is TrustRevoked.
	StillTrusts []TrustedRevocation `json:"still_trusts,omitempty"`

	Warnings []string `json:"warnings,omitempty"` // show only: what Trust does not cover

	TestIdentity    *TestIdentity    `json:"test_identity,omitempty"`
	TestCredentials *TestCredentials `json:"test_credentials,omitempty"` // set with TestIdentity
	ClientsOnly     bool             `json:"clients_only,omitempty"`
	NoProbe         bool             `json:"no_probe,omitempty"`

	// HiddenKeys is the number of keys that Keys omits, because the caller may not read their consumers.
	HiddenKeys int `json:"hidden_keys,omitempty"`
}

// Waiver lets one version pass one gate without a consumer's confirmation.
type Waiver struct {
	Key     string         `json:"key"`
	Version uint64         `json:"version"`
	Gate    lifecycle.Gate `json:"gate"`
	Until   Time           `json:"until"`
	By      string         `json:"by"`
	At      Time           `json:"at"`
	Comment string         `json:"comment"`
}

// ConsumerKey says what a consumer has confirmed for one key.
type ConsumerKey struct {
	Key        string             `json:"key"`
	Digest     string             `json:"digest"`    // of the published trust set
	Confirmed  int                `json:"confirmed"` // number of instances that have exactly this trust set
	Expect     int                `json:"expect"`
	Lapsed     bool               `json:"lapsed"`              // it has confirmed before, and all its confirmations have expired
	LastSeenAt Time               `json:"last_seen_at"`        // time of the last confirmation for this key
	Instances  []ConsumerInstance `json:"instances,omitempty"` // show only

	// UnprovenAlgorithm is the algorithm of the key's next version, while that waits for this consumer.
	UnprovenAlgorithm lifecycle.Algorithm `json:"unproven_algorithm,omitempty"`

	// FailedProbes is the number of instances whose probe accepted a sample or a forgery. It also counts
	// an inconclusive probe that was stored without endpoints.
	FailedProbes int `json:"failed_probes,omitempty"`

	// Trust is the least safe state of its machines, including those that have not reported.
	Trust       TrustState `json:"trust,omitempty"`
	TrustDetail string     `json:"trust_detail,omitempty"` // the cause, in one sentence

	// State is confirmed, has the keys, behind, lapsed, never seen or retired. Nodes of 0.7.0 omit it.
	State string `json:"state,omitempty"`
}

// StateOf returns ConsumerKey.State for one of the consumer's keys. People read "confirmed" as "safe", so
// that requires the revocations as well as the current public keys.
func (c *ConsumerView) StateOf(k *ConsumerKey) string {
	hasKeys := k.Confirmed >= k.Expect && k.UnprovenAlgorithm == "" && k.FailedProbes == 0 && k.Trust != TrustRevoked
	switch {
	case c.RetiredAt != 0:
		return "retired"
	case hasKeys && (k.Trust == TrustLoaded || k.Trust == TrustTested):
		return "confirmed"
	case hasKeys:
		return "has the keys"
	case k.Lapsed:
		return "lapsed"
	case k.LastSeenAt != 0:
		return "behind"
	}
	return "never seen"
}

// ConsumerInstance is what one instance has confirmed.
type ConsumerInstance struct {
	Instance  string   `json:"instance"`
	Digest    string   `json:"digest"`
	KIDs      []string `json:"kids"`
	Proven    []string `json:"proven"` // kids with which it has verified test signatures
	Weak      bool     `json:"weak"`   // known only from its fetches, without a confirmation
	FirstAt   Time     `json:"first_at"`
	At        Time     `json:"at"`
	ExpiresAt Time     `json:"expires_at"`
	LapsedAt  Time     `json:"lapsed_at"`
	RetiredAt Time     `json:"retired_at,omitzero"`

	Files lifecycle.VerifierFiles `json:"files,omitempty"` // "crl", "none", or omitted for public keys
	Probe string                  `json:"probe,omitempty"` // the result of its last probe

	// Trust is its least safe state for all revocations.
	Trust       TrustState `json:"trust,omitempty"`
	TrustDetail string     `json:"trust_detail,omitempty"` // the cause, in one sentence

	Endpoints []ProbedEndpoint `json:"endpoints,omitempty"` // empty without a probe
}

// ConsumerList is a page of consumers. It also lists unregistered clients that fetch keys.
type ConsumerList struct {
	Items    []ConsumerView   `json:"items"`
	Next     Text             `json:"next"`
	Shadow   []ShadowConsumer `json:"shadow"`
	Position *Position        `json:"position,omitempty"`
	AsOf     Time             `json:"as_of,omitzero"`
	Warnings []string         `json:"warnings,omitempty"` // which verifiers are not counted

	// NothingRevoked is set if the list is empty, and no key that the caller may read has a revoked version
	// or an unexpired revoked certificate. No unregistered verifier can then accept one.
	NothingRevoked bool `json:"nothing_revoked,omitempty"`
}

// TrustedRevocation is a revoked key or certificate that a consumer's machine still accepts.
type TrustedRevocation struct {
	Key    string `json:"key"`              // the revoked key, or the CA of the certificate
	Serial string `json:"serial,omitempty"` // omitted for a key
	Name   string `json:"name,omitempty"`   // of the certificate, if the cluster has its record
}

// ShadowConsumer is an unregistered client that fetches a key's trust set.
type ShadowConsumer struct {
	Key     string `json:"key"`     // "" = the well-known set of all token keys
	Address string `json:"address"` // a prefix: /24 of IPv4, /56 of IPv6
	Agent   string `json:"agent,omitempty"`
	Fetches uint64 `json:"fetches"`
	FirstAt Time   `json:"first_at"`
	LastAt  Time   `json:"last_at"`
	Node    string `json:"node"` // the node that served it last
}

// CanaryChallenge is a test with which a consumer proves that it has loaded the public keys:
// 16 signatures for each kid, half of them broken. It can be answered once, with
// ConfirmTrustSet, by the consumer and instance that asked for it, and until ExpiresAt.
type CanaryChallenge struct {
	Challenge string           `json:"challenge"` // "" = everything is proven: confirm without a challenge
	Consumer  string           `json:"consumer"`
	Instance  string           `json:"instance"`
	Key       string           `json:"key"`
	Digest    string           `json:"digest"` // of the published trust set
	Format    string           `json:"format"` // of the signatures: der or raw
	ExpiresAt Time             `json:"expires_at"`
	KIDs      []CanaryKID      `json:"kids"`
	Proven    []string         `json:"proven"`  // kids that this instance has proven before
	Missing   []CanaryNotReady `json:"missing"` // kids without test signatures so far: ask again later
	Position  Position         `json:"position"`

	// Algorithm is set while a rotation to another algorithm waits for this instance's proof.
	Algorithm *AlgorithmTest `json:"algorithm,omitempty"`
}

// AlgorithmTest has signatures by a test key with a key's next algorithm. Never trust that key for
// anything but this test.
type AlgorithmTest struct {
	Version uint64              `json:"version"` // that will have the algorithm
	Alg     lifecycle.Algorithm `json:"alg"`
	KID     string              `json:"kid"`  // of the test key
	PEM     string              `json:"pem"`  // the test key
	JWKS    json.RawMessage     `json:"jwks"` // the trust set with the test key
	Items   []AlgorithmTestItem `json:"items"`
}

// AlgorithmTestItem is a signature that may be invalid, both detached and as a JWT. Verify either.
type AlgorithmTestItem struct {
	CanaryItem
	Token string `json:"token"` // it has no iss, aud or exp
}

// CanaryKID has the test signatures of one public key.
type CanaryKID struct {
	KID     string              `json:"kid"`
	Version uint64              `json:"version"`
	Alg     lifecycle.Algorithm `json:"alg"`
	Node    string              `json:"node"`
	Items   []CanaryItem        `json:"items"`
}

// CanaryItem is a message and a signature over it, which may be broken.
type CanaryItem struct {
	Item      int    `json:"item"`
	Message   []byte `json:"message"`
	Signature []byte `json:"signature"`
}

// CanaryNotReady is a kid whose node has not sent test signatures.
type CanaryNotReady struct {
	KID  string `json:"kid"`
	Node string `json:"node"`
	Why  string `json:"why"`
}

// ConfirmTrustSet reports which public keys an instance of a consumer has loaded, and which
// test signatures it could verify with them.
type ConfirmTrustSet struct {
	Key       string           `json:"key"`
	Instance  string           `json:"instance"`            // a name such as the host or pod
	Digest    string           `json:"digest"`              // "sha256:..." over the canonical JWK Set that was loaded
	KIDs      []string         `json:"kids,omitempty"`      // of that set, in any order; none = those of the published set
	Empty     bool             `json:"empty,omitempty"`     // the loaded set has no keys at all, in contrast to omitted kids
	Challenge string           `json:"challenge,omitempty"` // from CanaryChallenge
	Verified  map[string][]int `json:"verified,omitempty"`  // kid -> the items with valid signatures

	VerifiedAlgorithm []int `json:"verified_algorithm,omitempty"` // the valid items of the challenge's AlgorithmTest

	KRLVersion *uint64      `json:"krl_version,omitempty"` // of the loaded SSH revocation list
	Probe      *ProbeReport `json:"probe,omitempty"`

	// CRLs reports roots and CRLs instead of public keys, and NoFiles reports only Probe. With either,
	// Digest, KIDs, Empty, Challenge and KRLVersion must be omitted.
	CRLs    *LoadedCRLs `json:"crls,omitempty"`
	NoFiles bool        `json:"no_files,omitempty"`
}

// Confirmed is the result of a confirmation.
type Confirmed struct {
	Consumer  string   `json:"consumer"`
	Key       string   `json:"key"`
	Instance  string   `json:"instance"`
	Digest    string   `json:"digest"`
	Current   bool     `json:"current"` // the published trust set was confirmed
	Proven    []string `json:"proven"`
	Unproven  []string `json:"unproven"` // kids of the set that could be proven and are not yet
	ExpiresAt Time     `json:"expires_at"`
	Recorded  bool     `json:"recorded"`  // false: the log has the same confirmation with more than half of its lifetime left
	Confirmed int      `json:"confirmed"` // number of instances of the consumer that have this set
	Expect    int      `json:"expect"`
	Position  Position `json:"position"`

	// UnprovenAlgorithm is the algorithm of the key's next version, until this instance has proven it.
	UnprovenAlgorithm lifecycle.Algorithm `json:"unproven_algorithm,omitempty"`

	// RevokedRoots are the reported roots that must be removed from the trust store, as KEY/VERSION.
	RevokedRoots []string `json:"revoked_roots,omitempty"`
}

// EndReport declares that the service on one machine of an ephemeral consumer has stopped.
type EndReport struct {
	Key      string `json:"key"`
	Instance string `json:"instance"` // ignored if the caller's JWT specifies a pod
}

// ReportEnded identifies a machine that has no valid report any more.
type ReportEnded struct {
	Instance string   `json:"instance"`
	Position Position `json:"position"`
}
