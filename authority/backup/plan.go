package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Plan withdraws again, on top of an older state, what evidence says was withdrawn.
type Plan struct {
	Commands []command.Body          // in the order in which they are applied
	Proven   int                     // how many of them withdraw what is proven; they come first
	Manual   []Manual                // what an admin has to look at
	Unproven []Manual                // withdrawals for which a suspension or hold stands in
	Lost     []lifecycle.LostVersion // withdrawn ones that the state does not have

	Reapplied []Withdrawal // one record for each subject that Withdrawn counts

	Compromised []string          // kids that were compromised and that the state does not have
	CRLs        []command.LostCRL // numbers of imported CRLs

	Withdrawn int // versions, certificates, principals and other subjects that lose trust again
	Suspended int // versions and certificates that are suspended without proof
}

// Manual is a withdrawal that the plan repeats only in part, or not at all.
type Manual struct {
	Withdrawal
	Why  string
	Next string // command with which an admin goes on
}

// Plan returns the commands that reapply the evidence, and applies them to the trial. Unproven
// evidence can only suspend a version or put a certificate on hold. The trial must have at least
// command.MinServedFormat.
func (e *Evidence) Plan(t *state.Trial, head command.Header) (Plan, error) {
	p := &planner{trial: t, head: head, reported: map[string]bool{}}
	proven, err := outstanding(t.View(), withoutCompromisedLifts(e.Proven), false)
	if err != nil {
		return Plan{}, err
	}
	unproven, err := outstanding(t.View(), e.Unproven, true)
	if err != nil || len(proven)+len(unproven) == 0 {
		return Plan{}, err
	}
	proven, unproven = p.reportNewer(proven), p.reportNewer(unproven)
	p.noteLost(proven, unproven)
	if p.Withdrawn, err = p.reapply(proven); err != nil {
		return Plan{}, err
	}
	p.Proven = len(p.Commands)
	for _, w := range proven {
		if target := w.Record.Target(); p.affected[target] {
			delete(p.affected, target)
			p.Reapplied = append(p.Reapplied, w)
		}
	}
	holds, err := p.precautions(unproven)
	if err != nil {
		return Plan{}, err
	}
	if p.Suspended, err = p.reapply(holds); err != nil {
		return Plan{}, err
	}
	err = p.listUnproven(unproven)
	return p.Plan, err
}

// RevokesAdmin reports whether the plan has revoked p, a principal of its trial, or has taken p's admin
// role instead because the approval rules depend on p.
func (e *Evidence) RevokesAdmin(p *lifecycle.Principal) bool {
	if p.RevokedAt != 0 {
		return true
	}
	if slices.ContainsFunc(p.Grants, func(g lifecycle.Grant) bool { return g.Role == lifecycle.Admin }) {
		return false // the cluster's last admin keeps the role
	}
	return slices.ContainsFunc(e.Proven, func(w Withdrawal) bool {
		return w.Record.Kind == lifecycle.PrincipalRevoked && w.Record.Name == p.Name
	})
}

// outstanding returns the withdrawals that the state lacks and that no later record has lifted. If
// sameSigner is set, a node can lift only what it has reported itself.
func outstanding(v *state.View, all []Withdrawal, sameSigner bool) (out []Withdrawal, err error) {
	lifts, moved := map[string][]Withdrawal{}, map[string]bool{}
	for _, w := range slices.Backward(all) {
		target := w.Record.Target()
		if w.Record.Kind == lifecycle.AlgorithmChanged { // only a key's last algorithm matters
			if moved[target] {
				continue
			}
			moved[target] = true
		}
		if w.Record.Kind.Lifts() {
			lifts[target] = append(lifts[target], w)
			continue
		}
		known, err := v.HasWithdrawal(w.Record)
		if err != nil {
			return nil, err
		}
		lifted := slices.ContainsFunc(lifts[target], func(l Withdrawal) bool {
			return w.Record.LiftedBy(l.Record) && (!sameSigner || l.Signer == w.Signer)
		})
		if !known && !lifted {
			out = append(out, w)
		}
	}
	slices.Reverse(out)
	return out, nil
}

type planner struct {
	Plan
	trial    *state.Trial
	head     command.Header
	reported map[string]bool
	affected map[string]bool // by the current call of reapply
}

// do adds a command that the state must accept.
func (p *planner) do(body command.Body) (state.Outcome, error) {
	o, err := p.trial.Do(&command.Command{Header: p.head, Body: body})
	p.Commands = append(p.Commands, body)
	return o, errors.Join(err, o.Err())
}

