package state

import (
	"maps"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// A report of a compromised credential needs no approval, but the credential must be removed first, and
// that can need one. AddPrincipal therefore contains the report, from Format 9 on.

// ReportedSources returns the sources to revoke for compromised credentials of a principal.
func ReportedSources(principal string, credentials []lifecycle.Source) (sources []lifecycle.Source) {
	for _, s := range credentials {
		sources = append(sources, s.UsedBy(principal))
	}
	return append(sources, lifecycle.FromUnrecorded.Of(principal))
}

// reportDenial requires the permission that allows any RevokeSources. A team lead's report depends on
// what was derived from the credential, so it remains a request of its own.
func reportDenial(p *lifecycle.Principal, c *command.AddPrincipal) string {
	if len(c.Compromised) == 0 || denial(p, permission.TokenEdit, "") == "" {
		return ""
	}
	return "only an admin of all keys can remove and report a credential in one request: remove it, and then report it"
}

// reportRemoved applies the report in c, after its principal was written. old is the replaced row.
func (x *tx) reportRemoved(old *lifecycle.Principal, c *command.AddPrincipal) Outcome {
	if len(c.Compromised) == 0 {
		return Outcome{}
	}
	for _, s := range c.Compromised {
		if !slices.Contains(CredentialsOf(old), s) {
			return refuse(Invalid, old.Name, "%s does not have the credential %s", old.Name, s)
		}
		if x.hasCredential(old.Name, s) {
			return refuse(IllegalTransition, old.Name, "%s could still authenticate as %s: remove it in every form", s, old.Name)
		}
	}
	x.reportCredentials(old.Name, c.Compromised)
	return Outcome{}
}

func (x *tx) reportCredentials(principal string, credentials []lifecycle.Source) {
	x.revokeSources(&command.RevokeSources{Sources: ReportedSources(principal, credentials)})
	x.openFence(EventPrincipalChanged, "", nil, principal)
}

// hasCredential reports whether a credential authenticates as the principal.
func (x *tx) hasCredential(principal string, s lifecycle.Source) bool {
	p := x.principal(principal)
	return p != nil && slices.Contains(CredentialsOf(p), s)
}

// applyProposedReports reports the credentials that a principal has just lost, if an open proposal calls
// them compromised. That proposal can no longer be executed, because the principal has changed.
// proposed is from before the change, which may revoke the requester too. reported has the credentials
// that the change itself reports.
func (x *tx) applyProposedReports(principal string, proposed []PendingReport, reported []lifecycle.Source) {
	var removed []lifecycle.Source
	for _, report := range proposed {
		if s := report.Credential; !x.hasCredential(principal, s) && !slices.Contains(reported, s) && !slices.Contains(removed, s) {
			removed = append(removed, s)
		}
	}
	if len(removed) > 0 {
		x.reportCredentials(principal, removed)
	}
}

func (x *tx) proposedReports(principal string) (reports []PendingReport) {
	if x.Cluster().Format < command.Format9 {
		return nil
	}
	for _, p := range list[lifecycle.Proposal](x.freeze(), TableProposals, proposalWaits) {
		if p.Subject != principal || denial(x.principal(p.RequestedBy), permission.TokenEdit, "") != "" {
			continue
		}
		if _, o := x.findOpenProposal(p.ID); o.OK() {
			reports = append(reports, x.pendingReportsOf(p)...)
		}
	}
	return reports
}

// ProposedReports returns the reports that take effect with any removal of their credential: those in
// the principal's open proposals, while the requester still has the permission.
func (v *View) ProposedReports(principal string) []PendingReport {
	return v.tx().proposedReports(principal)
}

// CompromisedIn returns the credentials that a proposal reports as compromised. They belong to its subject.
func CompromisedIn(p *lifecycle.Proposal) []lifecycle.Source {
	var plan command.AddPrincipal
	if command.Kind(p.PlanKind) != plan.Kind() || command.Unmarshal(p.PlanBody, &plan) != nil {
		return nil
	}
	return plan.Compromised
}

// unreported returns the credentials in CompromisedIn that were not reported after p was opened. It
// compares log positions, because the earlier report of a JWT rule can have the same time.
func (r rows) unreported(p *lifecycle.Proposal) []lifecycle.Source {
	return slices.DeleteFunc(CompromisedIn(p), func(s lifecycle.Source) bool {
		for _, covering := range r.coveringSources(s.UsedBy(p.Subject)) {
			report := get[lifecycle.RevokedSource](r.hot, TableRevokedSources, string(covering))
			if report != nil && report.At >= p.OpenedAt && report.Rev > p.OpenedIndex {
				return true
			}
		}
		return false
	})
}

// proposalDetail describes a proposal in its events, which notifications show.
func proposalDetail(p *lifecycle.Proposal) string {
	detail := string(p.Verb) + " " + p.Subject
	switch compromised := CompromisedIn(p); len(compromised) {
	case 0:
		return detail
	case 1:
		return detail + " (compromised: " + string(compromised[0]) + ")"
	default:
		return detail + " (compromised: " + string(compromised[0]) + " and others)"
	}
}

// A PendingReport is a credential that a proposal calls compromised, and that has not been reported since.
type PendingReport struct {
	Proposal   *lifecycle.Proposal // its subject is the principal
	Credential lifecycle.Source
	Works      bool // the principal still has it
}

// PendingReportsOf returns the pending reports of one proposal, which may have ended.
func (v *View) PendingReportsOf(p *lifecycle.Proposal) []PendingReport {
	return v.tx().pendingReportsOf(p)
}

func (x *tx) pendingReportsOf(p *lifecycle.Proposal) (reports []PendingReport) {
	for _, s := range x.unreported(p) {
		reports = append(reports, PendingReport{Proposal: p, Credential: s, Works: x.hasCredential(p.Subject, s)})
	}
	return reports
}

// MayWithdrawReport reports whether the caller may withdraw a proposal that was rejected or has expired,
// to end its pending reports after a false alarm. That takes the requester, or an admin other than the
// principal whose credential may be stolen.
func (v *View) MayWithdrawReport(p *lifecycle.Proposal, caller lifecycle.Owner) bool {
	return v.tx().mayWithdrawReport(p, caller)
}

func (x *tx) mayWithdrawReport(p *lifecycle.Proposal, caller lifecycle.Owner) bool {
	if (p.Status != lifecycle.ProposalRejected && p.Status != lifecycle.ProposalExpired) || len(x.unreported(p)) == 0 {
		return false
	}
	return p.Owner().Same(caller) || (caller.Principal != p.Subject && denial(x.principal(caller.Principal), permission.TokenEdit, "") == "")
}

// PendingReports returns one pending report for each credential: that of its newest open proposal, or
// else of its newest one. Withdrawn proposals do not count. Rejected ones do, because the stolen
// credential may be an approver's.
func (v *View) PendingReports() (reports []PendingReport) {
	newest := map[lifecycle.Source]PendingReport{}
	x := v.tx()
	add := func(p *lifecycle.Proposal) bool {
		if p.Status == lifecycle.ProposalWithdrawn {
			return true
		}
		for _, report := range x.pendingReportsOf(p) {
			use := report.Credential.UsedBy(p.Subject)
			other := newest[use].Proposal
			if other == nil || other.Status.Ended() != p.Status.Ended() || other.OpenedIndex < p.OpenedIndex {
				newest[use] = report
			}
		}
		return true
	}
	v.EndedProposals("", add)
	for _, p := range v.Proposals() { // after the ended ones, which they replace
		add(p)
	}
	for _, use := range slices.Sorted(maps.Keys(newest)) {
		reports = append(reports, newest[use])
	}
	return reports
}
