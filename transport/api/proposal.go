package api

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.Proposal]]("proposal.list", wire.PathProposals, "Changes that wait for approvals, oldest first; with state ended those that are over, newest first; with executed, rejected, withdrawn or expired those that ended so, by id", (*call).listProposals, with(paged, wire.QueryState, wire.QueryPart)...).scoped().forConsole().
		omits("proposals", permission.ProposalRead))
	declare(reading[wire.Proposal]("proposal.show", wire.PathProposal, "A proposal, and what it would do", (*call).showProposal).scoped().forConsole())
	declare(reading[nothing]("proposal.statement", wire.PathStatement, "The exact text that approvers sign", (*call).showStatement).sends(wire.TypeText).scoped().forConsole())
	declare(changing("proposal.approve", wire.PathApprove, "Add the approval that an SSH signature over the statement is", (*call).approveProposal))
	declare(changing("proposal.reject", wire.PathReject, "End a proposal by the word of one approver", (*call).rejectProposal,
		effects(func(p *planned, c *command.RejectProposal) {
			p.say("proposal %s would be rejected", c.Proposal)
		})))
	declare(changing("proposal.withdraw", wire.PathWithdrawProposal, "Take back what one has asked for", (*call).withdrawProposal,
		effects(func(p *planned, c *command.WithdrawProposal) {
			p.say("proposal %s would be withdrawn", c.Proposal)
		})))
}

// pending adds what an operation waits for, and reports whether it waits at all: not if its
// proposal was carried out or ended.
func pending(op *wire.Operation, v *state.View, p *lifecycle.Proposal) bool {
	op.Proposal, op.Needs, op.Have, op.ExpiresAt = p.ID, p.Needs, new(v.ApprovalCount(p)), wire.Time(p.ExpiresAt)
	switch p.Status {
	case lifecycle.ProposalExecuted:
		op.ExpiresAt = 0
		return false
	case lifecycle.ProposalOpen, lifecycle.ProposalApproved:
		op.Status, op.Next = wire.PendingApproval, []string{"chancery proposal show " + p.ID, "chancery wait " + op.RequestID + " --for " + wire.Approved}
		return true
	case lifecycle.ProposalExpired:
		op.Error = wire.Errorf(wire.ProposalExpired, "%s expired at %s with %d of %d approvals", p.ID, p.ExpiresAt, *op.Have, p.Needs).WithHint("ask again")
	default:
		op.Error = wire.Errorf(wire.ProposalNotOpen, "%s was %s at %s by %s", p.ID, p.Status, p.EndedAt, p.EndedBy)
		if p.Comment != "" {
			op.Error.Message += ": " + p.Comment
		}
	}
	op.Complete, op.Error.RequestID = true, op.RequestID
	return false
}

// proposalBlocker returns why v refuses to apply p, or nil.
func (c *call) proposalBlocker(v *state.View, p *lifecycle.Proposal) *wire.Error {
	if subject := v.Principal(p.Subject); !p.Status.Ended() && command.Kind(p.PlanKind) == new(command.AddPrincipal).Kind() && subject != nil && subject.RevokedAt != 0 {
		return wire.Errorf(wire.AlreadyExists, "proposal %s cannot be applied: principal %s was revoked", p.ID, p.Subject).
			WithHint("run chancery proposal withdraw %[1]s as %[2]s, or chancery proposal reject %[1]s as an approver", p.ID, p.RequestedBy)
	}
	err := c.Service.CheckProposal(v, p)
	if err == nil {
		return nil
	}
	cause := transport.Failure(err)
	return wire.Errorf(cause.Code, "proposal %s cannot be applied: %s", p.ID, strings.TrimPrefix(cause.Message, p.ID+": ")).
		WithHint("run chancery proposal withdraw %[1]s as %[2]s, or chancery proposal reject %[1]s as an approver; then request the change again", p.ID, p.RequestedBy)
}

