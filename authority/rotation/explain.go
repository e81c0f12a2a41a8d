package rotation

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Phase is the phase of a version in its rotation, and for a key that of its current
// version.
type Phase string

const (
	Prepared   Phase = "prepared"    // the next version is being made
	Published  Phase = "published"   // the next version stands before the gate activate
	Idle       Phase = "idle"        // a version signs and no successor is under way
	Held       Phase = "suspended"   // nothing signs: the version is on hold
	Ended      Phase = "ended"       // nothing signs, and nothing will by itself
	Retired    Phase = "deactivated" // still verified: it stands before the gate withdraw
	Withdrawn  Phase = "withdrawn"   // out of the trust set, its keys are kept
	Destroying Phase = "destroying"  // its keys are erased after the waiting period
	Erasing    Phase = "erasing"     // the nodes erase its keys
)

// Wait is something that the next step waits for.
type Wait struct {
	Kind    string            // "instance", "certificate", "lead", "window", "node", "consumer" or "operator"
	Name    string            // of the node or consumer, when there is one
	Owner   string            // who answers for it; "" = the owner of the key
	SinceAt lifecycle.Instant // 0 = unknown
	Detail  string
	Hint    string // a command that helps, "" = none
}

// ForSomebody reports whether the rotation waits for something other than time.
func ForSomebody(waits []Wait) bool {
	if len(waits) == 0 {
		return false
	}
	for _, w := range waits {
		if w.Kind == "lead" || w.Kind == "window" {
			return false // it is not late yet
		}
	}
	return true
}

// Progress says how far the rotation of a key has come.
type Progress struct {
	Phase      Phase
	Version    uint64            // the version that is under way or, when idle, signs
	Next       string            // verb of the next step: "publish", "activate", "prepare", "withdraw", "destroy", "erase"; "" = none by itself
	EarliestAt lifecycle.Instant // of Next; 0 = unknown, or never
	WaitsFor   []Wait
	Pause      *lifecycle.Pause // of the key: no step is taken but erasures
	Retiring   []Progress       // of a key: older versions on their way out, oldest first
}

// Explain returns how far the rotation of a key has come and what it waits for. An unknown
// key counts as ended.
func Explain(view *state.View, name lifecycle.KeyID, now lifecycle.Instant) Progress {
	k := view.Key(name)
	if k == nil {
		return Progress{Phase: Ended}
	}
	p := newPlanner(view, now)
	// Only the leader knows which nodes it waits for. Had it given up on them, the version would be active.
	p.reachable = func(lifecycle.NodeID) bool { return true }
	versions := view.Versions(name)
	pr := p.explainCurrent(k, versions)
	pr.Pause = k.Pause
	for _, v := range versions {
		if r, going := p.explainRetired(k, v); going {
			pr.Retiring = append(pr.Retiring, r)
		}
	}
	return pr
}

// explainCurrent explains the version that matters now.
func (p *planner) explainCurrent(k *lifecycle.Key, versions []*lifecycle.Version) Progress {
	var active, held *lifecycle.Version
	for _, v := range versions {
		switch v.State {
		case lifecycle.PreActivation:
			return p.explainPending(k, v)
		case lifecycle.Active:
			active = v
		case lifecycle.Suspended:
			held = v
		}
	}
	switch {
	case active != nil:
		return p.explainActive(k, active, versions)
	case held != nil:
		return Progress{Phase: Held, Version: held.Number, WaitsFor: []Wait{onHold(k, held)}}
	}
	return Progress{Phase: Ended, WaitsFor: []Wait{{Kind: "operator", Detail: "no version signs",
		Hint: hint.Successor(p.view, k.ID)}}}
}

func onHold(k *lifecycle.Key, v *lifecycle.Version) Wait {
	return Wait{Kind: "operator", SinceAt: v.SinceAt, Detail: fmt.Sprintf("version %d is on hold", v.Number),
		Hint: fmt.Sprintf("chancery key resume %s --version %d", k.ID, v.Number)}
}

