// Package health derives from the replicated state what verifiers will observe: whether a key has
// a running holder, whether its CRL is current, and when a certificate stops verifying. Status,
// metrics, reports and renewal all use it, so that they agree.
//
// It also has the rules behind every problem that `chancery status` lists: see Status.
//
// The package only reads and makes no access decisions: callers filter its results by key and Topic.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// HolderState describes whether a node can use its copy of a private key.
type HolderState string

// Holder states. Only Removed and Retired are permanent.
const (
	Running        HolderState = "running"
	Unreachable    HolderState = "unreachable"
	GivenUp        HolderState = "given_up" // unreachable, and left out when the cluster was restored or recovered
	KeyStoreFailed HolderState = "keystore_failed"
	Drained        HolderState = "drained"
	Quarantined    HolderState = "quarantined"
	Sealed         HolderState = "sealed"
	NotSigner      HolderState = "not_signer"
	Missing        HolderState = "missing" // the node cannot find the key in its key store
	Retired        HolderState = "retired" // the copy was revoked or erased
	Removed        HolderState = "removed"
)

// Outages contains the nodes that are Unreachable or KeyStoreFailed. The state records neither.
type Outages map[lifecycle.NodeID]HolderState

// Cluster is the cluster as one node sees it at one instant.
type Cluster struct {
	View    *state.View
	Now     lifecycle.Instant
	Outages Outages
	// Served describes the CRL that this node serves, or returns the zero value if it has none.
	// If Served is nil, every CRL in the state counts as served.
	Served func(kid string, shard uint64) ServedCRL

	Lists   *RevocationLists // nil reads the revoked certificates for each use
	Archive *ArchiveCache    // nil reads the archived certificates for each use

	slowNodes []*lifecycle.Node // whose disks are slow; set only for the hints of Status
}

// Holder is a node that has, or had, the private key of a kid.
type Holder struct {
	Node     *lifecycle.Node
	Instance *lifecycle.Instance
	State    HolderState
	Replaced bool // the node was removed, and a member has its name or its key store
}

// Holders is a list of holders, sorted by node name.
type Holders []Holder

// Holders returns the holders of every kid of a key version.
func (c Cluster) Holders(key lifecycle.KeyID, version uint64) Holders {
	var holders Holders
	for _, i := range c.View.Instances(key, version) {
		if n := c.View.Node(i.Node); n != nil && i.KID != "" && i.Condition != lifecycle.Pending {
			holders = append(holders, Holder{n, i, c.holderState(n, i), c.replaced(n)})
		}
	}
	slices.SortFunc(holders, func(a, b Holder) int { return cmp.Compare(a.Node.Name, b.Node.Name) })
	return holders
}

// CAHolders returns the holders of a CA certificate's key, with their ability to sign its CRL.
func (c Cluster) CAHolders(ca *lifecycle.CACert) Holders {
	holders := c.issuingHolders(ca)
	for n, h := range holders {
		if h.Instance.IsRetained() && !c.View.LeavesCRLsToOthers(h.Instance, c.View.Version(ca.Issuer, ca.Version)) {
			holders[n].State = c.keyPairState(h.Node, h.Instance)
		}
	}
	return holders
}

// issuingHolders returns the holders of a CA certificate's key, with their ability to issue.
func (c Cluster) issuingHolders(ca *lifecycle.CACert) Holders {
	return slices.DeleteFunc(c.Holders(ca.Issuer, ca.Version), func(h Holder) bool { return h.Instance.KID != ca.KID })
}

func (c Cluster) holderState(n *lifecycle.Node, i *lifecycle.Instance) HolderState {
	switch {
	case i.Condition == lifecycle.Erased, i.Condition == lifecycle.InstanceBad, i.Condition == lifecycle.Lost && i.Revocation != nil:
		return Retired
	}
	return c.keyPairState(n, i)
}

// keyPairState is holderState for a key pair that is still needed.
func (c Cluster) keyPairState(n *lifecycle.Node, i *lifecycle.Instance) HolderState {
	switch {
	case n.Status == lifecycle.Removed:
		return Removed
	case i.StoreCondition() == lifecycle.Lost:
		return Missing
	}
	return c.nodeState(n, i.Key)
}

func (c Cluster) replaced(old *lifecycle.Node) bool {
	return old.Status == lifecycle.Removed && slices.ContainsFunc(c.View.Nodes(), func(n *lifecycle.Node) bool {
		return n.Status != lifecycle.Removed && (n.Name == old.Name || n.Predecessor == old.ID)
	})
}

