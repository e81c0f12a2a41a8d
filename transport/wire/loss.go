package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Loss is what is lost with the key pairs of one node, because the node leaves or its key
// store was replaced.
type Loss struct {
	Node      string       `json:"node"`
	Instances int          `json:"instances"`         // key pairs in its key store, of all versions that are not erased
	Deadline  Time         `json:"deadline"`          // when the first of its CRLs expires; null = no certificate depends on one
	Issuers   []LostIssuer `json:"issuers"`           // valid CA certificates of this node's instances
	Keys      []LostKey    `json:"keys"`              // keys that no other node can sign with
	Unknown   []string     `json:"unknown,omitempty"` // what could not be counted
}

// LostIssuer is an instance of an issuer that can sign no more certificates and CRLs.
type LostIssuer struct {
	Issuer       string `json:"issuer"`
	Version      uint64 `json:"version"`
	KID          string `json:"kid"`
	Subject      string `json:"subject"`
	Serial       string `json:"serial"`       // of its CA certificate, hex
	Certificates int    `json:"certificates"` // valid ones without a successor, which have to be issued again
	CRLNumber    uint64 `json:"crl_number,omitempty"`
	CRLUntil     Time   `json:"crl_until"`      // nextUpdate of its last CRL: verifiers that need a CRL then refuse its certificates
	OCSPUntil    Time   `json:"ocsp_until"`     // when the last responder certificate for it expires; null = no node has one
	Parent       string `json:"parent"`         // which will revoke the CA certificate; "" = an external CA, or nobody
	RevokedAt    Time   `json:"revoked_at"`     // when that happens at the earliest; null = it cannot happen
	Next         string `json:"next,omitempty"` // what to do about it
}

// LostKey is a key that no node can sign with any more.
type LostKey struct {
	Key     string `json:"key"`
	Version uint64 `json:"version"`
	Custody string `json:"custody"`
	Purpose string `json:"purpose"`
	Next    string `json:"next"`
}

// Reissue says until when a certificate has to be issued again, and how, because nobody can
// sign CRLs for it any more.
type Reissue struct {
	By      Time   `json:"by"`      // when the last CRL or the certificate expires
	Command string `json:"command"` // to run on the machine that has its private key
}

// Reprovision gives up the key pairs that a node's key store has lost, and makes new ones.
type Reprovision struct {
	Reason  lifecycle.Reason `json:"reason,omitempty"` // for the revocation of the old key pairs; "" = cessationOfOperation
	Comment string           `json:"comment,omitempty"`
	All     bool             `json:"all,omitempty"` // also those that the node has not reported lost
}

// Reprovisioned lists what became of a node's key pairs, or would become of them in a plan.
type Reprovisioned struct {
	RequestID      string             `json:"request_id"`
	Node           string             `json:"node"`
	Plan           bool               `json:"plan,omitempty"`
	Fenced         bool               `json:"fenced"`                     // no node signs with the old key pairs any more
	FencedWithinMS int64              `json:"fenced_within_ms,omitempty"` // plan only: the longest time for that
	Keys           []ReprovisionedKey `json:"keys"`
	Loss           *Loss              `json:"loss"`
	Next           []string           `json:"next"`
	Position       Position           `json:"position"`
}

// ReprovisionedKey is one key that had a key pair on the node.
type ReprovisionedKey struct {
	Key        string   `json:"key"`
	Gone       []uint64 `json:"gone"`                  // versions whose key pair on the node is given up
	NewVersion uint64   `json:"new_version,omitempty"` // the version with new key pairs on every node
	Why        string   `json:"why,omitempty"`         // why there is no new version

	// NeedsRotation is set if the new version requires a signed request to rotate the key.
	NeedsRotation bool `json:"needs_rotation,omitempty"`
}
