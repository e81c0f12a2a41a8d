package rotation

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// destroySlack is added to the waiting period of a planned destruction, because Apply
// counts the period from the log entry, which comes a little later.
const destroySlack = 10 * lifecycle.Second

// planRetired plans the end of a version that no longer signs: it leaves the trust set, and
// if the policy says so, its keys are destroyed.
func (p *planner) planRetired(k *lifecycle.Key, v *lifecycle.Version) {
	switch {
	case v.DestroyAt != 0:
		if !v.Erasing && !p.erased(v) && p.due(v.DestroyAt) {
			p.add(stepID{key: k.ID, version: v.Number}, &command.BeginErasure{Key: k.ID, Version: v.Number}, "its waiting period is over", state.RefVersion(v))
			return
		}
	case p.shouldDestroy(k, v):
		at := max(p.now.Add(k.Policy.DestroyWait), p.view.ListedUntil(k.ID, v.Number))
		p.add(stepID{key: k.ID, version: v.Number}, &command.ScheduleDestroy{Key: k.ID, Version: v.Number, DestroyAt: at.Add(destroySlack), Comment: "out of the trust set"},
			"it is out of the trust set", state.RefKey(k), state.RefVersion(v))
		return
	case k.Pause == nil && p.due(p.view.ErasureDueAt(k, v)) && p.view.SamplesStored(v):
		p.add(stepID{key: k.ID, version: v.Number}, &command.BeginErasure{Key: k.ID, Version: v.Number, VerifyOnly: true},
			"it is superseded and its waiting period is over", state.RefKey(k), state.RefVersion(v))
		return
	}
	if v.State != lifecycle.Deactivated || !v.InTrustSet() || k.Pause != nil {
		return
	}
	if g := p.gate(k, v, lifecycle.GateWithdraw); g.Open {
		why := p.whyWithdraw(k, g)
		p.add(stepID{key: k.ID, version: v.Number}, &command.WithdrawVersion{Key: k.ID, Version: v.Number, Comment: why}, why, state.RefKey(k), state.RefVersion(v))
	}
}

func (p *planner) whyWithdraw(k *lifecycle.Key, g state.Gate) string {
	switch {
	case g.Skip != nil:
		return g.Skip.By + " skipped the gate before it"
	case g.Confirmed && (g.OpensAt == 0 || g.OpensAt > p.now):
		return "every required consumer does without it"
	}
	return fmt.Sprintf("its verify window of %s is over", k.Policy.VerifyWindow)
}

// shouldDestroy reports whether the plan schedules the destruction of the version now.
func (p *planner) shouldDestroy(k *lifecycle.Key, v *lifecycle.Version) bool {
	return p.view.DestroyedByPolicy(k, v) && k.Pause == nil && !p.needsApproval(k, v)
}

// needsApproval reports whether a rule requires approvals for the destruction of the
// version.
func (p *planner) needsApproval(k *lifecycle.Key, v *lifecycle.Version) bool {
	return p.view.RuleFor(&command.ScheduleDestroy{Key: k.ID, Version: v.Number}) != nil
}

// erased reports whether all keys of a compromised version are erased. Its state stays
// "compromised", so it does not tell.
func (p *planner) erased(v *lifecycle.Version) bool {
	return v.State == lifecycle.Compromised && !slices.ContainsFunc(p.view.Instances(v.Key, v.Number), func(i *lifecycle.Instance) bool {
		return !i.IsErased() && !p.removed(i.Node)
	})
}
