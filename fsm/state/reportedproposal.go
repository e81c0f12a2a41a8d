package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ProposalsEndedBy returns the open proposals that end if d.Sources are compromised.
func (r rows) ProposalsEndedBy(d *Derived) (ended []*lifecycle.Proposal) {
	if r.Cluster().Format < command.Format10 {
		return nil
	}
	for _, p := range list[lifecycle.Proposal](r.hot, TableProposals, proposalWaits) {
		if r.openedWith(p, d) {
			ended = append(ended, p)
		}
	}
	return ended
}

// openedWith reports whether p was opened with one of d.Sources. If it does not record its credential,
// every credential of its requester counts.
func (r rows) openedWith(p *lifecycle.Proposal, d *Derived) bool {
	if d.IncludesPerson(p.Person, p.PersonSub) {
		return true
	}
	with := p.OpenedWith
	if with == nil || with.Source == "" {
		return r.includesCredentialOf(d, p.RequestedBy)
	}
	return d.includesCaller(with.By, with.Source) || d.Includes(with.Root) || d.IncludesPerson(with.Person, with.PersonSub)
}

// ProposalsOfEarlierReports returns the open proposals whose credential was reported before format 10.
// They end when the format is raised.
func (v *View) ProposalsOfEarlierReports() (ended []*lifecycle.Proposal) {
	proposals := list[lifecycle.Proposal](v.hot, TableProposals, proposalWaits)
	if len(proposals) == 0 {
		return nil
	}
	reports := v.reports("")
	for _, p := range proposals {
		var later []lifecycle.Source
		for _, report := range reports {
			if report.At >= p.OpenedAt && report.Rev > p.OpenedIndex {
				later = append(later, report.Source)
			}
		}
		if len(later) > 0 && v.openedWith(p, v.DerivedFrom(later...)) {
			ended = append(ended, p)
		}
	}
	return ended
}

// endReportedProposal rejects p. A withdrawal would also end the reports that p itself contains.
func (x *tx) endReportedProposal(p *lifecycle.Proposal) {
	x.endProposal(p, lifecycle.ProposalRejected, "the credential of its requester was reported as compromised")
}

// proposerCredential returns the credential that opened the proposal which this entry executes. It
// returns nil if there is no such proposal, or if it does not record one.
func (x *tx) proposerCredential() *lifecycle.Registration {
	if x.proposalID == "" {
		return nil
	}
	return x.Proposal(x.proposalID).OpenedWith
}
