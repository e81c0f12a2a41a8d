package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A CA key pair that is revoked for a routine reason stays trusted, so its certificates must stay
// revocable. Its node retains it for CRLs and OCSP responder certificates, as it does with a
// deactivated version. See lifecycle.Instance.Retained.

// retainedAfter returns the value of Retained for an instance that c revokes. v is its version.
func (x *tx) retainedAfter(c *command.Revoke, v *lifecycle.Version, i *lifecycle.Instance) lifecycle.Condition {
	routine := !c.Reason.IsCompromise() && !c.Distrust && !c.KeepShared
	switch {
	case !routine || x.Cluster().Format < command.Format10 || x.CACert(v.Key, v.Number, i.Node) == nil:
		return 0
	case i.Condition == lifecycle.Ready:
		return lifecycle.Ready
	case i.Inheritable(v) && x.Node(i.Node).Status == lifecycle.Removed:
		return lifecycle.Lost // a node may adopt it, as after a restore
	}
	return i.Retained
}

// reportRetained records that a node has lost a retained key pair, or has found it again.
func (x *tx) reportRetained(k *lifecycle.Key, i *lifecycle.Instance, c *command.ReportCondition) Outcome {
	if c.Condition == i.Retained {
		return Outcome{} // a retry
	}
	if c.Condition == lifecycle.Ready {
		if o := x.checkFound(k, i, c.Attributes); !o.OK() {
			return o
		}
	}
	x.putRetained(i, c.Condition)
	return Outcome{}
}

func (x *tx) putRetained(old *lifecycle.Instance, c lifecycle.Condition) {
	i := *old
	i.Retained = c
	x.putInstance(i)
}

// HasUnrevokedSigner reports whether one of a CA key's CASigners could also issue with it.
func (v *View) HasUnrevokedSigner(ca *lifecycle.CACert) bool {
	return slices.ContainsFunc(v.CASigners(ca), func(node lifecycle.NodeID) bool { return !v.InstanceByKID(ca.KID, node).IsRetained() })
}

// LeavesCRLsToOthers reports whether i is a revoked copy of a shared key that another signing member
// still holds. Such a copy signs nothing until no unrevoked one is left. v is its version.
func (r rows) LeavesCRLsToOthers(i *lifecycle.Instance, v *lifecycle.Version) bool {
	return i.IsRetained() && v.Shared != nil && len(r.Holders(v.Key, v.Number)) > 0
}
