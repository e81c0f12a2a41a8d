package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
)

// pendingReports reports the compromised credentials whose removal has not been approved.
func (p *problems) pendingReports() {
	for _, r := range p.View.PendingReports() {
		level := warning
		if r.Works {
			level = critical
		}
		message, hint := DescribePendingReport(p.View, r)
		hint += "; if it was a false alarm, run chancery proposal withdraw " + r.Proposal.ID
		p.add(level, codeCompromisePending, r.Proposal.Subject, hint, "%s", message)
	}
}

// DescribePendingReport says what a compromised credential can still do, and how to stop that.
func DescribePendingReport(v *state.View, r state.PendingReport) (message, hint string) {
	p, name := r.Proposal, r.Proposal.Subject
	status := "has not been applied"
	switch {
	case p.Status == lifecycle.ProposalExpired:
		status = "has expired"
	case p.Status.Ended():
		status = "was " + string(p.Status) + " by " + p.EndedBy
	case !v.IsProposalCurrent(p):
		status = "is out of date"
	case p.Status == lifecycle.ProposalOpen:
		status = "is waiting for approval"
	}
	effect := "still works"
	if !r.Works {
		effect = "was removed, but what was derived from it is still valid"
	}
	message = fmt.Sprintf("the compromised credential %s of %s %s: proposal %s %s", r.Credential, name, effect, p.ID, status)

	again := fmt.Sprintf("run chancery principal ungrant %s %s --compromised", name, credentialFlag(r.Credential))
	switch {
	case v.Principal(name).RevokedAt != 0:
		return message, "run chancery principal revoke " + name + " --compromised"
	case !r.Works:
		return message, again
	case !v.IsProposalCurrent(p):
		return message, again + " again; " + EndAccessHint(v, p.RequestedBy, name)
	}
	return message, EndAccessHint(v, p.RequestedBy, name)
}

func credentialFlag(s lifecycle.Source) string {
	switch s.Kind() {
	case lifecycle.FromSSHKey:
		return "--ssh-key FILE"
	case lifecycle.FromJWTRule:
		return "--jwt RULE"
	default:
		return "--cert-of FILE"
	}
}

// EndAccessHint returns a command with which the actor can end or limit a principal's access without
// approval. It tries each, because neither the last admin nor a required approver can be revoked.
func EndAccessHint(v *state.View, actor, name string) string {
	succeeds := func(body command.Body) bool {
		return state.CheckCommand(v, &command.Command{Body: body, Header: command.Header{At: v.Clock(), Actor: actor}}) == nil
	}
	if succeeds(&command.RevokePrincipal{Name: name}) {
		return fmt.Sprintf("to end all access of %[1]s at once and permanently, run chancery principal revoke %[1]s --compromised", name)
	}
	const breakGlass = "an admin in the break_glass setting can remove the credential at once with --break-glass REASON"
	p, flags := v.Principal(name), ""
	limited := command.PrincipalRecord{Name: name, Kind: p.Kind, SSHKeys: p.SSHKeys, Certs: p.Certs, Identities: p.Identities, SSOOnly: p.SSOOnly}
	limited.Grants = slices.DeleteFunc(slices.Clone(p.Grants), func(g lifecycle.Grant) bool { return g.Role != lifecycle.Approver })
	for _, g := range p.Grants {
		if !slices.Contains(limited.Grants, g) {
			flags += " --role " + shell.Quote(g.String())
		}
	}
	if flags != "" && succeeds(&command.AddPrincipal{Principal: limited, Replace: true}) {
		return fmt.Sprintf("an approval rule needs %[1]s; to remove its other roles at once, run chancery principal ungrant %[1]s%s, and then request the removal again; %s", name, flags, breakGlass)
	}
	return name + " cannot be revoked, because it is the last admin or an approval rule needs it; " + breakGlass
}