// proposed describes a request that became a proposal. If the proposal was carried out,
// carried is true and o is the outcome of the change.
func (c *call) proposed(op *wire.Operation, v *state.View, p *lifecycle.Proposal) (o state.Outcome, carried bool) {
	op.Key, op.Subject, op.Reason = string(p.Key), "", ""
	if p.Key == "" {
		op.Subject = p.Subject
	}
	if body, err := authority.PlanOf(p); err == nil {
		_, op.Versions = command.Target(body)
	}
	op.Position = transport.Position(v.Position())
	op.Warnings = append(op.Warnings, pendingReportWarnings(v, p)...)
	if pending(op, v, p) {
		if op.Blocked = c.proposalBlocker(v, p); op.Blocked != nil {
			op.Next = []string{"chancery proposal show " + p.ID, "chancery proposal withdraw " + p.ID}
		}
		c.status = accepted
		return o, false
	}
	if op.Error != nil {
		return o, false
	}
	o = authority.Executed(p)
	op.Versions = o.Versions
	return o, true
}

// visibleProposals returns a filter for lists. It allows the same as proposal.
func (c *call) visibleProposals() func(*lifecycle.Proposal) bool {
	me := c.snap.Principal(c.caller.Principal)
	return func(p *lifecycle.Proposal) bool {
		return p.RequestedBy == me.Name || p.Approver(me.Name) != nil || access.Decide(me, permission.ProposalRead, p.Key).Allowed
	}
}

// proposal returns the proposal that the path names to callers with the role for it, to the person
// who opened it, and to its approvers.
func (c *call) proposal() (*lifecycle.Proposal, error) {
	p, err := authority.FindProposal(c.snap.View, c.name())
	if me := c.caller.Principal; err != nil || me == p.RequestedBy || p.Approver(me) != nil {
		return p, err
	}
	return p, c.may(permission.ProposalRead, p.Key)
}

func (c *call) listProposals() (any, error) {
	want := lifecycle.ProposalStatus(c.query.Get(wire.QueryState))
	if want != "" && !slices.Contains(proposalStates, want) {
		return nil, wire.Errorf(wire.Invalid, "%s: %.20q is none of %v", wire.QueryState, string(want), proposalStates)
	}
	if want != "" && want.Ended() {
		return c.endedProposals(want)
	}
	withParts, err := c.flag(wire.QueryPart)
	if err != nil {
		return nil, err
	}
	visible := c.visibleProposals()
	items := slices.DeleteFunc(slices.Clone(c.snap.Proposals()), func(p *lifecycle.Proposal) bool {
		return (want != "" && p.Status != want) || (isInSet(p) && !withParts) || !visible(p)
	})
	l, err := pageOf(c, items, func(p *lifecycle.Proposal) string { return p.ID }, c.proposalView)
	for _, p := range l.Items {
		l.Warnings = append(l.Warnings, p.Warnings...)
	}
	return l, err
}

var proposalStates = []lifecycle.ProposalStatus{lifecycle.ProposalOpen, lifecycle.ProposalApproved, lifecycle.ProposalExecuted,
	lifecycle.ProposalRejected, lifecycle.ProposalWithdrawn, lifecycle.ProposalExpired, wire.ProposalsEnded}

// endedProposals returns ended proposals, which are kept for ever: all of them newest first,
// those of one state by their ids.
func (c *call) endedProposals(want lifecycle.ProposalStatus) (any, error) {
	var all []*lifecycle.Proposal
	visible := c.visibleProposals()
	c.snap.EndedProposals("", func(p *lifecycle.Proposal) bool {
		if (want == wire.ProposalsEnded || p.Status == want) && !isInSet(p) && visible(p) {
			all = append(all, p)
		}
		return true
	})
	place := func(p *lifecycle.Proposal) string { return p.ID }
	if want == wire.ProposalsEnded {
		place = func(p *lifecycle.Proposal) string { return fmt.Sprintf("%016x-%s", math.MaxUint64-p.EndedIndex, p.ID) }
	}
	slices.SortFunc(all, func(a, b *lifecycle.Proposal) int { return strings.Compare(place(a), place(b)) })
	return pageOf(c, all, place, c.proposalView)
}

