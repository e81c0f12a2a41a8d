package authority

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// MaxDrain is the longest drain. A node that is away for longer should be removed or
// quarantined.
const MaxDrain = 7 * lifecycle.Day

// DrainNode takes work off a node for a limited time: another node leads, and it signs
// nothing until the time is over or it is released. It keeps its vote.
func (s *Service) DrainNode(ctx context.Context, req Request, name, reason string, length lifecycle.Milliseconds) (Result, error) {
	lead := s.ledger.Leadership()
	if !lead.Self || !lead.Ready {
		return Result{}, ledger.ErrNotLeader
	}
	if length < lifecycle.Minute || length > MaxDrain {
		return Result{}, Refuse(state.Invalid, "--for 2h", "a node is drained for 1m to 7d, not %s", length)
	}
	v := s.View()
	if err := s.Check(ctx, v, req.Caller, permission.NodeEdit, ""); err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	n, err := FindNode(v, name)
	if err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	if n.ID == s.ledger.NodeID() && !req.DryRun && hasOtherVoter(v, n) {
		if err := s.members.TransferLeadership(ctx, ""); err != nil {
			return Result{}, fmt.Errorf("let another node lead first: %w", err)
		}
		return Result{}, ledger.ErrNotLeader // the request is forwarded to the new leader
	}
	until := s.Now().Add(length)
	r, err := s.nodeChange(ctx, req, name, func(n *lifecycle.Node) command.Body {
		return &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Quarantined, Reason: reason, Until: until}
	}, nil)
	if err == nil {
		r.Warnings = append(r.Warnings, drainWarnings(v, n, until)...)
	}
	return r, err
}

func hasOtherVoter(v *state.View, but *lifecycle.Node) bool {
	return slices.ContainsFunc(v.Nodes(), func(n *lifecycle.Node) bool { return n.ID != but.ID && n.Voter && n.Status != lifecycle.Removed })
}

// drainWarnings says what stops while the node signs nothing. v is the state before the
// drain.
func drainWarnings(v *state.View, n *lifecycle.Node, until lifecycle.Instant) (out []string) {
	var alone []string
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if ver := v.Version(i.Key, i.Version); i.Node == n.ID && ver.State == lifecycle.Active && i.MaySign(ver) && !SignsElsewhere(v, i) {
			alone = append(alone, string(i.Key))
		}
		return true
	})
	if len(alone) > 0 {
		out = append(out, fmt.Sprintf("nobody signs meanwhile with %s: only %s can", strings.Join(alone, ", "), n.Name))
	}
	for _, ca := range v.CACerts("") {
		if row := v.CRLState(ca.KID, 0); (ca.Node == n.ID || slices.Equal(v.CASigners(ca), []lifecycle.NodeID{n.ID})) && v.NeedsRevocationData(ca, v.Clock()) && row != nil && row.NextUpdate < until {
			out = append(out, fmt.Sprintf("the CRL of %s by %s ends at %s, before the drain does, and nobody else can sign the next one: choose a shorter time", ca.Issuer, n.Name, row.NextUpdate))
		}
	}
	return out
}

// SignsElsewhere reports whether another node's instance of the version may sign.
func SignsElsewhere(v *state.View, i *lifecycle.Instance) bool {
	ver := v.Version(i.Key, i.Version)
	return slices.ContainsFunc(v.Instances(i.Key, i.Version), func(other *lifecycle.Instance) bool {
		n := v.Node(other.Node)
		return other.Node != i.Node && n != nil && n.Signs() && other.MaySign(ver)
	})
}

// endDrains releases the nodes whose drain is over and returns the time of the next one.
func (t *LeaderTasks) endDrains(ctx context.Context, v *state.View, now, next lifecycle.Instant) lifecycle.Instant {
	for _, n := range v.Nodes() {
		switch {
		case n.Status != lifecycle.Quarantined || n.DrainedUntil == 0:
		case now < n.DrainedUntil:
			next = min(next, n.DrainedUntil)
		default:
			// The command depends on the row as it was read, because somebody may have
			// quarantined the node for good meanwhile.
			_, err := t.service.proposeAs(ctx, systemActor, &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Member, Reason: "its drain is over"}, state.RefNode(n))
			if err != nil && ctx.Err() == nil {
				t.service.log.Warn("end the drain of a node", "node", n.Name, "err", err)
				next = min(next, now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds())))
			}
		}
	}
	return next
}
