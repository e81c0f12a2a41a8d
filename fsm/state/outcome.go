package state

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Outcome is the result of an entry, the same on every node. Subject names the row
// ("ci/3"). Detail is a sentence that may be shown to people. Up to format 4 the state digest
// covers it, so its wording in those formats must not change: during an upgrade, old and new nodes
// would have different states.
type Outcome struct {
	Code     Code            `cbor:"1,keyasint,omitempty"`
	Subject  string          `cbor:"2,keyasint,omitempty"`
	Detail   string          `cbor:"3,keyasint,omitempty"`
	Index    uint64          `cbor:"4,keyasint"`
	Key      lifecycle.KeyID `cbor:"5,keyasint,omitempty"`
	Versions []uint64        `cbor:"6,keyasint,omitempty"`
	Replayed bool            `cbor:"-"`                    // the request was already executed
	Groups   []GroupOutcome  `cbor:"7,keyasint,omitempty"` // one for each of the command's Groups or Items, if they are decided separately
	Proposal string          `cbor:"8,keyasint,omitempty"` // id of the proposal that the entry is about; its row says what became of it
	Requests []Outcome       `cbor:"-"`                    // for an entry that many requests share: the outcome of each
}

// GroupOutcome is the result for one request's signatures, one confirmation or one
// certificate.
type GroupOutcome struct {
	Code   Code   `cbor:"1,keyasint,omitempty"` // "" = recorded: it may be released
	Detail string `cbor:"2,keyasint,omitempty"`
}

// OK reports whether the command was accepted.
func (o Outcome) OK() bool { return o.Code == OK }

// plannedAgain reports whether the refusal is not remembered, because its proposer plans
// again with the same request id.
func (o Outcome) plannedAgain() bool {
	switch o.Code {
	case Conflict, ApprovalRequired, ApprovalNotNeeded, SignatureRequired:
		return true
	}
	return false
}

// Error makes a rejected Outcome an error; it is nil for an accepted one.
func (o Outcome) Err() error {
	if o.OK() {
		return nil
	}
	return &Rejection{o}
}

// Rejection is a refusing Outcome as an error.
type Rejection struct{ Outcome Outcome }

func (r *Rejection) Error() string {
	if r.Outcome.Subject == "" {
		return r.Outcome.Detail
	}
	return r.Outcome.Subject + ": " + r.Outcome.Detail
}

func refuse(code Code, subject, format string, args ...any) Outcome {
	return Outcome{Code: code, Subject: subject, Detail: fmt.Sprintf(format, args...)}
}

// Corruption is the value of a panic when committed bytes cannot be understood. The node
// must stop.
type Corruption struct {
	Index uint64
	Err   error
}

func (c *Corruption) Error() string {
	return fmt.Sprintf("committed entry %d cannot be applied: %v", c.Index, c.Err)
}

func (c *Corruption) Unwrap() error { return c.Err }

// Divergence is the value of a panic when this node's state differs from that of a majority
// of the voters. The node must stop.
type Divergence struct {
	Index      uint64 // of the mark that was compared
	What       string // "log root", "log size" or "state digest"
	Mine, Ours string
}

func (d *Divergence) Error() string {
	return fmt.Sprintf("this node's %s at entry %d is %s, a majority of voters has %s", d.What, d.Index, d.Mine, d.Ours)
}