func (c *call) proposalView(p *lifecycle.Proposal) wire.Proposal {
	w := wire.Proposal{ID: p.ID, Status: p.Status, Verb: p.Verb, Subject: p.Subject, Key: string(p.Key), Reason: p.Reason, RequestedBy: p.RequestedBy,
		RequestID: p.RequestID, OpenedAt: wire.Time(p.OpenedAt), ExpiresAt: wire.Time(p.ExpiresAt), Needs: p.Needs, Have: len(p.Approvals),
		Approvers: authority.Approvers(p), Approvals: []wire.Consent{}, Intent: c.visibleIntent(p), IntentDigest: p.IntentDigest,
		EndedAt: wire.Time(p.EndedAt), EndedBy: wire.Text(p.EndedBy), Comment: p.Comment, Part: p.Part, Set: p.Set,
		Compromised: state.CompromisedIn(p), Warnings: pendingReportWarnings(c.snap.View, p)}
	for _, a := range p.Approvals {
		w.Approvals = append(w.Approvals, wire.Consent{By: a.Principal, Key: a.KeyFingerprint, At: wire.Time(a.At), Index: a.Index, Signature: string(a.Signature)})
	}
	if !p.Status.Ended() && !isInSet(p) { // the set has these for all its parts
		w.Have, w.Blocked = c.snap.ApprovalCount(p), c.proposalBlocker(c.snap.View, p)
		w.WaitingParts, w.LaterChanges = len(c.snap.WaitingParts(p)), p.UnusedLater()
	}
	if p.Status == lifecycle.ProposalExecuted {
		w.Index = p.EndedIndex
	}
	return w
}

func (c *call) showProposal() (any, error) {
	p, err := c.proposal()
	if err != nil {
		return nil, err
	}
	w := c.proposalView(p)
	w.Position = new(transport.Position(c.snap.Position()))
	if body, err := authority.PlanOf(p); err == nil && !p.Status.Ended() {
		w.Effects = proposalEffects(c.snap.View, body)
	}
	if p.IsSet() && !p.Status.Ended() {
		w.Effects = changeSetEffects(c.snap.View, p)
	}
	return w, nil
}

// proposalEffects describes what a proposal would do, like the plan of its request.
func proposalEffects(v *state.View, body command.Body) []string {
	key, versions := command.Target(body)
	p := &planned{v: v, outcome: state.Outcome{Key: key, Versions: versions}, redacts: true}
	return orAccepted(p.describe(body), titleOf(body.Kind()))
}

func (c *call) showStatement() (any, error) {
	p, err := c.proposal()
	if err != nil {
		return nil, err
	}
	if !slices.Equal(c.visibleIntent(p), p.Intent) {
		return nil, wire.Errorf(wire.Denied, "the statement contains webhook URLs, so only the proposal's approvers and callers with %s may read it", permission.ClusterEdit).
			WithHint("chancery proposal show %s", p.ID)
	}
	return raw{contentType: wire.TypeText, body: state.Statement(c.snap.Cluster(), p)}, nil
}

func (c *call) approveProposal(req authority.Request, in *wire.Approve) (any, error) {
	if !strings.HasPrefix(strings.TrimSpace(in.Signature), "-----BEGIN SSH SIGNATURE-----") {
		return nil, wire.Errorf(wire.Invalid, "signature: send the armored SSH signature as ssh-keygen -Y sign writes it")
	}
	r, err := c.Service.Approve(c.r.Context(), req, c.name(), []byte(in.Signature))
	return c.proposalAnswer(requested{subject: c.name()}, r, err)
}

func (c *call) rejectProposal(req authority.Request, in *wire.EndProposal) (any, error) {
	r, err := c.Service.Reject(c.r.Context(), req, c.name(), in.Comment)
	return c.proposalAnswer(requested{subject: c.name(), comment: in.Comment}, r, err)
}

func (c *call) withdrawProposal(req authority.Request, in *wire.EndProposal) (any, error) {
	r, err := c.Service.Withdraw(c.r.Context(), req, c.name(), in.Comment)
	return c.proposalAnswer(requested{subject: c.name(), comment: in.Comment}, r, err)
}

// proposalAnswer returns the state of a proposal after somebody approved or ended it.
func (c *call) proposalAnswer(a requested, r authority.Result, err error) (any, error) {
	out, err := c.operation(a, r, err)
	op, ok := out.(*wire.Operation)
	if err != nil || !ok {
		return out, err
	}
	if p := c.snap.Proposal(a.subject); p != nil {
		op.Proposal, op.Needs, op.Have = p.ID, p.Needs, new(len(p.Approvals))
		if !p.Status.Ended() {
			op.Have = new(c.snap.ApprovalCount(p))
		}
		if !op.Plan {
			op.Blocked = c.proposalBlocker(c.snap.View, p)
			op.Warnings = slices.Concat(op.Warnings, pendingReportWarnings(c.snap.View, p), executedReportWarnings(p))
		}
	}
	return op, nil
}
