package lifecycle

import (
	"fmt"
	"strings"
)

// ProposalStatus is the status of a proposal.
type ProposalStatus string

const (
	ProposalOpen      ProposalStatus = "open"
	ProposalApproved  ProposalStatus = "approved" // enough approvals; it waits to be carried out
	ProposalExecuted  ProposalStatus = "executed"
	ProposalRejected  ProposalStatus = "rejected"
	ProposalWithdrawn ProposalStatus = "withdrawn"
	ProposalExpired   ProposalStatus = "expired"
)

// Ended reports whether the proposal cannot be carried out any more.
func (s ProposalStatus) Ended() bool { return s != ProposalOpen && s != ProposalApproved }

// DefaultProposalLife is how long people can approve a proposal by default.
const DefaultProposalLife = 72 * Hour

// Proposal is a change that waits for approvals. Its row is kept after it has ended, because
// its id must not be reused, and so that anybody can verify the approvals later.
type Proposal struct {
	Rev          uint64           `cbor:"1,keyasint"`
	ID           string           `cbor:"2,keyasint"` // "p-" and 48 random bits in hex
	Epoch        uint64           `cbor:"3,keyasint"` // of the cluster when it was opened
	Verb         ApprovalVerb     `cbor:"4,keyasint"`
	Subject      string           `cbor:"5,keyasint"` // "ci/3", a principal, a node id
	Key          KeyID            `cbor:"6,keyasint,omitempty"`
	Intent       []string         `cbor:"7,keyasint"`           // its effect as "name: value" lines, without planned ids and times
	IntentDigest string           `cbor:"8,keyasint"`           // hex SHA-256 of the lines
	Base         string           `cbor:"9,keyasint,omitempty"` // hex SHA-256 of the object that the change would replace, "" if there is none
	PlanKind     uint16           `cbor:"10,keyasint"`          // the command as planned when the proposal was opened
	PlanBody     []byte           `cbor:"11,keyasint"`
	Reason       string           `cbor:"12,keyasint"`
	RequestedBy  string           `cbor:"13,keyasint"`
	RequestID    string           `cbor:"14,keyasint,omitempty"`
	OpenedAt     Instant          `cbor:"15,keyasint"`
	OpenedIndex  uint64           `cbor:"16,keyasint"`
	ExpiresAt    Instant          `cbor:"17,keyasint"`
	Needs        int              `cbor:"18,keyasint"`
	Approvers    []FrozenApprover `cbor:"19,keyasint"` // as they were when it was opened
	Approvals    []Approval       `cbor:"20,keyasint,omitempty"`
	Status       ProposalStatus   `cbor:"21,keyasint"`
	EndedAt      Instant          `cbor:"22,keyasint,omitempty"`
	EndedBy      string           `cbor:"23,keyasint,omitempty"`
	EndedIndex   uint64           `cbor:"24,keyasint,omitempty"` // the entry that ended it or, for an executed one, carried it out
	Comment      string           `cbor:"25,keyasint,omitempty"` // of the person who rejected or withdrew it
	Versions     []uint64         `cbor:"26,keyasint,omitempty"` // of an executed one: the changed versions of the key
	OwnKeys      []string         `cbor:"27,keyasint,omitempty"` // SSH keys of the requester when it was opened; an approval with one of them does not count, under any name

	Person    PersonID  `cbor:"28,keyasint,omitempty"` // who opened it as RequestedBy; from Format 6 on
	PersonSub PersonSub `cbor:"29,keyasint,omitempty"` // identifies Person; from Format 7 on

	// OpenedWith records the requester's credential in Source, so that a report of it ends the proposal.
	// Its Credential is empty. From Format 10 on.
	OpenedWith *Registration `cbor:"30,keyasint,omitempty" json:",omitempty"`

	// Removal is set if the change only removes roles or credentials. The limits on open proposals do not
	// count it. From Format 10 on, like the fields below.
	Removal bool `cbor:"31,keyasint,omitempty" json:",omitempty"`

	// Part is set if the proposal was opened for a change set. Once it is in one, Set has the set's ID, After
	// has the part that must be executed first, and Approvals are signatures over the set's statement.
	Part  bool   `cbor:"32,keyasint,omitempty" json:",omitempty"`
	Set   string `cbor:"33,keyasint,omitempty" json:",omitempty"`
	After string `cbor:"34,keyasint,omitempty" json:",omitempty"`

	// A change set has no plan. It has the IDs of its parts, the changes that its requester will send after
	// them, and the rules that all these had to meet when it was opened.
	Parts []string       `cbor:"35,keyasint,omitempty" json:",omitempty"`
	Later []LaterChange  `cbor:"36,keyasint,omitempty" json:",omitempty"`
	Rules []ApprovalRule `cbor:"37,keyasint,omitempty" json:",omitempty"`
}

