package backup

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// notePendingReports records the proposals to remove a compromised credential that other has and v
// lacks. A proposal withdraws nothing, so it is in no withdrawal file.
func (e *Evidence) notePendingReports(v, other *state.View) {
	e.pending = slices.DeleteFunc(e.pending, func(r state.PendingReport) bool {
		p := other.Proposal(r.Proposal.ID)
		return p != nil && p.Status == lifecycle.ProposalWithdrawn
	})
	for _, r := range other.PendingReports() {
		if v.Proposal(r.Proposal.ID) == nil {
			e.pending = append(e.pending, r)
		}
	}
}

// LostReports describes the lost proposals to remove a compromised credential that still works in v,
// the state after the plan's commands.
func (e *Evidence) LostReports(v *state.View) (lines []string) {
	for _, r := range e.pending {
		p := v.Principal(r.Proposal.Subject)
		if p == nil || p.RevokedAt != 0 || !slices.Contains(state.CredentialsOf(p), r.Credential) {
			continue
		}
		lines = append(lines, fmt.Sprintf("%s was to remove the compromised credential %s of %s, which still works. "+
			"Next: chancery principal ungrant %[3]s --compromised, with its --ssh-key, --cert-of or --jwt", r.Proposal.ID, r.Credential, p.Name))
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
