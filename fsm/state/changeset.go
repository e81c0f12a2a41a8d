package state

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// A change set is a proposal whose approvals count for other proposals, its parts. Each part is requested,
// signed, checked and executed like any proposal, so a leader can neither add a change nor alter one. The
// set's intent has the lines of every change, and never changes after the set is opened.

// maxSetIntentBytes keeps the row of a change set well below the largest row that a snapshot can hold.
const maxSetIntentBytes = 2 << 20

func init() {
	entries[command.KindOpenChangeSet] = &entry[*command.OpenChangeSet]{
		apply:        (*tx).openChangeSet,
		permission:   permission.ProposalWithdraw, // it concerns only the caller's own proposals
		noReferences: "each of its changes needs its own permission",
		noBase:       "it specifies its parts by their IDs, which are used once",
	}
}

func (x *tx) openChangeSet(c *command.OpenChangeSet) Outcome {
	if o := x.checkNewProposal(c.ID, c.ExpiresAt); !o.OK() {
		return o
	}
	set := x.newProposal(c.ID, c.Reason, c.ExpiresAt)
	set.PlanKind, set.Parts = uint16(c.Kind()), c.Parts
	set.Intent = []string{"command: " + c.Kind().String()}
	set.Removal = len(c.Later) == 0
	changed := map[string]bool{} // subjects of the changes so far
	for i, id := range c.Parts {
		part, o := x.findOpenProposal(id)
		if !o.OK() {
			return o
		}
		if !part.Part || part.Set != "" || !part.Owner().Same(x.caller()) {
			return refuse(Invalid, id, "the proposal is not one of your own parts, or already belongs to a change set")
		}
		body, err := planOf(part).Open()
		if err != nil {
			return refuse(Invalid, id, "%v", err)
		}
		addRules(&set, x.rulesOf(body))
		addChange(&set, i+1, part.Intent)
		changed[part.Subject] = true
		set.Removal = set.Removal && part.Removal

		adopted := *part
		adopted.Set, adopted.ExpiresAt = set.ID, set.ExpiresAt
		adopted.Status, adopted.Approvals = lifecycle.ProposalOpen, nil
		if i > 0 {
			adopted.After = c.Parts[i-1]
		}
		x.putProposal(adopted)
	}
	for _, plan := range c.Later {
		body, err := plan.Open()
		if err != nil {
			return refuse(Invalid, c.ID, "%v", err)
		}
		x.addLaterChange(&set, body, changed)
	}
	if size := len(command.Marshal(set.Intent)); size > maxSetIntentBytes {
		return refuse(LimitReached, c.ID, "the description of these changes has %d bytes, and the limit is %d: apply the file in several parts", size, maxSetIntentBytes)
	}
	rule := combineRules(rulePointers(set.Rules))
	if rule == nil {
		return refuse(ApprovalNotNeeded, c.ID, "no rule requires approvals for these changes any more: request them again")
	}
	set.Verb, set.Needs, set.Approvers = rule.Verb, rule.Needs, x.currentApprovers(rule)
	set.Subject = strconv.Itoa(len(set.Parts)+len(set.Later)) + " changes"
	set.IntentDigest = command.IntentDigest(set.Intent)
	if o := x.makeRoom(&set); !o.OK() {
		return o
	}
	return x.storeNewProposal(set)
}

func addChange(set *lifecycle.Proposal, number int, lines []string) {
	set.Intent = append(set.Intent, "change: "+strconv.Itoa(number))
	set.Intent = append(set.Intent, lines...)
}

// addLaterChange adds a later change to a set, unless no rule can apply to it. changed has the subjects
// of the earlier changes.
func (x *tx) addLaterChange(set *lifecycle.Proposal, body command.Body, changed map[string]bool) {
	verb, subject, _, _ := command.IntentOf(body)
	later := lifecycle.LaterChange{Base: x.baseDigest(body)}
	rules := x.rulesOf(body)
	changesNewObject := declared(body).baseRow(body).table != "" && later.Base == ""
	if rule := x.clusterRule(verb); len(rules) == 0 && changesNewObject && rule != nil {
		rules = append(rules, rule) // whether the change needs it depends on the object
	}
	if changed[subject] {
		later.Base = ""
	}
	changed[subject] = true
	if len(rules) == 0 {
		return
	}
	lines := command.RequestedLines(body)
	later.Digest = command.IntentDigest(lines)
	set.Later = append(set.Later, later)
	addRules(set, rules)
	addChange(set, len(set.Parts)+len(set.Later), lines)
}

// rulesOf returns every rule that a command must meet.
func (x *tx) rulesOf(body command.Body) []*lifecycle.ApprovalRule {
	if rules, ok := x.jointRules(body); ok {
		return rules
	}
	if rule := x.ruleFor(body); rule != nil {
		return []*lifecycle.ApprovalRule{rule}
	}
	return nil
}

func addRules(set *lifecycle.Proposal, rules []*lifecycle.ApprovalRule) {
	for _, rule := range rules {
		same := func(r lifecycle.ApprovalRule) bool {
			return lifecycle.SameRules([]lifecycle.ApprovalRule{r}, []lifecycle.ApprovalRule{*rule})
		}
		if !slices.ContainsFunc(set.Rules, same) {
			set.Rules = append(set.Rules, *rule)
		}
	}
}

func rulePointers(rules []lifecycle.ApprovalRule) (pointers []*lifecycle.ApprovalRule) {
	for i := range rules {
		pointers = append(pointers, &rules[i])
	}
	return pointers
}

