package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Plan is a command inside another one, to be carried out later.
type Plan struct {
	Kind Kind   `cbor:"1,keyasint"`
	Body []byte `cbor:"2,keyasint"`
}

// PlanOf encodes a command as a Plan.
func PlanOf(b Body) Plan { return Plan{Kind: b.Kind(), Body: Marshal(b)} }

// Open decodes the command. It refuses commands that no rule can require approvals for.
func (p Plan) Open() (Body, error) {
	if err := size("the plan", len(p.Body), 1, MaxPlanBytes); err != nil {
		return nil, err
	}
	b := New(p.Kind)
	if b == nil {
		return nil, fmt.Errorf("the plan is of an unknown kind, %d", p.Kind)
	}
	if err := unmarshal(commandMode, p.Body, b); err != nil {
		return nil, fmt.Errorf("read the plan: %w", err)
	}
	if _, _, _, ok := IntentOf(b); !ok {
		return nil, fmt.Errorf("%s never needs approvals", p.Kind)
	}
	return b, nil
}

func (p Plan) check() error {
	b, err := p.Open()
	if err != nil {
		return err
	}
	return b.Check()
}

// format returns Format6 if the plan needs it. A lower Format is not required of a plan, because
// released nodes do not require it.
func (p Plan) format() uint64 {
	b, err := p.Open()
	if err != nil {
		return 0
	}
	if c, ok := b.(newlyGoverned); ok && c.governedFromFormat10() {
		return Format10
	}
	if FormatOf(b) >= Format6 {
		return FormatOf(b)
	}
	return 0
}

// OpenProposal asks the approvers to approve a change.
type OpenProposal struct {
	ID        string            `cbor:"1,keyasint"` // random, chosen by the proposer
	Plan      Plan              `cbor:"2,keyasint"`
	Reason    string            `cbor:"3,keyasint"`
	ExpiresAt lifecycle.Instant `cbor:"4,keyasint"`

	// Part announces that the requester will put the proposal into a change set. From Format 10 on.
	Part bool `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

func (*OpenProposal) Kind() Kind { return KindOpenProposal }

func (c *OpenProposal) format() uint64 { return max(c.Plan.format(), format10If(c.Part)) }

func (c *OpenProposal) Check() error {
	if err := cmp.Or(lifecycle.CheckProposalID(c.ID), text("reason", c.Reason, true)); err != nil {
		return err
	}
	if c.ExpiresAt <= 0 || c.ExpiresAt > MaxInstant {
		return fmt.Errorf("expires_at %s is no wall time", c.ExpiresAt)
	}
	return c.Plan.check()
}

// Approve adds one approver's SSH signature over the proposal's statement. The key identifies
// the approver, not the caller who sends the signature.
type Approve struct {
	Proposal  string `cbor:"1,keyasint"`
	Signature []byte `cbor:"2,keyasint"` // armored SSHSIG, namespace ApprovalNamespace
}

func (*Approve) Kind() Kind { return KindApprove }

func (c *Approve) Check() error {
	return cmp.Or(size("signature", len(c.Signature), 1, MaxArmorBytes), lifecycle.CheckProposalID(c.Proposal))
}

// RejectProposal ends a proposal. One approver is enough.
type RejectProposal struct {
	Proposal string `cbor:"1,keyasint"`
	Comment  string `cbor:"2,keyasint,omitempty"`
}

func (*RejectProposal) Kind() Kind { return KindRejectProposal }

func (c *RejectProposal) Check() error {
	return cmp.Or(text("comment", c.Comment, false), lifecycle.CheckProposalID(c.Proposal))
}

// WithdrawProposal ends a proposal on behalf of the person who opened it.
type WithdrawProposal struct {
	Proposal string `cbor:"1,keyasint"`
	Comment  string `cbor:"2,keyasint,omitempty"`
}

func (*WithdrawProposal) Kind() Kind { return KindWithdrawProposal }

func (c *WithdrawProposal) Check() error {
	return cmp.Or(text("comment", c.Comment, false), lifecycle.CheckProposalID(c.Proposal))
}

// ExecuteProposal carries out an approved change, once. The plan may be newer than that of
// the proposal, but must have the approved effect.
type ExecuteProposal struct {
	Proposal string `cbor:"1,keyasint"`
	Plan     Plan   `cbor:"2,keyasint"`
}

func (*ExecuteProposal) Kind() Kind { return KindExecuteProposal }

func (c *ExecuteProposal) format() uint64 { return c.Plan.format() }

func (c *ExecuteProposal) Check() error {
	return cmp.Or(lifecycle.CheckProposalID(c.Proposal), c.Plan.check())
}

// ExpireProposals ends proposals whose time is over.
type ExpireProposals struct {
	IDs []string `cbor:"1,keyasint"`
}

func (*ExpireProposals) Kind() Kind { return KindExpireProposals }

func (c *ExpireProposals) Check() error {
	if len(c.IDs) == 0 {
		return fmt.Errorf("no proposals")
	}
	for i, id := range c.IDs {
		if err := lifecycle.CheckProposalID(id); err != nil {
			return err
		}
		if i > 0 && c.IDs[i-1] >= id {
			return fmt.Errorf("proposals are not ascending, or one stands twice")
		}
	}
	return count("proposals", len(c.IDs), MaxOpenProposals)
}

// BreakGlass carries out a change without the required approvals, and reports that. Only
// people whom the settings name can propose it.
type BreakGlass struct {
	Plan   Plan   `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint"`
}

func (*BreakGlass) Kind() Kind { return KindBreakGlass }

func (c *BreakGlass) format() uint64 { return c.Plan.format() }

func (c *BreakGlass) Check() error {
	return cmp.Or(text("reason", c.Reason, true), c.Plan.check())
}
