package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkFirstKit checks the kit of a cluster that begins in the given format.
func checkFirstKit(format uint64, c *command.Init) Outcome {
	switch {
	case c.Kit == nil:
		return Outcome{}
	case format < command.Format10:
		return refuse(FormatTooLow, c.Name, "a kit in the first entry requires format %d", command.Format10)
	case c.Admin.Name == lifecycle.RecoveryAdminName:
		return refuse(Invalid, c.Admin.Name, "the first admin cannot have the name of the kit's admin")
	}
	return Outcome{}
}

// recordKit stores a kit in a copy of the cluster's row. It does nothing if kit is nil.
func recordKit(row *lifecycle.Cluster, kit *lifecycle.Kit) {
	if kit == nil {
		return
	}
	next := *kit
	switch old := row.Kit; {
	case old == nil:
	case old.EscrowKeySHA256 == next.EscrowKeySHA256:
		if len(next.EscrowKey) == 0 { // a caller that knows only the hash does not turn escrow off
			next.EscrowKey = old.EscrowKey
		}
	case !slices.Contains(row.FormerKitEscrow, old.EscrowKeySHA256):
		row.FormerKitEscrow = append(slices.Clone(row.FormerKitEscrow), old.EscrowKeySHA256)
	}
	row.Kit = &next
}

// kitNeedsApproval reports whether the command records a kit, and must therefore meet the rules for
// cluster.write and key.custody: the kit's owner can open every key that is escrowed by default.
func (x *tx) kitNeedsApproval(c *command.SetSettings) bool {
	return c.Kit != nil && x.Cluster().Format >= command.Format10
}

func (x *tx) kitCustodyRule(c *command.SetSettings) *lifecycle.ApprovalRule {
	if !x.kitNeedsApproval(c) {
		return nil
	}
	return x.clusterRule(lifecycle.ApproveCustody)
}

// offlineAdmin returns the name of the admin that the checks against a lockout ignore, or "". Every
// cluster has a recovery admin, whose key is in a safe, so those checks would otherwise never apply.
// It counts while it is the caller. One from before Format10 always counts, because a revocation that
// relied on it must still succeed.
func (x *tx) offlineAdmin() string {
	name := x.kitAdmin()
	if name == "" {
		return ""
	}
	if p := x.principal(name); p == nil || p.Created.At < x.Cluster().Format10At {
		return ""
	}
	return name
}

// kitAdmin is offlineAdmin for the checks of tokens' keys. Those are new in Format10, so they also
// ignore a recovery admin from before it.
func (x *tx) kitAdmin() string {
	cluster := x.Cluster()
	if cluster.Format < command.Format10 || cluster.Kit == nil {
		return ""
	}
	holder := get[NameRow](x.hot, TableCerts, cluster.Kit.RecoveryKeySHA256)
	if holder == nil || holder.Name == x.head.Actor {
		return ""
	}
	return holder.Name
}

// hasSigningAdmin reports whether an admin of all keys other than except can sign changes.
func (x *tx) hasSigningAdmin(except string) bool {
	return slices.ContainsFunc(list[lifecycle.Principal](x.freeze(), TablePrincipals, ""), func(p *lifecycle.Principal) bool {
		return p.Name != except && x.isUsableSigningAdmin(p)
	})
}
