package wire

import (
	"encoding/json"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Origin says who created something, when, and with which request.
type Origin struct {
	At        Time       `json:"at"`
	By        string     `json:"by"`
	RequestID string     `json:"request_id"`
	Index     uint64     `json:"index"`
	Approvals []Approval `json:"approvals"`
}

// Approval is one person's signature under a proposal.
type Approval struct {
	By string `json:"by"`
	At Time   `json:"at"`
}

// Revocation says why a version or instance must not be trusted, and since when.
type Revocation struct {
	Reason           lifecycle.Reason `json:"reason"`
	At               Time             `json:"at"`
	By               string           `json:"by"`
	CompromisedSince Time             `json:"compromised_since,omitzero"`
	Comment          string           `json:"comment,omitempty"`
	Index            uint64           `json:"index"`
	FencedAt         Time             `json:"fenced_at,omitzero"`  // since then no correct node signs with it
	SettledAt        Time             `json:"settled_at,omitzero"` // since then no Chancery client accepts such a signature
}

// Key is the answer of `key show`.
type Key struct {
	Name           string              `json:"name"`
	Purpose        lifecycle.Purpose   `json:"purpose"`
	Alg            lifecycle.Algorithm `json:"alg"`
	Bits           int                 `json:"bits,omitempty"`
	Custody        lifecycle.Custody   `json:"custody"`
	Node           string              `json:"node,omitempty"`   // for singleton custody
	Issuer         string              `json:"issuer,omitempty"` // gives each key pair a certificate
	Owner          string              `json:"owner"`
	BusinessReason string              `json:"business_reason"`
	ConfirmBy      Time                `json:"business_reason_confirm_by"`
	Labels         map[string]string   `json:"labels"`
	ActiveVersion  uint64              `json:"active_version"` // 0 = none
	Created        Origin              `json:"created"`
	PolicyVersion  uint64              `json:"policy_version"`
	Policy         *lifecycle.Policy   `json:"policy,omitempty"`
	TrustSet       TrustSet            `json:"trust_set"`
	Versions       []Version           `json:"versions"`
	Rotation       *Rotation           `json:"rotation"`
	Consumers      Consumers           `json:"consumers"`
	Reported       []ReportedKeyPair   `json:"reported_key_pairs,omitempty"`
	Position       Position            `json:"position"`
	AsOf           Time                `json:"as_of"`
	Freshness      string              `json:"freshness"`
}

// ReportedKeyPair is a key pair that is not revoked, although its own CA, code or timestamp
// certificate was revoked as compromised.
type ReportedKeyPair struct {
	Version uint64 `json:"version"`
	KID     string `json:"kid"`  // as in a status
	Hint    string `json:"hint"` // the command that revokes it
}

// TrustSet is the set of public keys that verifiers must accept for a key.
type TrustSet struct {
	Digest        string `json:"digest"` // "sha256:" and hex, over the canonical JWK Set
	URL           string `json:"url"`
	MaxAgeSeconds int64  `json:"max_age_seconds"`
}

// Version is one version of a key.
type Version struct {
	Version       uint64              `json:"version"`
	Alg           lifecycle.Algorithm `json:"alg,omitempty"` // set if it or Bits differs from the key's
	Bits          int                 `json:"bits,omitempty"`
	State         lifecycle.State     `json:"state"`
	Since         Time                `json:"since"`
	InTrustSet    bool                `json:"in_trust_set"`
	Revocation    *Revocation         `json:"revocation"`
	Created       *Origin             `json:"created,omitempty"`
	PublishedAt   Time                `json:"published_at,omitzero"`
	ActivatedAt   Time                `json:"activated_at,omitzero"`
	DeactivatedAt Time                `json:"deactivated_at,omitzero"`
	WithdrawnAt   Time                `json:"withdrawn_at,omitzero"` // when it left the trust set
	DestroyAt     Time                `json:"destroy_at,omitzero"`
	SuspendedFrom Text                `json:"suspended_from,omitzero"`
	Emergency     bool                `json:"emergency,omitempty"` // made by an emergency replacement, without lead and confirmations
	Instances     []Instance          `json:"instances"`

	Provenance lifecycle.Provenance `json:"provenance,omitempty"`
	Shared     *SharedVersion       `json:"shared,omitempty"`

	// EraseAt is when erase_superseded erases the private keys at the earliest, or began to.
	EraseAt Time `json:"erase_at,omitzero"`
}

// Instance is a version's key pair in one node's key store.
type Instance struct {
	KID         Text                `json:"kid"` // null while pending
	Node        string              `json:"node"`
	NodeID      string              `json:"node_id,omitempty"`
	Condition   lifecycle.Condition `json:"condition"`
	CKAID       string              `json:"cka_id"`      // hex
	SPKISHA256  Text                `json:"spki_sha256"` // hex
	Driver      Text                `json:"driver"`
	Attributes  []string            `json:"attributes,omitempty"` // as the device reports them
	PublishedAt Time                `json:"published_at"`
	MaySign     bool                `json:"may_sign"`
	Signatures  uint64              `json:"signatures"`   // released since this node's journal began, as far as the answering node knows
	LastUsedAt  Time                `json:"last_used_at"` // null if it has signed only canaries, which signatures includes
	Revocation  *Revocation         `json:"revocation,omitempty"`
	Detail      string              `json:"detail,omitempty"`
	PEM         string              `json:"pem,omitempty"` // key show and versions; not in lists
	Certificate *InstanceCert       `json:"certificate,omitempty"`
}

// InstanceCert is the certificate that an issuer gave a key pair for code or timestamps.
type InstanceCert struct {
	Serial     string          `json:"serial"`
	NotAfter   Time            `json:"not_after"`
	Revocation *CertRevocation `json:"revocation,omitempty"`
	ChainPEM   string          `json:"chain_pem,omitempty"` // its own first, then the CA certificates below the root
}

// Consumers counts the registered verifiers of a key.
type Consumers struct {
	Required  int      `json:"required"`
	Confirmed int      `json:"confirmed"`
	Lapsed    []string `json:"lapsed"`
}

// KeySummary is a key in a list.
type KeySummary struct {
	Name           string              `json:"name"`
	Purpose        lifecycle.Purpose   `json:"purpose"`
	Alg            lifecycle.Algorithm `json:"alg"`
	Custody        lifecycle.Custody   `json:"custody"`
	Owner          string              `json:"owner"`
	BusinessReason string              `json:"business_reason"`
	Labels         map[string]string   `json:"labels"`
	ActiveVersion  uint64              `json:"active_version"`
	NewestVersion  uint64              `json:"newest_version"`
	State          lifecycle.State     `json:"state"` // of the active or suspended signing version, or else of the newest one
	InstancesOK    int                 `json:"instances_ready"`
	Instances      int                 `json:"instances"`
	CreatedAt      Time                `json:"created_at"`
	ActivatedAt    Time                `json:"activated_at"`
	Overdue        bool                `json:"overdue"`

	Provenance  lifecycle.Provenance `json:"provenance,omitempty"`  // of the same version as state
	Unavailable bool                 `json:"unavailable,omitempty"` // no running node can sign with the active version
}

// CreateKey asks for a key with its first version. Wait levels: prepared,
// published, active (the default), committed.
type CreateKey struct {
	Name           string              `json:"name"`
	Purpose        lifecycle.Purpose   `json:"purpose"`
	Alg            lifecycle.Algorithm `json:"alg"`
	Bits           int                 `json:"bits,omitempty"`
	Custody        lifecycle.Custody   `json:"custody,omitempty"` // "" = shared if verifiers pin such a key, and otherwise distributed
	Node           string              `json:"node,omitempty"`    // name or id prefix, singleton only
	Owner          string              `json:"owner"`
	BusinessReason string              `json:"business_reason"`
	Labels         map[string]string   `json:"labels,omitempty"`
	Policy         json.RawMessage     `json:"policy,omitempty"` // fields that differ from the default: see MergePolicy
	Issuer         string              `json:"issuer,omitempty"` // gives each key pair a certificate

	Sharing *Sharing `json:"sharing,omitempty"` // implies shared custody
}

// VersionVerb is the body of activate, suspend, resume and deactivate. Version 0 selects the
// only possible version. With early, activate skips the publication lead; it then needs a
// comment.
type VersionVerb struct {
	Version uint64 `json:"version,omitempty"`
	Early   bool   `json:"early,omitempty"`
	Comment string `json:"comment,omitempty"`
}

// Rotate asks for a new version. Wait levels: prepared (default), published, active.
type Rotate struct {
	Comment string `json:"comment,omitempty"`

	// Pairs names key pairs that are in the key stores already, by node. After a recovery they
	// are those of a version that the log has lost, and keep their kids. Other nodes make one.
	Pairs map[string]string `json:"pairs,omitempty"`

	// Sharing changes the key to shared custody, or changes its holders or escrow key, from this
	// version on.
	Sharing *Sharing `json:"sharing,omitempty"`

	// Alg and Bits change the algorithm of an artifact or token key, from this version on. The version
	// is published once every required consumer has proven that it verifies the algorithm.
	Alg  lifecycle.Algorithm `json:"alg,omitempty"`
	Bits int                 `json:"bits,omitempty"`
}

// Revoke revokes the whole key unless versions, kid or node select a part of it. kid is given
// alone, and node with or without versions. Wait levels: committed, fenced (the default where
// the cluster can tell), settled.
type Revoke struct {
	Versions         []uint64         `json:"versions,omitempty"`
	KID              string           `json:"kid,omitempty"`
	Node             string           `json:"node,omitempty"`
	Reason           lifecycle.Reason `json:"reason"`
	CompromisedSince Time             `json:"compromised_since,omitzero"`
	Comment          string           `json:"comment,omitempty"`
	Distrust         bool             `json:"distrust,omitempty"`

	// KeepShared lets a compromise of Node cover its copies of shared keys. They stop signing and are
	// recorded as exposed, but verifiers still trust the key. Otherwise such a request is rejected.
	KeepShared bool `json:"keep_shared,omitempty"`
}

// Replace revokes versions of a key and makes the next one in the same step. Without versions
// it revokes all of them, also those that are not active yet. Emergency must be true: the new
// version waits for no lead and no confirmations. Wait levels: committed, fenced (the
// default), settled, published, active, confirmed.
type Replace struct {
	Emergency        bool             `json:"emergency"`
	Versions         []uint64         `json:"versions,omitempty"`
	Reason           lifecycle.Reason `json:"reason"`
	CompromisedSince Time             `json:"compromised_since,omitzero"`
	Comment          string           `json:"comment,omitempty"`
	Distrust         bool             `json:"distrust,omitempty"` // remove the versions from the trust set even if the reason is no compromise
}

// Destroy orders the erasure of a version's private keys after the waiting period of the
// policy. With cancel, it withdraws the order.
type Destroy struct {
	Version uint64 `json:"version"`
	Cancel  bool   `json:"cancel,omitempty"`
	Comment string `json:"comment,omitempty"`
}

// Policy is the answer of `key policy get`. Its ETag is the policy version in quotes.
type Policy struct {
	Key            string            `json:"key"`
	Version        uint64            `json:"policy_version"`
	Policy         lifecycle.Policy  `json:"policy"`
	Owner          string            `json:"owner"`
	BusinessReason string            `json:"business_reason"`
	ConfirmBy      Time              `json:"business_reason_confirm_by"`
	Labels         map[string]string `json:"labels"`
	Position       Position          `json:"position"`
}

// SetPolicy replaces a policy. It needs If-Match. Empty owner, reason and labels keep their
// values.
type SetPolicy struct {
	Policy         lifecycle.Policy  `json:"policy"`
	Owner          string            `json:"owner,omitempty"`
	BusinessReason string            `json:"business_reason,omitempty"`
	ConfirmBy      Time              `json:"business_reason_confirm_by,omitzero"`
	Labels         map[string]string `json:"labels,omitempty"`
	Comment        string            `json:"comment,omitempty"` // the reason, for those who approve the change
}

// MergePolicy returns base with the fields that raw names. It refuses unknown fields.
func MergePolicy(base lifecycle.Policy, raw []byte) (lifecycle.Policy, error) {
	if len(raw) == 0 {
		return base, nil
	}
	p := base
	p.Inputs, p.Types, p.Audiences, p.AllowedCallers, p.Require = nil, nil, nil, nil, nil // json would otherwise write into the arrays of base
	p.Hashes = nil
	if err := decodeBytes(raw, &p, true); err != nil {
		return base, err
	}
	if p.Hashes == nil {
		p.Hashes = base.Hashes
	}
	if p.Inputs == nil {
		p.Inputs = base.Inputs
	}
	if p.Types == nil {
		p.Types = base.Types
	}
	if p.Audiences == nil {
		p.Audiences = base.Audiences
	}
	if p.AllowedCallers == nil {
		p.AllowedCallers = base.AllowedCallers
	}
	if p.Require == nil {
		p.Require = base.Require
	}
	return p, nil
}