func planOf(p *lifecycle.Proposal) command.Plan {
	return command.Plan{Kind: command.Kind(p.PlanKind), Body: p.PlanBody}
}

// hasAllApprovals reports whether a proposal or a change set meets every rule that applies to it.
func (x *tx) hasAllApprovals(p *lifecycle.Proposal) bool {
	if !p.IsSet() {
		return x.approvalCount(p) >= p.Needs && x.checkJointlyApproved(p).OK()
	}
	for _, rule := range p.Rules {
		n := 0
		for _, a := range p.Approvals {
			if rule.Names(a.Principal) && x.counts(p, &a) {
				n++
			}
		}
		if n < rule.Needs {
			return false
		}
	}
	return true
}

// checkSetApprovable refuses a change set with a rule that too few approvers could meet.
func (x *tx) checkSetApprovable(set *lifecycle.Proposal) Outcome {
	for i := range set.Rules {
		rule := &set.Rules[i]
		only := *set
		only.Approvers = x.currentApprovers(rule)
		if n := x.countAbleApprovers(&only); n < rule.Needs {
			return refuse(NotEnoughApprovers, set.ID, "the rule for %s needs %d approvals, and only %d of its approvers could give one", rule.Verb, rule.Needs, n)
		}
	}
	return Outcome{}
}

// approveParts copies the approvals of an approved set to its parts. They are verified against the set's
// statement whenever they are counted.
func (x *tx) approveParts(set *lifecycle.Proposal) {
	if set.Status != lifecycle.ProposalApproved {
		return
	}
	for _, old := range x.WaitingParts(set) {
		part := *old
		part.Status, part.Approvals = set.Status, set.Approvals
		x.putProposal(part)
	}
}

// WaitingParts returns the parts of a change set that have not ended, in order.
func (r rows) WaitingParts(set *lifecycle.Proposal) (parts []*lifecycle.Proposal) {
	for _, id := range set.Parts {
		if part := get[lifecycle.Proposal](r.hot, TableProposals, proposalWaits+id); part != nil {
			parts = append(parts, part)
		}
	}
	return parts
}

// checkNotInSet refuses to decide about a part by itself, because its approvers saw all changes together.
func checkNotInSet(p *lifecycle.Proposal) Outcome {
	if p.Set != "" {
		return refuse(Invalid, p.ID, "the change is part of proposal %s: use that ID instead", p.Set)
	}
	return Outcome{}
}

// checkPartIsNext keeps the order of a set, so that a grant cannot overtake a restriction.
func (x *tx) checkPartIsNext(p *lifecycle.Proposal) Outcome {
	if p.After != "" && x.Proposal(p.After).Status != lifecycle.ProposalExecuted {
		return refuse(NotApproved, p.ID, "the previous change of proposal %s has not been applied", p.Set)
	}
	return Outcome{}
}

// partsAreExecuted reports whether all parts of a set are executed. They are executed in order.
func (x *tx) partsAreExecuted(set *lifecycle.Proposal) bool {
	return x.Proposal(set.Parts[len(set.Parts)-1]).Status == lifecycle.ProposalExecuted
}

// finishSet ends the set of an executed part, if nothing of it remains.
func (x *tx) finishSet(part *lifecycle.Proposal) {
	if part.Set == "" {
		return
	}
	set := x.Proposal(part.Set)
	if !set.Status.Ended() && set.UnusedLater() == 0 && x.partsAreExecuted(set) {
		x.endProposal(set, lifecycle.ProposalExecuted, "")
	}
}

// joinApprovedSet makes a new proposal the next part of an approved set of its requester, if that set has
// it as a later change. Each later change is used once.
func (x *tx) joinApprovedSet(p *lifecycle.Proposal, body command.Body) {
	digest := command.IntentDigest(command.WithoutPlannedLines(p.Intent))
	matches := func(c lifecycle.LaterChange) bool {
		return !c.Used && c.Digest == digest && (c.Base == "" || c.Base == p.Base)
	}
	for _, old := range list[lifecycle.Proposal](x.freeze(), TableProposals, proposalWaits) {
		i := slices.IndexFunc(old.Later, matches)
		if i < 0 || old.Status != lifecycle.ProposalApproved || !old.Owner().Same(p.Owner()) {
			continue
		}
		if _, o := x.findOpenProposal(old.ID); !o.OK() || !x.partsAreExecuted(old) {
			continue
		}
		part := *p
		part.Part, part.Set, part.ExpiresAt = true, old.ID, old.ExpiresAt
		part.Status, part.Approvals = old.Status, old.Approvals
		if !x.checkApproved(&part, body).OK() {
			continue
		}
		set := *old
		set.Parts, set.Later = append(slices.Clone(old.Parts), p.ID), slices.Clone(old.Later)
		set.Later[i].Used = true
		x.putProposal(set)
		*p = part
		return
	}
}

// statementLines returns the lines of a proposal's intent that its statement contains. For a large change
// set it has only their number, and the digest that covers them.
func statementLines(p *lifecycle.Proposal) []string {
	size := 0
	for _, line := range p.Intent {
		size += len(line) + 1
	}
	if p.IsSet() && size > command.MaxIntentBytes {
		return []string{fmt.Sprintf("%s%d", command.OmittedLinesPrefix, len(p.Intent))}
	}
	return p.Intent
}