// waitForResume is what a paused plan waits for.
func waitForResume(k *lifecycle.Key) Wait {
	return Wait{Kind: "operator", Name: k.Pause.By, SinceAt: k.Pause.At, Detail: fmt.Sprintf("%s paused the plan: %s", k.Pause.By, k.Pause.Reason),
		Hint: fmt.Sprintf("chancery rotation resume %s", k.ID)}
}

// explainPending explains a version that is not active yet.
func (p *planner) explainPending(k *lifecycle.Key, v *lifecycle.Version) Progress {
	instances := p.view.Instances(k.ID, v.Number)
	pr := Progress{Phase: Prepared, Version: v.Number, Next: "publish"}
	if paused(k, v) {
		pr.WaitsFor = append(pr.WaitsFor, waitForResume(k))
	}
	enough := p.enoughReady(k, v, instances)
	if whyNoLead(k, v) != "" {
		pr.Next = "activate"
	}
	if v.PublishedAt != 0 {
		pr.Phase, pr.Next = Published, "activate"
		pr.EarliestAt = p.timeDone(k, v)
		if pr.EarliestAt > p.now {
			pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "lead", SinceAt: v.PublishedAt,
				Detail: fmt.Sprintf("verifiers get %s to load the new public keys", k.Policy.Lead)})
		}
		g := p.view.Gate(k, v, lifecycle.GateActivate, p.now)
		pr.WaitsFor = append(append(pr.WaitsFor, p.uncertified(k, v, g.Uncertified)...), waitsForConsumers(g.Holdouts, v.PublishedAt)...)
		enough = p.countUsable(k, v, instances) >= state.MinReady(k, v)
	} else if ready, _ := p.countInstances(instances); ready > 0 && k.Policy.MinReady == 0 && !v.Emergency {
		pr.EarliestAt = graceEnds(k, v, instances)
	}
	pr.WaitsFor = append(pr.WaitsFor, p.waitsForAlgorithm(k, v)...)
	if !enough {
		pr.WaitsFor = append(pr.WaitsFor, p.unready(k, v, instances)...)
	}
	return pr
}

// unready lists the instances that are not ready, with the reasons.
func (p *planner) unready(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) (out []Wait) {
	for _, i := range instances {
		if i.Condition == lifecycle.Ready && p.signs(i.Node) {
			continue
		}
		n := p.nodes[i.Node]
		w := Wait{Kind: "instance", Name: i.Node.Short(), SinceAt: i.IntentAt}
		if n != nil {
			w.Name = n.Name
		}
		w.Detail = fmt.Sprintf("instance on %s is %s since %s", w.Name, i.Condition, i.IntentAt)
		switch t := p.view.OpenTransfer(k.ID, v.Number, i.Node); {
		case t != nil && p.transferWaitsFor(t) == "":
			continue
		case t != nil:
			w.Detail += ": waiting for " + p.transferWaitsFor(t)
		case n != nil && !n.Signs():
			w.Detail = fmt.Sprintf("node %s does not sign", n.Name)
		case i.Detail != "":
			w.Detail += ": " + i.Detail
		}
		w.Hint = p.unreadyHint(v, i, w.Name)
		out = append(out, w)
	}
	if len(instances) == 0 || len(out) == 0 && k.Policy.MinReady > len(instances) {
		out = append(out, Wait{Kind: "node", SinceAt: v.Created.At,
			Detail: fmt.Sprintf("the policy wants %d ready instances, %d nodes have one", max(1, k.Policy.MinReady), len(instances)),
			Hint:   "chancery node promote NODE"})
	}
	return out
}