func (c Cluster) givenUp(n *lifecycle.Node) bool {
	r := c.View.Cluster().Recovery
	return r != nil && n.Status == lifecycle.Quarantined && n.QuarantineIndex <= r.Began.Index && slices.Contains(r.Gone, n.ID)
}

func (c Cluster) nodeState(n *lifecycle.Node, key lifecycle.KeyID) HolderState {
	switch {
	case c.Outages[n.ID] == Unreachable && c.givenUp(n):
		return GivenUp
	case c.Outages[n.ID] != "":
		return c.Outages[n.ID]
	case n.Status == lifecycle.Quarantined && n.DrainedUntil != 0:
		return Drained
	case n.Status == lifecycle.Quarantined:
		return Quarantined
	case !n.Signs():
		return NotSigner
	case n.SealedFor(key) != nil:
		return Sealed
	}
	return Running
}

// Running counts the holders that can use the key now.
func (hs Holders) Running() int {
	n := 0
	for _, h := range hs {
		if h.State == Running {
			n++
		}
	}
	return n
}

// Remaining returns the holders that are running or may run again.
func (hs Holders) Remaining() Holders {
	return slices.DeleteFunc(slices.Clone(hs), func(h Holder) bool { return h.State == Removed || h.State == Retired })
}

// intact returns the remaining holders that the cluster still expects to have the key.
func (hs Holders) intact() Holders {
	return slices.DeleteFunc(hs.Remaining(), func(h Holder) bool { return h.State == Missing || h.State == GivenUp })
}

// relevant omits former holders while others remain.
func (hs Holders) relevant() Holders {
	if remaining := hs.Remaining(); len(remaining) > 0 {
		return remaining
	}
	return hs
}

var holderPhrases = map[HolderState]string{
	Running:        "is running",
	Unreachable:    "is unreachable",
	GivenUp:        "was left out of the recovered cluster",
	KeyStoreFailed: "cannot use its key store",
	Drained:        "is drained",
	Quarantined:    "is quarantined",
	Sealed:         "is sealed",
	NotSigner:      "is not a signer",
	Missing:        "cannot find the key",
	Retired:        "had its key pair revoked or erased",
	Removed:        "was removed",
}

// String returns a clause such as "n1 is unreachable, n2 is sealed".
func (hs Holders) String() string { return hs.describe(", ") }

// causes returns the clauses of String as a Problem.Cause.
func (hs Holders) causes() string { return hs.describe(causeSeparator) }

func (hs Holders) describe(separator string) string {
	var parts []string
	for _, h := range hs.relevant() {
		part := h.Node.Name + " " + holderPhrases[h.State]
		if h.Replaced {
			part = h.Node.Name + " was replaced"
		}
		parts = append(parts, part)
	}
	return cmp.Or(strings.Join(slices.Compact(parts), separator), "no node has the key")
}

// RecoveryHint returns how to bring a holder back, or "" if that is impossible.
func (hs Holders) RecoveryHint() string {
	for _, h := range slices.Concat(hs.intact(), hs.relevant()) {
		switch name := h.Node.Name; h.State {
		case Unreachable:
			if isDrained(h.Node) {
				return maintenanceHint(name)
			}
			return "start " + name + "; " + AdoptHint(name)
		case GivenUp:
			if !h.Node.Compromised {
				return lostNodeHint(name)
			}
		case Removed:
			if !h.Replaced && !h.Node.Compromised {
				return AdoptHint(name)
			}
		case Drained:
			return "chancery node resume " + name
		case Quarantined:
			return "chancery node quarantine " + name + " --release"
		case Sealed:
			return fmt.Sprintf("chancery unseal %s --id %s --reason TEXT", name, h.Node.SealedFor(h.Instance.Key).ID)
		case NotSigner:
			return "chancery node promote " + name
		case Running, KeyStoreFailed, Missing:
			return "check the key store and the log of " + name + ": journalctl -u chancery"
		case Retired:
		}
	}
	return ""
}

// maintenanceHint is the hint for a drained node that was stopped, which an operator did on purpose.
func maintenanceHint(node string) string {
	return "when the maintenance of " + node + " is finished and it runs again: chancery node resume " + node
}

// AdoptHint returns the command that recovers the keys of a lost node.
func AdoptHint(node string) string {
	return "if the machine is lost but its HSM is intact: chancery node token --adopt " + node
}

// lostNodeHint returns the commands that replace a member, with and without its HSM.
func lostNodeHint(node string) string {
	return AdoptHint(node) + "; if both are lost: chancery node token --replace " + node
}
