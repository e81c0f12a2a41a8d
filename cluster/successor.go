package cluster

import (
	"errors"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var errNoSuccessor = errors.New("every other voter is quarantined or does not respond")

// transferToAny starts a leadership transfer to a voter that is not quarantined.
func (n *Node) transferToAny() error {
	v := n.View()
	if !slices.ContainsFunc(n.voters(), func(id lifecycle.NodeID) bool { return id != n.ID && v.Node(id).Distrusted() }) {
		return n.raft.LeadershipTransfer().Error() // Raft knows best whose log is longest
	}
	next := n.successor()
	if next == "" {
		return errNoSuccessor
	}
	return n.startTransfer(next)
}

// successor returns the other voter that is not quarantined and responded most recently, or "" if
// none is responding.
func (n *Node) successor() (best lifecycle.NodeID) {
	v, latest := n.View(), n.Elapsed()-clockHeardFor
	for _, id := range n.voters() {
		if at, ok := n.peers.lastHeard(id); ok && at > latest && id != n.ID && !v.Node(id).Distrusted() {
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