// explainActive explains a key without a rotation in progress.
func (p *planner) explainActive(k *lifecycle.Key, active *lifecycle.Version, versions []*lifecycle.Version) Progress {
	pr := Progress{Phase: Idle, Version: active.Number}
	for _, v := range versions {
		if v.State == lifecycle.Suspended && v.Number > active.Number {
			pr.WaitsFor = append(pr.WaitsFor, onHold(k, v))
		}
	}
	for _, i := range p.view.Instances(k.ID, active.Number) {
		if i.Condition == lifecycle.Pending && p.signs(i.Node) {
			pr.WaitsFor = append(pr.WaitsFor, p.unready(k, active, []*lifecycle.Instance{i})...)
		}
		if p.dueForAdmission(k, i) {
			pr.WaitsFor = append(pr.WaitsFor, p.waitsForAdmission(i)...)
		}
	}
	if p.view.SkipsRootCustodyChange(k.ID) && p.view.Version(k.ID, k.Newest).State != lifecycle.Suspended {
		pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "operator", Hint: "chancery key rotate " + string(k.ID) + " --custody shared --escrow FILE",
			Detail: fmt.Sprintf("the change of custody in version %d is not in effect: an admin of all keys must repeat it, or abandon it by rotating without --custody", k.Newest)})
	}
	if k.Policy.RotateEvery == 0 {
		return pr
	}
	if k.Pause != nil {
		pr.WaitsFor = append(pr.WaitsFor, waitForResume(k))
	}
	pr.Next, pr.EarliestAt = "prepare", state.RotationDueAt(k, active)
	if len(p.holders(k)) == 0 {
		pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "node", Detail: "no node that may hold an instance signs", Hint: "chancery node list"})
	}
	return pr
}

// explainRetired explains a version that has stopped signing. going is false if the plan
// has no further step for it.
func (p *planner) explainRetired(k *lifecycle.Key, v *lifecycle.Version) (pr Progress, going bool) {
	pr = Progress{Version: v.Number}
	switch {
	case v.Erasing:
		pr.Phase, pr.Next = Erasing, "destroy"
		pr.WaitsFor = p.unerased(k, v)
	case v.DestroyAt != 0 && v.State != lifecycle.Destroyed && !p.erased(v):
		pr.Phase, pr.Next, pr.EarliestAt = Destroying, "erase", v.DestroyAt
	case v.State == lifecycle.Deactivated && v.InTrustSet():
		return p.explainVerified(k, v), true
	case p.view.DestroyedByPolicy(k, v):
		pr.Phase, pr.Next = Withdrawn, "destroy"
		if k.Pause != nil {
			pr.WaitsFor = append(pr.WaitsFor, waitForResume(k))
		}
		if p.needsApproval(k, v) {
			pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "operator", SinceAt: v.SinceAt, Detail: "its destruction needs approvals",
				Hint: fmt.Sprintf("chancery key destroy %s --version %d", k.ID, v.Number)})
		}
	default:
		return pr, false
	}
	return pr, true
}

// explainVerified explains a version that waits to leave the trust set.
func (p *planner) explainVerified(k *lifecycle.Key, v *lifecycle.Version) Progress {
	pr := Progress{Phase: Retired, Version: v.Number, Next: "withdraw"}
	if k.Pause != nil {
		pr.WaitsFor = append(pr.WaitsFor, waitForResume(k))
	}
	g := p.view.Gate(k, v, lifecycle.GateWithdraw, p.now)
	pr.EarliestAt = g.OpensAt
	switch {
	case g.Open:
	case g.OpensAt != 0:
		pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "window", SinceAt: v.DeactivatedAt,
			Detail: fmt.Sprintf("what it signed may be verified for %s", k.Policy.VerifyWindow)})
	case len(g.Holdouts) == 0:
		pr.WaitsFor = append(pr.WaitsFor, Wait{Kind: "operator", SinceAt: v.DeactivatedAt, Detail: "it is verified until somebody retires it",
			Hint: fmt.Sprintf("chancery rotation skip %s --version %d --gate %s", k.ID, v.Number, lifecycle.GateWithdraw)})
	}
	if !g.Open {
		pr.WaitsFor = append(pr.WaitsFor, waitsForWithdrawal(g, v)...)
	}
	return pr
}

// unerased lists the instances that are not erased yet.
func (p *planner) unerased(k *lifecycle.Key, v *lifecycle.Version) (out []Wait) {
	for _, i := range p.view.Instances(k.ID, v.Number) {
		n := p.nodes[i.Node]
		if i.IsErased() || p.removed(i.Node) {
			continue
		}
		out = append(out, Wait{Kind: "instance", Name: n.Name, SinceAt: v.DestroyAt,
			Detail: fmt.Sprintf("%s has not shown that its key pair is gone", n.Name), Hint: "chancery node show " + n.Name})
	}
	return out
}
