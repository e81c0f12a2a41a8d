package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Levels that an operation can reach, depending on its verb. create and rotate: committed,
// prepared, published, active. destroy: committed, destroyed. A change that takes a right to
// sign away: committed, fenced, settled. replace: these, and published, active and confirmed
// for the new version. All others: committed.
const (
	Committed    = "committed"
	Prepared     = "prepared"  // all instances that the policy requires are ready
	Published    = "published" // the public keys are in the trust set
	Activated    = "active"
	Fenced       = "fenced"  // no correct node releases a signature with the right that was taken away
	Settled      = "settled" // and no client accepts one that was on its way at that time
	Destroyed    = "destroyed"
	AllConfirmed = "confirmed" // every required consumer has removed the old versions and loaded the new one
)

// Tested is reached when the running services of all required consumers have rejected a sample of a
// revocation. Only PathOperation can wait for it.
const Tested = "tested"

// Approved is reached when a change has its approvals and was carried out. A change that
// needs none reaches it when it is committed.
const Approved = "approved"

// PendingApproval is the status of an operation that waits for approvals.
const PendingApproval = "pending_approval"

// Operation is an accepted request and the level that it has reached. Every change returns
// it, and so does GET /v1/operations/{request_id}.
type Operation struct {
	RequestID        string               `json:"request_id"`
	Verb             string               `json:"verb"` // "create", "rotate", "revoke", "principal add", ...
	Actor            string               `json:"actor,omitempty"`
	Subject          string               `json:"subject,omitempty"` // the object, if it is not a key
	Key              string               `json:"key,omitempty"`
	Versions         []uint64             `json:"versions,omitzero"`
	NewVersion       uint64               `json:"new_version,omitempty"` // replace: the version that replaces them
	Reason           lifecycle.Reason     `json:"reason,omitempty"`
	CompromisedSince Time                 `json:"compromised_since,omitzero"`
	Comment          string               `json:"comment,omitempty"`
	Plan             bool                 `json:"plan,omitempty"` // nothing was changed; this is what would happen
	Reached          string               `json:"reached"`        // one of the levels; "" in a plan and before the first level
	Complete         bool                 `json:"complete"`       // the last level of its verb is reached
	Committed        *Reached             `json:"committed,omitempty"`
	Prepared         *Reached             `json:"prepared,omitempty"`
	Active           *Reached             `json:"active,omitempty"`
	Fenced           *Reached             `json:"fenced,omitempty"`
	Settled          *Reached             `json:"settled,omitempty"`
	Destroyed        *Reached             `json:"destroyed,omitempty"`
	Published        *PublishedAt         `json:"published,omitempty"`
	Confirmed        *Reached             `json:"confirmed,omitempty"`
	Nodes            []NodeOutcome        `json:"nodes,omitzero"`
	StillTrusting    []Dependent          `json:"consumers_still_trusting,omitzero"`
	BlastRadius      *BlastRadius         `json:"blast_radius,omitempty"`       // plan only
	Loss             *Loss                `json:"loss,omitempty"`               // node remove: what is lost with the node's key pairs
	Revoked          []RevokedCertificate `json:"revoked,omitempty"`            // cert revoke: the first hundred certificates
	AlsoRevoked      []string             `json:"also_revoked,omitempty"`       // cert revoke: the serial numbers that it covers besides the selected ones, up to MaxAlsoRevoked
	AlsoRevokedCount int                  `json:"also_revoked_count,omitempty"` // cert revoke: the number of those
	WaitsFor         []Blocker            `json:"waits_for,omitempty"`
	Effects          []string             `json:"effects,omitempty"`  // plan only: one sentence each
	Warnings         []string             `json:"warnings,omitempty"` // consequences that the caller may not have intended, one sentence each
	Next             []string             `json:"next,omitzero"`      // useful next commands
	Status           string               `json:"status,omitempty"`   // PendingApproval
	Blocked          *Error               `json:"blocked,omitempty"`  // see Proposal.Blocked
	Proposal         string               `json:"proposal,omitempty"` // the proposal that the change waits for, or that carried it out
	Needs            int                  `json:"needs,omitempty"`
	Have             *int                 `json:"have,omitempty"` // number of valid approvals; nil if none are needed
	ExpiresAt        Time                 `json:"expires_at,omitzero"`
	Error            *Error               `json:"error,omitempty"` // why it was refused; a repeated request gets the same
	Position         Position             `json:"position"`

	LiveCertificates *LiveCertificates `json:"live_certificates,omitempty"` // principal revoke
	Derived          *Derived          `json:"derived,omitempty"`           // an operation that revokes or removes credentials
	Import           *ImportCounts     `json:"import,omitempty"`            // one batch of cert import
	Custody          *NewCustody       `json:"custody,omitempty"`           // in the response that creates a key or issuer
	NeedsApproval    bool              `json:"needs_approval,omitempty"`    // plan only: the change would open a proposal
	Verifiers        VerifierCounts    `json:"verifiers,omitzero"`          // a revocation: the machines of its consumers
	Tested           *Reached          `json:"tested,omitempty"`            // only if the caller waits for it

	// AwaitsCertificate is set while the active version of an external issuer cannot issue, because its
	// parent has not signed its CA certificate yet.
	AwaitsCertificate bool `json:"awaits_certificate,omitempty"`

	RevokedKeyPairs []RevokedKeyPair `json:"revoked_key_pairs,omitempty"` // cert revoke, or an imported CRL
	BlockedLogins   []string         `json:"blocked_logins,omitempty"`    // likewise: the principals whose client certificate no longer logs in

	AlsoReleased      []string `json:"also_released,omitempty"`       // cert release: as AlsoRevoked
	AlsoReleasedCount int      `json:"also_released_count,omitempty"` // cert release: the number of those
}