// reportNewer reports the records that the state's format cannot hold, and returns the others.
func (p *planner) reportNewer(list []Withdrawal) (others []Withdrawal) {
	format := p.trial.View().Cluster().Format
	for _, w := range list {
		if command.WithdrawalFormat(w.Record) > format {
			p.report(w, "this state is from before an upgrade, and cannot reapply the change: repeat it")
		} else {
			others = append(others, w)
		}
	}
	return others
}

// noteLost lists what the state does not have but must remember. The key pairs of a lost version
// may still be in the key stores, so unproven evidence blocks the version too.
func (p *planner) noteLost(proven, unproven []Withdrawal) {
	v, seen := p.trial.View(), map[lifecycle.LostVersion]bool{}
	for _, w := range slices.Concat(proven, unproven) {
		l := lifecycle.LostVersion{Key: w.Record.Key, Version: w.Record.Version}
		if w.Record.BlocksVersion() && v.Version(l.Key, l.Version) == nil && !seen[l] {
			seen[l], p.Lost = true, append(p.Lost, l)
		}
		for _, k := range w.Record.PublicKeys { // skipping CRL numbers is harmless, so it needs no proof
			if w.Record.Kind == lifecycle.CRLImported {
				p.CRLs = append(p.CRLs, command.LostCRL{KID: k.KID, Imported: min(w.Record.CRLNumber, lifecycle.MaxImportedCRLNumber)})
			}
		}
	}
	for _, w := range proven {
		for _, k := range w.Record.PublicKeys {
			if w.Record.Reason.IsCompromise() && v.VersionByKID(k.KID) == nil {
				p.Compromised = append(p.Compromised, k.KID)
			}
		}
	}
	slices.Sort(p.Compromised)
	p.Compromised = slices.Compact(p.Compromised)
}

// reapply adds the commands for a list, and returns how many subjects they affect.
func (p *planner) reapply(list []Withdrawal) (int, error) {
	p.affected = map[string]bool{}
	for len(list) > 0 {
		batch := p.nextBatch(list)
		o, err := p.do(batch)
		if err != nil {
			return 0, fmt.Errorf("reapply %s: %w", list[0].Record, err)
		}
		for i, g := range o.Groups {
			if g.Reapplied() {
				p.affected[list[i].Record.Target()] = true
			}
			if err := p.review(list[i], g); err != nil {
				return 0, err
			}
		}
		list = list[len(batch.Records):]
	}
	return len(p.affected), nil
}

// maxBatch keeps a batch's search for other certificates of compromised keys within the limits of
// one entry.
const maxBatch = 128

// nextBatch returns a command for the start of list. An entry has one fence, so the batch ends at
// the first record that may open one.
func (p *planner) nextBatch(list []Withdrawal) *command.ReapplyWithdrawals {
	v, batch, size := p.trial.View(), new(command.ReapplyWithdrawals), 0
	for i, w := range list[:min(len(list), maxBatch)] {
		r := w.Record
		if size += len(command.Marshal(r)); i > 0 && size > command.MaxEntryBytes/2 {
			break
		}
		batch.Records = append(batch.Records, *r)
		if lost := r.BlocksVersion() && v.WithdrawnVersion(r) == nil; r.Certificate == nil && !lost {
			break
		}
	}
	return batch
}

// precautions returns reversible substitutes for unproven withdrawals, and reports those that have
// none. The substitutes have no entry, so proof that turns up later is still applied.
func (p *planner) precautions(unproven []Withdrawal) (holds []Withdrawal, err error) {
	v := p.trial.View()
	for _, w := range unproven {
		r := w.Record
		hold := lifecycle.Withdrawal{Kind: r.Kind, Key: r.Key, At: min(cmp.Or(r.RevokedAt, r.At), p.head.At),
			Comment: fmt.Sprintf("an unproven withdrawal in %+.80q", w.File)}
		switch {
		case r.BlocksVersion():
			if version := v.WithdrawnVersion(r); version != nil {
				hold.Kind, hold.Key, hold.Version = lifecycle.VersionSuspended, version.Key, version.Number
				w.Record = &hold
				holds = append(holds, w)
			}
		case r.Kind == lifecycle.CertificateRevoked:
			c := *r.Certificate
			c.Scope = lifecycle.ScopeUnset
			hold.Reason, hold.Certificate = lifecycle.CertificateHold, &c
			w.Record = &hold
			holds = append(holds, w)
		default:
			o := state.DryRun(v, &command.Command{Header: p.head, Body: &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{*r}}})
			if !o.OK() {
				return nil, fmt.Errorf("check %s: %w", r, o.Err())
			}
			if g := o.Groups[0]; g.Code == state.OK || g.NeedsReview() || overridesBuiltin(r, g) || p.removalCommand(r) != "" {
				p.report(w, "no member that this state knows has signed it")
			}
		}
	}
	return holds, nil
}
