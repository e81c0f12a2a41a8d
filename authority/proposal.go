package authority

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// If a rule requires approvals for a change, the change becomes a proposal with the same
// request id, and the answer says what it waits for. The state machine checks the
// approvals.

// noReason is the reason of a proposal whose caller gave none.
const noReason = "none given"

// proposalFor returns the command for a change that needs approvals: it opens a proposal,
// or does the change at once if the caller breaks the glass.
func (s *Service) proposalFor(ctx context.Context, v *state.View, req Request, body command.Body) (command.Body, error) {
	if req.BreakGlass != "" {
		if err := s.breakGlass(ctx, v, req, body); err != nil {
			return nil, err
		}
		return &command.BreakGlass{Plan: command.PlanOf(body), Reason: req.BreakGlass}, nil
	}
	reason := cmp.Or(command.ReasonOf(body, req.Comment), noReason)
	return &command.OpenProposal{ID: "p-" + randomHex(proposalIDBytes), Plan: command.PlanOf(body), Reason: reason, ExpiresAt: s.Now().Add(lifecycle.DefaultProposalLife),
		Part: req.Part}, nil
}

// proposalIDBytes is enough randomness for unique ids. Apply refuses a duplicate.
const proposalIDBytes = 6

// breakGlass decides whether the caller may skip the approvals, and writes an audit record
// of its own kind before anything else happens.
func (s *Service) breakGlass(ctx context.Context, v *state.View, req Request, body command.Body) error {
	d := access.Decide(v.Principal(req.Caller.Principal), permission.ProposalBreak, "")
	if d.Allowed && !slices.Contains(v.Cluster().Settings.BreakGlass, req.Caller.Principal) {
		d = permission.Decision{Why: fmt.Sprintf("%s is not among the break_glass principals of the cluster", req.Caller.Principal)}
	}
	_, subject, _, _ := command.IntentOf(body)
	key, _ := command.Target(body)
	_, err := s.audit.Append(ctx, audit.Record{Kind: audit.BreakGlass, Principal: req.Caller.Principal, Person: string(req.Caller.Person), Verb: string(permission.ProposalBreak), Key: string(key),
		RequestID: req.RequestID, Remote: req.Caller.Remote, Allowed: d.Allowed, Detail: strings.TrimSpace(body.Kind().String() + " " + subject + ": " + req.BreakGlass + " " + d.Why)})
	if !d.Allowed {
		return &Denied{d.Why}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	return nil
}

// ProposalOf returns the proposal that a request became, nil if the request was executed
// directly.
func ProposalOf(v *state.View, o state.Outcome) *lifecycle.Proposal {
	if o.Proposal == "" {
		return nil
	}
	if p := v.Proposal(o.Proposal); p != nil && p.OpenedIndex == o.Index { // not a proposal that the request approved or ended
		return p
	}
	return nil
}

// Executed returns the outcome of an executed proposal.
func Executed(p *lifecycle.Proposal) state.Outcome {
	return state.Outcome{Subject: p.Subject, Index: p.EndedIndex, Key: p.Key, Versions: p.Versions, Proposal: p.ID}
}

// PlanOf returns the change that a proposal asks for, as planned when it was opened.
func PlanOf(p *lifecycle.Proposal) (command.Body, error) {
	return command.Plan{Kind: command.Kind(p.PlanKind), Body: p.PlanBody}.Open()
}

// Approve adds an approval: an SSH signature over the proposal's statement. The caller must
// be an approver of this proposal. The SSH key tells whose approval it is.
func (s *Service) Approve(ctx context.Context, req Request, id string, signature []byte) (Result, error) {
	r, err := s.onProposal(ctx, req, permission.ProposalApprove, id, func(p *lifecycle.Proposal) (command.Body, error) {
		return &command.Approve{Proposal: id, Signature: signature}, checkApprover(p, req.Caller.Principal)
	})
	if err != nil || r.DryRun {
		return r, err
	}
	if p := s.View().Proposal(id); p != nil {
		s.executeIfApproved(ctx, p)
	}
	return r, nil
}

// executeIfApproved only logs a failure, because the approvals are valid, and LeaderTasks retries.
func (s *Service) executeIfApproved(ctx context.Context, p *lifecycle.Proposal) {
	if p.Status != lifecycle.ProposalApproved {
		return
	}
	if err := s.execute(ctx, p); err != nil {
		s.log.Warn("carry out an approved proposal", "proposal", p.ID, "err", err)
	}
}

// Reject lets an approver reject a proposal.
func (s *Service) Reject(ctx context.Context, req Request, id, comment string) (Result, error) {
	return s.onProposal(ctx, req, permission.ProposalApprove, id, func(p *lifecycle.Proposal) (command.Body, error) {
		return &command.RejectProposal{Proposal: id, Comment: comment}, checkApprover(p, req.Caller.Principal)
	})
}

// Withdraw lets the requester take a proposal back.
func (s *Service) Withdraw(ctx context.Context, req Request, id, comment string) (Result, error) {
	return s.onProposal(ctx, req, permission.ProposalWithdraw, id, func(p *lifecycle.Proposal) (command.Body, error) {
		if !p.Owner().Same(req.Caller.Owner()) && !s.View().MayWithdrawReport(p, req.Caller.Owner()) {
			return nil, &Denied{fmt.Sprintf("%s was asked for by %s, who alone can withdraw it; an approver can reject it", id, p.Owner())}
		}
		return &command.WithdrawProposal{Proposal: id, Comment: comment}, nil
	})
}

func (s *Service) onProposal(ctx context.Context, req Request, verb permission.Verb, id string, plan func(*lifecycle.Proposal) (command.Body, error)) (Result, error) {
	p, err := FindProposal(s.View(), id)
	if err != nil {
		return Result{}, err
	}
	return s.change(ctx, req, verb, p.Key, func(v *state.View) (command.Body, []command.RowRef, error) {
		p, err := FindProposal(v, id)
		if err != nil {
			return nil, nil, err
		}
		body, err := plan(p)
		return body, nil, err // Apply checks the proposal's state
	})
}

// checkApprover refuses principals that the rule did not name when the proposal was opened.
func checkApprover(p *lifecycle.Proposal, name string) error {
	if p.Approver(name) != nil {
		return nil
	}
	return &Denied{fmt.Sprintf("%s is not an approver of %s: they are %s", name, p.ID, strings.Join(Approvers(p), ", "))}
}

// Approvers returns the names of those who may approve a proposal.
func Approvers(p *lifecycle.Proposal) []string {
	names := make([]string, 0, len(p.Approvers))
	for _, a := range p.Approvers {
		names = append(names, a.Principal)
	}
	return names
}

// CheckProposal returns the error with which v refuses to execute p. It returns nil if p has ended, or
// is only known to lack approvals. The leader retries until p expires, so the refusal is not final.
//
// This node's clock and storage do not stop the leader. So it uses the cluster's time, and only logs a read error.
func (s *Service) CheckProposal(v *state.View, p *lifecycle.Proposal) error {
	if p.Status.Ended() {
		return nil
	}
	if p.IsSet() {
		return s.checkChangeSet(v, p)
	}
	cmd, err := s.planExecution(v, p, v.Clock())
	if err != nil {
		return err
	}
	err = state.CheckCommand(v, cmd)
	if err == nil {
		return nil
	}
	r, refused := errors.AsType[*state.Rejection](err)
	if !refused {
		s.log.Warn("cannot check whether a proposal is blocked", "proposal", p.ID, "err", err)
		return nil
	}
	lacksApprovals := p.Status == lifecycle.ProposalOpen || v.ApprovalCount(p) < p.Needs
	if r.Outcome.Code == state.NotApproved && lacksApprovals {
		return nil
	}
	return err
}

// planExecution returns the command that executes p at the given time. The requester
// must still have the permission to make the change: approvals do not replace it.
func (s *Service) planExecution(v *state.View, p *lifecycle.Proposal, at lifecycle.Instant) (*command.Command, error) {
	asker := v.Principal(p.RequestedBy)
	verb := permission.Verb(p.Verb)
	// Such a change needs the approvals of principal.write or cluster.write, but only the permission of its own route.
	borrowsRule := func(r access.Row) bool {
		return r.Kind == command.Kind(p.PlanKind) && (r.Rule == permission.PrincipalEdit || r.Rule == permission.ClusterEdit)
	}
	if n := slices.IndexFunc(access.Table, borrowsRule); n >= 0 {
		verb = access.Table[n].Right
	}
	if command.Kind(p.PlanKind) == command.KindCreateIssuer && p.Verb == lifecycle.ApprovePrincipals {
		verb = permission.IssuerEdit
	}
	isForTeams := func(r access.Row) bool {
		return r.Kind == command.Kind(p.PlanKind) && r.Own == permission.PrincipalTeam
	}
	if state.IsTeamLead(asker) && slices.ContainsFunc(access.Table, isForTeams) {
		verb = permission.PrincipalTeam // authorizeReferences limits it to the team
	}
	if d := access.Decide(asker, verb, p.Key); !d.Allowed {
		return nil, &Denied{d.Why}
	}
	body, err := PlanOf(p)
	if err != nil {
		return nil, fmt.Errorf("open the plan of %s: %w", p.ID, err)
	}
	if err := authorizeReferences(v, asker, body); err != nil {
		return nil, err
	}
	if err := mayEditConsumer(v, Caller{Principal: p.RequestedBy}, registeredKeys(body)); err != nil {
		return nil, err
	}
	if d, ok := body.(*command.ScheduleDestroy); ok {
		if k := v.Key(d.Key); k != nil { // the waiting period starts at the cluster's time
			d.DestroyAt = max(at, v.Clock()).Add(max(lifecycle.Milliseconds(d.DestroyAt-p.OpenedAt), k.Policy.DestroyWait+CommitSlack))
		}
	}
	if c, ok := body.(*command.CreateIssuer); ok && !c.Key.Sharing.ChoosesCustody() { // the approvers have seen no holders
		c.Key.Instances = slices.DeleteFunc(c.Key.Instances, func(i command.Intent) bool {
			n := v.Node(i.Node)
			return n == nil || !n.Signs()
		})
	}
	cmd := s.commandOf(systemActor, &command.ExecuteProposal{Proposal: p.ID, Plan: command.PlanOf(body)}, state.RefPrincipal(asker))
	cmd.Header.At = at
	return cmd, nil
}

// execute executes an approved change, with a plan for the current state.
func (s *Service) execute(ctx context.Context, p *lifecycle.Proposal) error {
	if p.IsSet() {
		return s.executeParts(ctx, p)
	}
	v := s.View()
	cmd, err := s.planExecution(v, p, s.Now())
	if err != nil {
		return err
	}
	if o := state.DryRun(v, cmd); o.Code == state.ProposalNotOpen {
		return nil // see below
	} else if !o.OK() {
		return o.Err()
	}
	if _, err := s.audit.Append(ctx, audit.Record{Kind: audit.Decision, Principal: p.RequestedBy, Person: string(p.Person), Verb: string(p.Verb), Key: string(p.Key), RequestID: p.RequestID,
		Allowed: true, Detail: "approved as " + p.ID, Index: v.Position().Index}); err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	if err := s.addApprovedVoter(ctx, v, p); err != nil {
		return err
	}
	o, err := s.propose(ctx, cmd)
	if o.Code == state.ProposalNotOpen {
		return nil // LeaderTasks and the request with the last approval may both execute it
	}
	return err
}

// addApprovedVoter changes Raft's configuration before the entry of an approved promotion, as PromoteNode does.
func (s *Service) addApprovedVoter(ctx context.Context, v *state.View, p *lifecycle.Proposal) error {
	body, err := PlanOf(p)
	roles, promotes := body.(*command.SetNodeRoles)
	if !promotes || !roles.Voter {
		return err
	}
	n := v.Node(roles.ID)
	if n.Voter {
		return nil
	}
	if err := s.members.AddVoter(ctx, n.ServerID(), n.Addrs.Node); err != nil {
		return fmt.Errorf("change the voters: %w", err)
	}
	return nil
}

// systemActor is the actor of commands that nobody requested.
const systemActor = "system"
