package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// FenceProgress is what the leader knows about one node of an open fence.
type FenceProgress struct {
	Node    lifecycle.NodeID
	Outcome lifecycle.FenceOutcome // "" = it may still have the right
	At      time.Time              // wall time, when it was known
	By      time.Time              // wall time, when its lease ends at the latest; zero = not known
}

// fenceStatus returns how far a fence is, and when it was complete. The leader also knows which
// nodes have answered, and may know that a fence is complete before that is recorded.
func (a *API) fenceStatus(v *state.View, f *lifecycle.Fence) (w authority.FenceStatus, complete lifecycle.Instant) {
	w = authority.FenceStatusOf(v, f, lifecycle.Instant(a.Clock().UnixMilli()))
	if f.FencedAt != 0 || a.Fencing == nil {
		return w, f.FencedAt
	}
	nodes, complete := a.Fencing(f.Index)
	for _, p := range nodes {
		i := slices.IndexFunc(w.Ends, func(e authority.NodeFenceStatus) bool { return e.Node == p.Node })
		if i < 0 {
			w.Ends = append(w.Ends, authority.NodeFenceStatus{Node: p.Node})
			i = len(w.Ends) - 1
		}
		e := &w.Ends[i]
		if e.Outcome = p.Outcome; p.Outcome != "" {
			e.At, e.By = instantOf(p.At), 0
		} else if !p.By.IsZero() {
			e.By = instantOf(p.By)
		}
	}
	return w, complete
}

func instantOf(t time.Time) lifecycle.Instant {
	if t.IsZero() {
		return 0
	}
	return lifecycle.Instant(t.UnixMilli())
}

// nodeOutcomes renders how the right ends on each node, by name; at is when the right was taken away.
func nodeOutcomes(v *state.View, ends []authority.NodeFenceStatus, at lifecycle.Instant) []wire.NodeOutcome {
	out := make([]wire.NodeOutcome, 0, len(ends))
	for _, e := range ends {
		o := wire.NodeOutcome{Node: nodeName(v, e.Node), Outcome: string(e.Outcome), At: wire.Time(e.At), By: wire.Time(e.By)}
		o.Outcome = cmp.Or(o.Outcome, wire.Pending)
		if e.At != 0 {
			o.MS = max(0, int64(e.At-at))
		}
		out = append(out, o)
	}
	slices.SortFunc(out, func(a, b wire.NodeOutcome) int { return strings.Compare(a.Node, b.Node) })
	return out
}

// describeFence adds the levels to an operation that ended a right: when each was reached, or
// when it will be at the latest. at is when the operation took effect.
func (a *API) describeFence(op *wire.Operation, v *state.View, f *lifecycle.Fence, at lifecycle.Instant) {
	w, fencedAt := a.fenceStatus(v, f)
	level := func(name string, when, by lifecycle.Instant, index uint64) *wire.Reached {
		if when == 0 {
			return &wire.Reached{By: wire.Time(by)}
		}
		op.Reached = name
		return &wire.Reached{At: wire.Time(when), Index: index, MS: max(0, int64(when-at))}
	}
	op.Fenced = level(wire.Fenced, fencedAt, w.FencedBy, f.FencedIndex)
	op.Settled = level(wire.Settled, f.SettledAt, w.SettledBy, f.SettledIndex)
	op.Complete = f.SettledAt != 0
	op.Nodes = nodeOutcomes(v, w.Ends, at)
	if fencedAt == 0 && op.RequestID != "" {
		op.Next = append(op.Next, "chancery wait "+op.RequestID+" --for "+wire.Fenced)
	}
}

// describePlannedFence adds to a plan how long each level would take at most.
func (c *call) describePlannedFence(op *wire.Operation, v *state.View, f *lifecycle.Fence) {
	b := authority.BoundsOf(v)
	within := func(d lifecycle.Milliseconds) *wire.Reached {
		return &wire.Reached{WithinMS: int64(d), LeaderlessMS: int64(d + b.Election)}
	}
	op.Committed, op.Fenced, op.Settled = within(b.Committed), within(b.Fenced), within(b.Settled)
	op.Nodes = []wire.NodeOutcome{}
	health := c.health()
	for _, e := range authority.FenceStatusOf(v, f, c.now()).Ends {
		o := wire.NodeOutcome{Node: nodeName(v, e.Node), Outcome: wire.Acked, WithinMS: int64(authority.CommitSlack)}
		if h, heard := health[e.Node]; health != nil && (!heard || h.State == unreachable) {
			o.Outcome, o.WithinMS = wire.LeaseExpired, int64(b.Lease)
		}
		op.Nodes = append(op.Nodes, o)
	}
	slices.SortFunc(op.Nodes, func(a, b wire.NodeOutcome) int { return strings.Compare(a.Node, b.Node) })
}

// health returns what each node last reported about itself, nil if nothing is known.
func (c *call) health() map[lifecycle.NodeID]NodeHealth {
	if c.Cluster == nil {
		return nil
	}
	return c.Cluster(c.r.Context()).Nodes
}

// withoutLeader adds a hint to the refusal of a request that takes a right away while there is
// no leader: seal each node on its own machine, or wait until the leases end.
func (c *call) withoutLeader(e *wire.Error) {
	seal := "chancery seal --local --reason R"
	if strings.HasPrefix(c.route.pattern, wire.PathKey+"/") {
		seal = "chancery seal --local --key " + c.name() + " --reason R"
	}
	hint := "try again in a moment; without a quorum run on each node: " + seal
	if leases := c.leases(); leases != "" {
		hint += "; a node that hears of no leader stops when its lease ends: " + leases
	}
	e.Hint = hint
}

// leases describes until when each signing node has a lease, as far as this node knows.
func (c *call) leases() string {
	health := c.health()
	if health == nil {
		return ""
	}
	var parts []string
	for _, n := range c.Service.View().Nodes() {
		if !n.Signs() {
			continue
		}
		switch h, heard := health[n.ID]; {
		case h.LeaseUsable && h.LeaseExpires != nil: // even if the node does not answer any more
			parts = append(parts, fmt.Sprintf("%s at %s", n.Name, wire.AsTime(c.Clock().Add(*h.LeaseExpires))))
		case !heard || h.State == unreachable:
			parts = append(parts, n.Name+" is not heard from here")
		case h.LeaseUsable:
			parts = append(parts, n.Name+" holds one")
		default:
			parts = append(parts, n.Name+" holds none")
		}
	}
	return strings.Join(parts, ", ")
}

// observe measures how long a change that takes a right away took to reach its level. It is
// called once for each request.
func (c *call) observe(k command.Kind, level authority.Level, reached bool) {
	if !authority.CanEndRights(k) {
		return
	}
	c.counters.ObserveFence(string(level), reached, time.Since(c.began))
}
