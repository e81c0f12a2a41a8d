package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
)

// review handles what the state machine could not reapply. It does not know the built-in profiles,
// so they are compared here.
func (p *planner) review(w Withdrawal, g state.GroupOutcome) error {
	r := w.Record
	switch {
	case overridesBuiltin(r, g):
		return p.overrideBuiltin(w)
	case !g.NeedsReview() && p.removalCommand(r) != "":
		p.report(w, p.removalCaveat(r))
	case p.changesIssuer(r) && (g.NeedsReview() || p.reported[r.Target()]):
		p.reportIssuer(w, g)
	case !g.NeedsReview():
		return nil
	case r.Kind == lifecycle.ProfileDropped && pki.Builtin(r.Name) == nil:
		return p.doOrReport(w, &command.DropProfile{Name: r.Name})
	case r.Kind == lifecycle.ProfileDropped:
		if old := p.trial.View().Profile(r.Name); old != nil {
			return p.restrictProfile(w, &old.ProfileTerms, &pki.Builtin(r.Name).Terms, g.Detail)
		}
	case r.Kind == lifecycle.ProfileNarrowed:
		p.reportProfile(w, g.Detail)
	default:
		p.report(w, g.Detail)
	}
	return nil
}

// overrideBuiltin reapplies a change of a profile for which the state uses the built-in one.
func (p *planner) overrideBuiltin(w Withdrawal) error {
	const why = "the built-in profile applies again: repeat the change"
	r, builtin := w.Record, &pki.Builtin(w.Record.Name).Terms
	switch {
	case r.Remaining == nil || r.Remaining.Profile == nil:
		p.reportProfile(w, why)
		return nil
	case !r.Remaining.Profile.Exceeds(builtin) && !p.disables(builtin, r.Remaining.Profile):
		return p.doOrReport(w, &command.SetProfile{Name: r.Name, Terms: *r.Remaining.Profile})
	}
	return p.restrictProfile(w, builtin, r.Remaining.Profile, why)
}

func (p *planner) disables(old, limit *lifecycle.ProfileTerms) bool {
	terms := p.trial.View().IntersectProfile(old, limit)
	return terms.Disabled() && !limit.Disabled()
}

// restrictProfile narrows old towards limit and reports the result. why is the report if old
// already is within limit.
func (p *planner) restrictProfile(w Withdrawal, old, limit *lifecycle.ProfileTerms, why string) error {
	terms := p.trial.View().IntersectProfile(old, limit)
	if !old.Exceeds(&terms) {
		p.reportProfile(w, why)
		return nil
	}
	p.reportProfile(w, cmp.Or(state.ProfileCaveat(&terms, limit), why))
	return p.doOrReport(w, &command.SetProfile{Name: w.Record.Name, Terms: terms})
}

// overridesBuiltin reports whether r changed a profile for which the state uses the built-in one.
func overridesBuiltin(r *lifecycle.Withdrawal, g state.GroupOutcome) bool {
	return r.Kind == lifecycle.ProfileNarrowed && g.Code == state.NotFound && pki.Builtin(r.Name) != nil
}

// doOrReport adds an ordinary command for a profile, which approval rules may reject. So does
// signed_changes=required, unless the trial belongs to a recovery, whose admin signs the command.
func (p *planner) doOrReport(w Withdrawal, body command.Body) error {
	if o := p.trial.DryRun(&command.Command{Header: p.head, Body: body}); !o.OK() {
		p.reportProfile(w, "the profile still allows what the change removed: "+o.Detail)
		return nil
	}
	p.affected[w.Record.Target()] = true
	_, err := p.do(body)
	return err
}

// reportProfile replaces the profile's earlier step, because a later change may have disabled it.
func (p *planner) reportProfile(w Withdrawal, why string) {
	subject := w.Record.Target()
	p.Manual = slices.DeleteFunc(p.Manual, func(m Manual) bool { return m.Record.Target() == subject })
	delete(p.reported, subject)
	p.report(w, why)
}

// changesIssuer reports whether r has new settings for an issuer that exists.
func (p *planner) changesIssuer(r *lifecycle.Withdrawal) bool {
	return r.Kind == lifecycle.IssuerNarrowed && r.Remaining != nil && r.Remaining.Issuer != nil && p.trial.View().Issuer(r.Key) != nil
}

// reportIssuer reports how an issuer gets its lost limits back. It replaces the issuer's earlier
// step, whose limits are out of date.
func (p *planner) reportIssuer(w Withdrawal, g state.GroupOutcome) {
	v, limit := p.trial.View(), w.Record.Remaining.Issuer
	is := v.Issuer(w.Record.Key)
	have, want := pki.ScopeOfTerms(&is.IssuerTerms), pki.ScopeOfTerms(limit)
	step := Manual{Withdrawal: w, Why: g.Detail, Next: "chancery " + nextCommand(w.Record)}
	switch changes := have.Changes(want); {
	case len(changes) > 0:
		step.Why = fmt.Sprintf("issuer %s has lost a change of its limits (%s): repeat it, then renew its CA certificate", is.Name, strings.Join(changes, "; "))
		if flags := scopeFlags(have, want); len(flags) > 0 {
			step.Next = fmt.Sprintf("chancery issuer set %s %s", is.Name, strings.Join(flags, " "))
		}
	case g.Reapplied() || !g.NeedsReview():
		step.Why = fmt.Sprintf("the limits of issuer %s are set again, but take effect only with its next CA certificate", is.Name)
		if v.EnforcesLimitSettings() {
			step.Why = fmt.Sprintf("the limits of issuer %s apply again, but verifiers enforce them only with its next CA certificate", is.Name)
		}
		if is.Kind != lifecycle.RootIssuer {
			step.Next = hint.Recertify(v, is)
		}
	}
	subject := w.Record.Target()
	p.Manual = append(slices.DeleteFunc(p.Manual, func(m Manual) bool { return m.Record.Target() == subject }), step)
	p.reported[subject] = true
}

