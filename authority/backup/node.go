package backup

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func isCompromisedNode(w Withdrawal) bool {
	return w.Record.Kind == lifecycle.NodeRemoved && w.Record.Reason.IsCompromise()
}

// withoutCompromisedLifts drops the releases and resumptions that a compromised node reports. The
// older state still trusts that node, which could otherwise cancel what the others report.
func withoutCompromisedLifts(all []Withdrawal) []Withdrawal {
	all = slices.Clone(withRecords(all))
	compromised := map[lifecycle.NodeID]bool{}
	for _, w := range all {
		if isCompromisedNode(w) {
			compromised[w.Record.Node] = true
		}
	}
	return slices.DeleteFunc(all, func(w Withdrawal) bool { return w.Record.Kind.Lifts() && compromised[w.Signer] })
}

// effectiveFormat returns the lowest format in which reapplying a record has its full effect. Format 6
// stores the report of a person's sub, or of one principal's use of a credential, but never reads it.
func effectiveFormat(r *lifecycle.Withdrawal) uint64 {
	s := lifecycle.Source(r.Name)
	if r.Kind == lifecycle.SourceRevoked && (s.Principal() != "" || s.Kind() == lifecycle.FromPerson && lifecycle.PersonSub(s.Name()).Value() != "") {
		return command.Format7
	}
	return command.WithdrawalFormat(r)
}

// allowFormat raises the state to a format if that lets a recovery remove a node again, or reapply a
// record of that format. Otherwise the format stays, so that nodes with the previous release can still join.
func (p *planner) allowFormat(format uint64, proven []Withdrawal) error {
	v, raise := p.trial.View(), &command.RaiseFormat{Format: format}
	if v.Cluster().Format >= format {
		return nil
	}
	for _, w := range proven {
		removesNode := w.Record.Kind == lifecycle.NodeRemoved && format == command.Format6
		if !removesNode && effectiveFormat(w.Record) < format {
			continue
		}
		t, err := state.NewTrial(v)
		if err != nil {
			return err
		}
		if o, err := t.Do(&command.Command{Header: p.head, Body: raise}); err != nil || !o.OK() {
			return err // nil if this node's server has only run an earlier release
		}
		o := t.DryRun(&command.Command{Header: p.head, Body: &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{*w.Record}}})
		if o.OK() && (o.Groups[0].Reapplied() || w.Record.HasImportedKID()) {
			_, err := p.do(raise)
			return err
		}
	}
	return nil
}

// removalCommand returns the command that completes the removal of a node, or "" if r is no removal
// or nothing is missing. A record from before format 6 has no reason and may be a compromise.
func (p *planner) removalCommand(r *lifecycle.Withdrawal) string {
	v := p.trial.View()
	n := v.Node(r.Node)
	if r.Kind != lifecycle.NodeRemoved || n == nil || n.Compromised || n.ID == p.head.Node {
		return ""
	}
	name := n.Name
	if v.NodeByName(name).ID != n.ID { // a newer node has its name
		name = string(n.ID)
	}
	switch {
	case r.Reason != lifecycle.CessationOfOperation:
		return "node remove " + name + " --compromised"
	case n.Status != lifecycle.Removed:
		return "node remove " + name
	}
	return ""
}

// removalCaveat explains why removalCommand is needed.
func (p *planner) removalCaveat(r *lifecycle.Withdrawal) string {
	const unknown = "the evidence does not record whether the node was compromised; if it was not, "
	switch removed := p.trial.View().Node(r.Node).Status == lifecycle.Removed; {
	case r.Reason != "":
		return "this state format cannot reapply the removal"
	case removed:
		return unknown + "do nothing"
	}
	return unknown + "omit --compromised"
}