// LiveCertificates counts a principal's certificates that are neither expired nor revoked.
type LiveCertificates struct {
	X509       int  `json:"x509"`
	SSH        int  `json:"ssh"`
	Incomplete bool `json:"incomplete,omitempty"` // the counts are lower bounds
}

// Reached is one level of an operation. At is null until it is reached.
type Reached struct {
	At       Time   `json:"at"`
	By       Time   `json:"by,omitzero"` // if not reached yet: when it will be at the latest
	Index    uint64 `json:"index,omitempty"`
	MS       int64  `json:"ms,omitempty"`        // since the request arrived
	WithinMS int64  `json:"within_ms,omitempty"` // plan only: the longest time

	LeaderlessMS int64 `json:"leaderless_ms,omitempty"` // plan only: the longest time if the leader has just failed
}

// PublishedAt says when verifiers will have learned of the change.
type PublishedAt struct {
	At             Time            `json:"at"`
	CachesExpireBy map[string]Time `json:"caches_expire_by,omitempty"` // jwks, ocsp, crl
	WithinMS       int64           `json:"within_ms,omitempty"`

	Pending bool `json:"pending,omitempty"` // a CRL of the responding node lacks the change, and At is null
	Blocked bool `json:"blocked,omitempty"` // no running node can sign that CRL; see the warnings

	// External is set with Pending and Blocked if the rest must happen outside this cluster: a ceremony or an
	// external CA signs the remaining CRLs, or verifiers remove a revoked root.
	External bool `json:"external,omitempty"`
}

// How the right ended on a node, or that the node may still have it.
const (
	Acked        = "acked"         // it confirmed that it has stopped
	LeaseExpired = "lease_expired" // it did not answer, and every lease that it may have had has ended
	Removed      = "removed"       // it was quarantined, fenced and removed before
	Pending      = "pending"       // none of these yet; By is when its lease ends at the latest
)

// NodeOutcome says how the right ended on one node.
type NodeOutcome struct {
	Node     string `json:"node"`
	Outcome  string `json:"outcome"`
	At       Time   `json:"at"`                  // when the leader learned of it; null while pending
	By       Time   `json:"by,omitzero"`         // while pending: the latest time
	MS       int64  `json:"ms"`                  // from the request to At
	WithinMS int64  `json:"within_ms,omitempty"` // plan only: the expected time

	Instance *NodeInstance `json:"instance,omitempty"` // replace: the node's key pair of the new version
}

// NodeInstance says how far a node is with its key pair of a new version.
type NodeInstance struct {
	Condition lifecycle.Condition `json:"condition"`
	KID       Text                `json:"kid"` // null while pending
	At        Time                `json:"at"`  // when it joined the trust set; null = not yet
	MS        int64               `json:"ms"`  // from the request to At
	MaySign   bool                `json:"may_sign"`
	Why       string              `json:"why,omitempty"` // the reason that its node gave, if it is pending or lost
}

// FencedNode says how the right ended on one node, in the data of the event key.fenced.
type FencedNode struct {
	Node    string `json:"node"`
	Outcome string `json:"outcome"`
	At      Time   `json:"at"`
}

// Standing returns the number of valid approvals.
func (o *Operation) Standing() int {
	if o.Have == nil {
		return 0
	}
	return *o.Have
}

// Missing returns the nodes that may still have the right.
func (o *Operation) Missing() (out []NodeOutcome) {
	for _, n := range o.Nodes {
		if n.Outcome == Pending {
			out = append(out, n)
		}
	}
	return out
}

// Dependent is a registered verifier, for those who change the key.
type Dependent struct {
	Name       string `json:"name"`
	Class      string `json:"class"`
	Owner      string `json:"owner"`
	Contact    string `json:"contact,omitempty"`
	LastSeenAt Time   `json:"last_seen_at"` // of its last confirmation for the key; null = it has never confirmed
	Expect     int    `json:"expect,omitempty"`
	Have       int    `json:"have"` // if it still trusts a compromised key: instances that have confirmed its removal
}

// BlastRadius lists who and what a revocation would affect.
type BlastRadius struct {
	Consumers       []Dependent `json:"consumers"`
	Certificates    int         `json:"certificates"`
	SignaturesSince uint64      `json:"signatures_since"`
	Complete        bool        `json:"complete"`          // false: a part is unknown
	Unknown         []string    `json:"unknown,omitempty"` // the unknown parts, one sentence each

	CertificatesBelow uint64 `json:"certificates_below,omitempty"` // issued by the CAs below the key, and not counted in certificates

	Warnings []string `json:"warnings,omitempty"` // why a count may be too high
}

// Has reports whether the operation has reached a level, which need not be the last one that it
// has reached.
func (o *Operation) Has(level string) bool {
	if o.Reached == level && level != "" {
		return true
	}
	at := func(r *Reached) bool { return r != nil && r.At != 0 }
	switch level {
	case Committed, Approved:
		return at(o.Committed)
	case Prepared:
		return at(o.Prepared)
	case Published:
		return o.Published != nil && o.Published.At != 0
	case Activated:
		return at(o.Active)
	case Fenced:
		return at(o.Fenced)
	case Settled:
		return at(o.Settled)
	case Destroyed:
		return at(o.Destroyed)
	case AllConfirmed:
		return at(o.Confirmed)
	case Tested:
		return at(o.Tested)
	}
	return false
}
