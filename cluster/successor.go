package cluster

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var errNoSuccessor = errors.New("every other voter is quarantined or does not respond")

// transferToAny starts a leadership transfer to a voter that is not quarantined, and if possible has
// no slow disk.
func (n *Node) transferToAny() error {
	v := n.View()
	if slices.ContainsFunc(n.voters(), n.hasSlowDisk) {
		if next := n.successor(); next != "" {
			return n.startTransfer(next)
		}
	}
	if !slices.ContainsFunc(n.voters(), func(id lifecycle.NodeID) bool { return id != n.ID && !n.canSucceed(v.Node(id)) }) {
		return n.awaitTransfer(n.raft.LeadershipTransfer()) // Raft knows best whose log is longest
	}
	next := n.successor()
	if next == "" {
		return errNoSuccessor
	}
	return n.startTransfer(next)
}

func (n *Node) awaitTransfer(f raft.Future) error {
	err := f.Error()
	if err != nil && !errors.Is(err, raft.ErrNotLeader) && !errors.Is(err, raft.ErrLeadershipTransferInProgress) { // those never started
		n.transferFailedAt.Store(new(time.Now()))
	}
	return err
}

// canTransferTo reports whether Raft has replicated to a member since the last transfer failed. That
// transfer may still occupy the member's queue in Raft, where a second one would block. If this node lost
// leadership meanwhile, the transfer would never end, and it would reject all writes in its later terms.
func (n *Node) canTransferTo(member *lifecycle.Node) bool {
	failedAt := n.transferFailedAt.Load()
	return failedAt == nil || member != nil && n.transport.replicatedSince(raft.ServerID(member.ServerID()), *failedAt)
}

func (n *Node) canSucceed(voter *lifecycle.Node) bool {
	return !voter.Distrusted() && n.canTransferTo(voter)
}

// successor returns the other voter that is not quarantined and responded most recently, or "" if
// none is responding. It returns one with a slow disk only if there is no other.
func (n *Node) successor() lifecycle.NodeID {
	voters := n.voters()
	fast := slices.DeleteFunc(slices.Clone(voters), n.hasSlowDisk)
	return cmp.Or(n.successorAmong(fast), n.successorAmong(voters))
}

func (n *Node) successorAmong(voters []lifecycle.NodeID) (best lifecycle.NodeID) {
	v, latest := n.View(), n.Elapsed()-clockHeardFor
	for _, id := range voters {
		if at, ok := n.peers.lastHeard(id); ok && at > latest && id != n.ID && n.canSucceed(v.Node(id)) {
			best, latest = id, at
		}
	}
	return best
}

// resignIfQuarantined transfers leadership away from a quarantined leader. Followers that already
// reject it ignore the transfer, and hold an election instead.
func (n *Node) resignIfQuarantined() {
	if !n.Leadership().Self || !n.View().Node(n.ID).Distrusted() {
		return
	}
	next := n.successor()
	if next == "" {
		return
	}
	n.Logger.Warn("this leader is quarantined: transferring leadership", "node", n.ID.Short(), "to", next.Short())
	if err := n.startTransfer(next); err != nil {
		n.Logger.Warn("transfer leadership", "node", n.ID.Short(), "err", err)
	}
}

// requestedTransferInterval limits how often other members can make this node give up leadership.
const requestedTransferInterval = time.Minute

var errTransferDenied = errors.New("leadership transfer denied")

// transferForLaggard transfers leadership for a member that missed this node's promotion or release.
func (n *Node) transferForLaggard(laggard Report, to lifecycle.NodeID) error {
	v := n.View()
	requester, self := v.Node(laggard.Node), v.Node(n.ID)
	if requester == nil || requester.Distrusted() || self == nil || laggard.Index >= self.Rev || to == laggard.Node || v.Node(to).Distrusted() {
		return errTransferDenied
	}
	now, earliest := n.Elapsed(), n.transferAt.Load()
	if int64(now) < earliest || !n.transferAt.CompareAndSwap(earliest, int64(now+requestedTransferInterval)) {
		return errTransferDenied
	}
	n.Logger.Info("transferring leadership so that a node can catch up", "node", requester.Name, "to", to.Short())
	return n.startTransfer(to)
}
