package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// PathTrustMap returns a List of TrustNode, in name order.
const PathTrustMap = "/v1/reports/trust"

// TrustNode is a key or an issuer, with what depends on it directly.
type TrustNode struct {
	Name        string            `json:"name"`
	Purpose     lifecycle.Purpose `json:"purpose"`
	Owner       string            `json:"owner"`
	State       lifecycle.State   `json:"state"`                 // of the active version, or else the newest
	Unavailable bool              `json:"unavailable,omitempty"` // no running node can sign with the active version
	Restricted  bool              `json:"restricted,omitempty"`  // the caller's roles do not cover it, so status may omit its problems
	RotateBy    Time              `json:"rotate_by,omitzero"`

	IssuerKind lifecycle.IssuerKind `json:"issuer_kind,omitempty"`
	Parent     string               `json:"parent,omitempty"` // the issuer that certifies it now
	Above      []string             `json:"above,omitempty"`  // every issuer that a deployed chain can lead to

	// ExpiresAt is the first expiry among the active version's certificates and their chains. An issuer without it has no valid one.
	ExpiresAt Time           `json:"expires_at,omitzero"`
	Deadline  *ChainDeadline `json:"deadline,omitempty"`

	// Certificates counts the valid certificates that it has signed. The count can be a minute old.
	Certificates uint64 `json:"certificates"`
	Uncounted    bool   `json:"uncounted,omitempty"` // Certificates is only a lower bound

	Signers   []string        `json:"signers"` // principals that may sign with it
	Verifiers []TrustVerifier `json:"verifiers"`
}

// TrustVerifier is the state of a consumer's least safe machine for one key.
type TrustVerifier struct {
	Consumer string     `json:"consumer"`
	State    TrustState `json:"state"`
	Detail   string     `json:"detail,omitempty"`
}

// TrustState summarizes a verifier's reports.
type TrustState string

// The values of TrustState, the least safe first.
const (
	TrustRevoked  TrustState = "trusts"   // it trusts something that is revoked
	TrustOutdated TrustState = "outdated" // it lacks the current keys or revocation lists
	TrustUnknown  TrustState = "unknown"
	TrustLoaded   TrustState = "loaded" // its files are current
	TrustTested   TrustState = "tested" // its running service also rejects what is revoked
)
