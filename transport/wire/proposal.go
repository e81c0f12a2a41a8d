package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// ApprovalNamespace is the SSHSIG namespace of approvals, and ApprovalPreamble the first line
// of every statement. A client signs a statement only in this namespace and with this first
// line.
const (
	ApprovalNamespace = "chancery"
	ApprovalPreamble  = "chancery-approval/1\n"
)

// ProposalsEnded selects all ended proposals: executed, rejected, withdrawn and expired ones.
const ProposalsEnded lifecycle.ProposalStatus = "ended"

// Proposal is a change that waits for approvals or did so.
type Proposal struct {
	ID           string                   `json:"id"`
	Status       lifecycle.ProposalStatus `json:"status"`
	Verb         lifecycle.ApprovalVerb   `json:"verb"`
	Subject      string                   `json:"subject"`
	Key          string                   `json:"key,omitempty"`
	Reason       string                   `json:"reason"`
	RequestedBy  string                   `json:"requested_by"`
	RequestID    string                   `json:"request_id"`
	OpenedAt     Time                     `json:"opened_at"`
	ExpiresAt    Time                     `json:"expires_at"`
	Needs        int                      `json:"needs"`
	Have         int                      `json:"have"`
	Approvers    []string                 `json:"approvers"` // who may approve it, according to the rule at the time when it was opened
	Approvals    []Consent                `json:"approvals"`
	Intent       []string                 `json:"intent"` // the approved text as "name: value" lines
	IntentDigest string                   `json:"intent_digest"`
	Effects      []string                 `json:"effects,omitempty"` // while it waits: what it would do, one sentence each
	EndedAt      Time                     `json:"ended_at"`
	EndedBy      Text                     `json:"ended_by"`
	Comment      string                   `json:"comment,omitempty"` // of the person who rejected or withdrew it
	Index        uint64                   `json:"index,omitempty"`   // log entry that carried it out
	Position     *Position                `json:"position,omitempty"`

	// Blocked is why the cluster currently refuses to apply the change. The proposal has not ended, and
	// can still be applied if the cause goes away.
	Blocked *Error `json:"blocked,omitempty"`

	// Compromised lists the credentials of the subject that the change removes and reports as compromised.
	Compromised []lifecycle.Source `json:"compromised,omitempty"`
	// Warnings says what each of them can still do, and how to stop that.
	Warnings []string `json:"warnings,omitempty"`

	// Part is set if the proposal was opened for a change set, and Set has that set's ID once it exists.
	Part bool   `json:"part,omitempty"`
	Set  string `json:"set,omitempty"`

	// WaitingParts counts the changes of a change set that the leader has yet to apply. LaterChanges counts
	// those that its requester must send again after them.
	WaitingParts int `json:"waiting_parts,omitempty"`
	LaterChanges int `json:"later_changes,omitempty"`
}

// CombineProposals opens a change set: one proposal whose approvals count for several changes.
type CombineProposals struct {
	Parts   []string      `json:"parts"` // the caller's proposals that were opened with QueryPart, in the order in which to apply them
	Later   []LaterChange `json:"later,omitempty"`
	Comment string        `json:"comment,omitempty"`
}

// LaterChange is a change that the cluster cannot validate before the parts of its set are applied. It is
// encoded like the plan in SigningInputs. If the caller requests it afterwards, it needs no further approval.
type LaterChange struct {
	Kind uint16 `json:"kind"`
	Plan []byte `json:"plan"`
}

// Consent is one person's signature over the statement of a proposal.
type Consent struct {
	By        string `json:"by"`
	Key       string `json:"key"` // fingerprint of the SSH key
	At        Time   `json:"at"`
	Index     uint64 `json:"index"`
	Signature string `json:"signature"` // armored SSHSIG
}

// Approve sends an armored SSHSIG over the statement. The signature says who approves, not
// the caller.
type Approve struct {
	Signature string `json:"signature"`
}

// EndProposal rejects or withdraws a proposal.
type EndProposal struct {
	Comment string `json:"comment,omitempty"`
}
