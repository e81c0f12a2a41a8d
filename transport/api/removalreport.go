package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// ungrantCompromised removes the credentials and roles in rec, and reports the credentials as compromised.
func (c *call) ungrantCompromised(req authority.Request, rec command.PrincipalRecord) (any, error) {
	lost := lostSources{before: c.Service.View(), sources: state.ReportedSources(rec.Name, compose.Credentials(&rec)), compromised: true}
	r, err := c.Service.UngrantCompromised(c.r.Context(), req, rec)
	a := requested{subject: rec.Name, comment: req.Comment}
	if r.Approvals != "" {
		r.Warnings = append(r.Warnings, "the credential would still work until the change is approved; "+health.EndAccessHint(lost.before, c.caller.Principal, rec.Name))
	} else if !r.DryRun && r.Outcome.Proposal != "" { // see describeApprovedReport
		return c.operation(a, r, err)
	}
	return c.revocation(a, r, err, lost)
}

// describeApprovedReport lists what was derived from the credentials that an executed proposal reported.
func describeApprovedReport(c *call, op *wire.Operation, done applied) {
	p := done.v.Proposal(done.outcome.Proposal)
	if p == nil {
		return
	}
	if credentials := state.CompromisedIn(p); len(credentials) > 0 {
		c.describeDerived(op, lostSources{before: done.v, sources: state.ReportedSources(p.Subject, credentials), compromised: true, revokedAt: p.EndedAt})
	}
}

// pendingReportWarnings returns a warning for each credential that p calls compromised, until it is reported.
func pendingReportWarnings(v *state.View, p *lifecycle.Proposal) (warnings []string) {
	if p.Status == lifecycle.ProposalWithdrawn {
		return nil
	}
	for _, report := range v.PendingReportsOf(p) {
		message, hint := health.DescribePendingReport(v, report)
		warnings = append(warnings, message+"; "+hint)
	}
	if len(warnings) == 0 && !p.Status.Ended() && len(state.CompromisedIn(p)) > 0 {
		return []string{fmt.Sprintf("another change has removed and reported the compromised credentials in proposal %s", p.ID)}
	}
	return warnings
}

// executedReportWarnings tells an approver which credentials a proposal has ended. It lists nothing
// that was derived from them, which an approver may not be allowed to read.
func executedReportWarnings(p *lifecycle.Proposal) (warnings []string) {
	if p.Status != lifecycle.ProposalExecuted {
		return nil
	}
	for _, credential := range state.CompromisedIn(p) {
		warnings = append(warnings, fmt.Sprintf("the compromised credential %s of %s is removed, and the tokens derived from it are revoked; "+
			"to check that every node enforces this, and to count its certificates, %s runs: chancery wait %s --for fenced", credential, p.Subject, p.RequestedBy, p.RequestID))
	}
	return warnings
}

// proposedReportWarnings says which credentials a routine change reports, because a proposal asks for that.
func proposedReportWarnings(before *state.View, principal string, lost []lifecycle.Source) (warnings []string) {
	for _, report := range before.ProposedReports(principal) {
		if slices.Contains(lost, report.Credential.UsedBy(principal)) || slices.Contains(lost, lifecycle.FromPrincipal.Of(principal)) {
			warnings = append(warnings, fmt.Sprintf("proposal %s calls %s compromised, so this change reports it too, and ends what was derived from it",
				report.Proposal.ID, report.Credential))
		}
	}
	return warnings
}