// IsSet reports whether the proposal is a change set.
func (p *Proposal) IsSet() bool { return len(p.Parts) > 0 }

// UnusedLater counts the later changes of a change set that its requester has not sent yet.
func (p *Proposal) UnusedLater() (n int) {
	for _, c := range p.Later {
		if !c.Used {
			n++
		}
	}
	return n
}

// LaterChange is a change in a change set that can be planned only after the set's parts are executed.
type LaterChange struct {
	Digest string `cbor:"1,keyasint"` // of its intent, without the lines that the leader plans

	// Base is the Proposal.Base that the change must have. It is empty if the object does not exist yet, or
	// if an earlier change of the set modifies it.
	Base string `cbor:"2,keyasint,omitempty"`
	Used bool   `cbor:"3,keyasint,omitempty"`
}

// FrozenApprover is a person who may approve a proposal, with the keys at the time when it
// was opened.
type FrozenApprover struct {
	Principal string   `cbor:"1,keyasint" json:"principal"`
	SSHKeys   []string `cbor:"2,keyasint" json:"ssh_keys"` // "type base64", without comment
}

// Approval is one person's signature over the proposal's statement. It is identified by the
// person and the key and not by its bytes, because an ECDSA signature has two valid forms.
type Approval struct {
	Principal      string  `cbor:"1,keyasint" json:"by"`
	KeyFingerprint string  `cbor:"2,keyasint" json:"key"`
	At             Instant `cbor:"3,keyasint" json:"at"`
	Index          uint64  `cbor:"4,keyasint" json:"index"`
	Signature      []byte  `cbor:"5,keyasint" json:"signature,omitempty"` // armored SSHSIG
}

// Approver returns the approver with this name, nil if there is none.
func (p *Proposal) Approver(principal string) *FrozenApprover {
	return find(p.Approvers, func(a *FrozenApprover) bool { return a.Principal == principal })
}

// Approval returns the approval of a principal, nil if there is none.
func (p *Proposal) Approval(principal string) *Approval {
	return find(p.Approvals, func(a *Approval) bool { return a.Principal == principal })
}

// BrokenGlass describes the last change that was made without the required approvals.
type BrokenGlass struct {
	At      Instant      `cbor:"1,keyasint" json:"at"`
	By      string       `cbor:"2,keyasint" json:"by"`
	Verb    ApprovalVerb `cbor:"3,keyasint" json:"verb"`
	Subject string       `cbor:"4,keyasint" json:"subject"`
	Reason  string       `cbor:"5,keyasint" json:"reason"`
	Index   uint64       `cbor:"6,keyasint" json:"index"`
}

// CheckProposalID requires "p-" and 12 hex digits.
func CheckProposalID(id string) error {
	if random, ok := strings.CutPrefix(id, "p-"); !ok || len(random) != 12 || strings.Trim(random, hexDigits) != "" {
		return fmt.Errorf("proposal id %q: it is p- and 12 hex digits; chancery proposal list shows them", short(id))
	}
	return nil
}

// short shortens a text from outside, so that it does not fill a message.
func short(s string) string {
	if len(s) > 32 {
		return s[:32]
	}
	return s
}