// scopeFlags returns the flags of issuer set that change have to want. Excluded names have no flag.
func scopeFlags(have, want pki.CAScope) (flags []string) {
	add := func(flag string, old, values []string) {
		if slices.Equal(old, values) {
			return
		}
		if len(values) == 0 {
			values = []string{"none"}
		}
		for _, value := range values {
			flags = append(flags, flag, shell.QuoteAlways(value))
		}
	}
	add("--path-len", []string{fmt.Sprint(have.PathLen)}, []string{fmt.Sprint(want.PathLen)})
	add("--permit-dns", have.Names.PermittedDNS, want.Names.PermittedDNS)
	add("--permit-ip", have.Names.PermittedIPs, want.Names.PermittedIPs)
	add("--permit-email", have.Names.PermittedEmails, want.Names.PermittedEmails)
	add("--permit-uri", have.Names.PermittedURIs, want.Names.PermittedURIs)
	add("--extended-usage", have.ExtendedUsage, want.ExtendedUsage)
	return flags
}

// report adds a manual step, once per subject. The certificates of a lost CA key share one step.
func (p *planner) report(w Withdrawal, why string) {
	subject, next := w.Record.Target(), nextCommand(w.Record)
	if c := w.Record.Certificate; c != nil && p.trial.View().VersionByKID(c.ID.KID) == nil {
		subject, next = c.ID.KID, health.LostCACommand(p.trial.View(), w.Record)
	}
	if p.trial.View().LosesSignedChanges(w.Record) {
		subject, next = "signed_changes", "cluster set signed_changes=required"
	}
	if removal := p.removalCommand(w.Record); removal != "" {
		subject, next = removal, removal
	}
	if !p.reported[subject] {
		p.reported[subject] = true
		p.Manual = append(p.Manual, Manual{Withdrawal: w, Why: why, Next: "chancery " + next})
	}
}

func nextCommand(w *lifecycle.Withdrawal) string {
	name := cmp.Or(w.Name, string(w.Key))
	switch w.Kind {
	case lifecycle.CertificateRevoked:
		return fmt.Sprintf("cert revoke FILE --reason %s (FILE is the certificate with serial number %s)", w.Reason, w.Subject())
	case lifecycle.CertificateReleased:
		return "cert release " + w.Subject()
	case lifecycle.VersionResumed:
		return fmt.Sprintf("key resume %s --version %d", w.Key, w.Version)
	case lifecycle.PolicyNarrowed:
		return "key policy get " + name
	case lifecycle.ParentCRLImported:
		return "issuer import-crl " + name + " --parent --crl FILE"
	case lifecycle.IssuerNarrowed:
		return "issuer show " + name
	case lifecycle.PrincipalRevoked:
		return "principal revoke " + name
	case lifecycle.PrincipalNarrowed:
		return "principal show " + name
	case lifecycle.TokenRevoked, lifecycle.AccountRekeyed, lifecycle.AuthorizationDeactivated:
		return "token revoke " + name
	case lifecycle.SourceRevoked:
		return "cert list --source " + shell.Quote(name)
	case lifecycle.ProviderRemoved:
		return "idp remove " + name
	case lifecycle.ProviderNarrowed:
		return "idp show " + name
	case lifecycle.ProfileNarrowed:
		return "profile set " + name + " --file FILE"
	case lifecycle.ProfileDropped:
		return "profile show " + name
	case lifecycle.EnrollmentClosed, lifecycle.TestIdentityEnded:
		return "consumer show " + name
	case lifecycle.ProposalCanceled:
		return "proposal show " + name
	case lifecycle.ApprovalsChanged:
		return "cluster show"
	case lifecycle.OfflineKeysRemoved:
		if name == lifecycle.OfflineKeysOfKit {
			return "cluster set-kit --kit kit.pub (the public file of the newest kit)"
		}
		return "cluster set backup=JSON (with the current recipients)"
	case lifecycle.ACMESecretRevoked:
		return "acme rotate-secret --at-once"
	case lifecycle.NodeQuarantined, lifecycle.NodeRemoved, lifecycle.NodeSealed:
		return "node list"
	}
	return "key show " + name
}

// Restrictions returns the seals and the quarantine of a node, which may be nil. A restored node
// takes over that node's key store without them, so the plan must report them. They belong at the
// start of Evidence.Proven, where later records can lift them.
func Restrictions(n *lifecycle.Node, at lifecycle.Instant) (list []Withdrawal) {
	if n == nil {
		return nil
	}
	const source = "the backup"
	for _, s := range n.Seals {
		if s.LiftedAt == 0 {
			r := &lifecycle.Withdrawal{Kind: lifecycle.NodeSealed, Node: n.ID, Name: s.ID, Key: s.Key, At: s.At, By: s.By}
			list = append(list, newWithdrawal(r, source, n.Name))
		}
	}
	if n.Status == lifecycle.Quarantined && n.DrainedUntil == 0 {
		r := &lifecycle.Withdrawal{Kind: lifecycle.NodeQuarantined, Node: n.ID, Name: n.Name, At: at, By: source}
		list = append(list, newWithdrawal(r, source, n.Name))
	}
	return list
}
