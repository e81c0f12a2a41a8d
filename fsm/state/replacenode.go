package state

import (
	"bytes"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkPlace checks the roles in a join token. Nodes of an older format do not know them.
func (x *tx) checkPlace(c *command.AddJoinToken) Outcome {
	if c.Place == (lifecycle.Place{}) {
		return Outcome{}
	}
	if format := x.Cluster().Format; format < command.Format4 {
		return refuse(FormatTooLow, c.ID, "a token that gives a node its place needs format %d, and the cluster is at %d", command.Format4, format)
	}
	if of := c.Place.Replaces; of != "" && x.Node(of) == nil {
		return refuse(NodeNotFound, of.Short(), "no node has this id")
	}
	return Outcome{}
}

// checkReplacedLeft refuses a node while the one that it replaces is still a member,
// because both could sign with the same key pairs.
func (x *tx) checkReplacedLeft(t *lifecycle.JoinToken) Outcome {
	old := x.Node(t.Place.Replaces)
	if old == nil || old.Status == lifecycle.Removed {
		return Outcome{}
	}
	return refuse(IllegalTransition, old.Name, "the node that is to be replaced is %s: it has to be removed first", old.Status)
}

// minGuardedVoters is the smallest number of voters among which one faulty voter can sign nothing alone.
const minGuardedVoters = 3

// handOverVote removes the voter that a joining node replaces, once it has stopped signing, and
// reports whether the new node counts as a voter at once. With separate entries, a faulty leader could
// commit the removal and withhold the join or the promotion.
//
// In a smaller cluster the new node waits for its vote as usual. As one of two voters, it would have
// to sign the snapshot from which it starts.
func (x *tx) handOverVote(t *lifecycle.JoinToken, heir string) (inherits bool, o Outcome) {
	old := x.Node(t.Place.Replaces)
	if !x.pinsVoters() || old == nil || !old.Voter || old.Status != lifecycle.Quarantined || x.quarantineFence(old) != nil {
		return false, Outcome{}
	}
	inherits = t.Place.Vote != lifecycle.VoteSpare && len(votersOf(list[lifecycle.Node](x.freeze(), TableNodes, ""))) >= minGuardedVoters
	reason := "node " + heir + " takes its place, by join token " + t.ID + " of " + t.Created.By
	return inherits, x.setNodeStatus(&command.SetNodeStatus{ID: old.ID, Status: lifecycle.Removed, Reason: reason, Lost: !t.Place.Adopts})
}

// inherited returns the predecessor's instance whose key pair the node has, nil if there is
// none.
func (r rows) inherited(c *command.BindInstance) *lifecycle.Instance {
	n := r.Node(c.Node)
	if n == nil || n.Status == lifecycle.Removed || n.Predecessor == "" {
		return nil
	}
	old := r.Instance(c.Key, c.Version, n.Predecessor)
	if old == nil || old.CKAID != c.CKAID || old.KID != c.KID || !bytes.Equal(old.SPKI, c.SPKI) {
		return nil
	}
	return old
}

// bindInherited gives the instance of a removed node to the node that has its key store.
// The public key keeps its kid, its place in the trust set, its right to sign and, for an
// issuer, its CA certificate. The proposer has checked the proof of possession.
func (x *tx) bindInherited(c *command.BindInstance, old *lifecycle.Instance) Outcome {
	k, v, o := x.find(c.Key, c.Version)
	if !o.OK() {
		return o
	}
	name := subject(k.ID, v.Number)
	if !old.Inheritable(v) {
		return refuse(IllegalTransition, name, "the instance is %s and the version %s: it cannot be taken over", old.Condition, v.State)
	}
	if own := x.Instance(c.Key, c.Version, c.Node); own != nil && own.Condition != lifecycle.Pending {
		return refuse(IllegalTransition, name, "the node has an instance of its own, which is %s", own.Condition)
	}
	if o := x.checkProtected(k, v.Number, c.Node, c.Driver, c.Attributes); !o.OK() {
		return o
	}
	x.drop(TableInstances, instanceKey(old.Key, old.Version, old.Node))
	i := *old
	i.Node, i.Driver, i.Attributes = c.Node, c.Driver, c.Attributes
	i.Detail = "taken over with the key store of node " + x.Node(old.Node).Name
	if old.IsRetained() {
		i.Retained = lifecycle.Ready // it stays revoked
	} else {
		i.Condition = lifecycle.Ready
	}
	x.publishInstance(k, v, &i)
	x.putInstance(i)
	put(x, TableKIDs, i.KID, &KIDRow{Key: i.Key, Version: i.Version, Node: i.Node})
	if ca := x.CACert(old.Key, old.Version, old.Node); ca != nil && v.Shared == nil {
		x.drop(TableCACerts, instanceKey(old.Key, old.Version, old.Node))
		moved := *ca
		moved.Node = c.Node
		put(x, TableCACerts, instanceKey(old.Key, old.Version, c.Node), &moved)
	}
	if v.Shared != nil {
		x.addHolder(v, c.Node)
	}
	if k.Custody == lifecycle.Singleton && k.Node == old.Node {
		moved := *k
		moved.Node = c.Node
		x.putKey(moved)
	}
	x.record(Leaf{Kind: EventInstanceReady, Key: i.Key, Version: i.Version, KID: i.KID, Node: i.Node,
		Before: old.Condition.String(), After: i.Condition.String(), Detail: i.Detail})
	return Outcome{Subject: name, Key: k.ID, Versions: []uint64{v.Number}}
}

// TrustedPredecessors returns the former users of a node's key store that still have published key pairs.
// Erased and missing ones are not inherited, so revoking the node's own key pairs omits them.
func (v *View) TrustedPredecessors(n *lifecycle.Node) (found []*lifecycle.Node) {
	trusted := map[lifecycle.NodeID]bool{}
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.InTrustSet(v.Version(i.Key, i.Version)) {
			trusted[i.Node] = true
		}
		return true
	})
	// A removed node can join again, so predecessors can form a cycle.
	predecessor := func(n *lifecycle.Node) []*lifecycle.Node { return []*lifecycle.Node{v.Node(n.Predecessor)} }
	for _, old := range reachable(n, predecessor)[1:] {
		if trusted[old.ID] && !old.Compromised {
			found = append(found, old)
		}
	}
	return found
}
