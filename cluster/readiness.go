package cluster

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CheckCaughtUp returns an error if other nodes are likely to serve a newer state. A node without
// a leader passes, because its state may be the best one available.
func (n *Node) CheckCaughtUp() error {
	if n.Conflict() != nil {
		return errConflict
	}
	if err := n.checkFormat(n.View()); err != nil {
		return err
	}
	age, confirmed := n.freshest.Load().age(n.Elapsed())
	applied, target := n.fsm.Position().Index, n.leaderIndex.Load()
	hasLeader := n.Leadership().Leader != ""
	switch {
	case confirmed && age <= ledger.DefaultBound:
		return nil
	case hasLeader && applied < target:
		return fmt.Errorf("this node is catching up: it has applied %d of %d entries", applied, target)
	case hasLeader && !confirmed:
		return errUnconfirmed
	case !confirmed && n.Elapsed()-n.startedAt < 2*n.pace().follow:
		return errJustStarted
	}
	return n.checkSynced()
}

const (
	// silenceTimeout is how long a node that has just started waits for silent peers. DNS may return
	// their former addresses for that long, and a new pod's network may not work at once.
	silenceTimeout = 30 * time.Second
	syncTimeout    = 5 * time.Minute
)

var (
	errJustStarted = errors.New("this node has just started and is looking for a leader")
	errUnconfirmed = errors.New("this node is catching up: the leader has not confirmed its state yet")
)

// Synced returns a channel that closes when a leader first confirms this node's state.
func (n *Node) Synced() <-chan struct{} { return n.synced }

// CheckSynced returns an error while there may be a leader that has not confirmed this node's state
// since the node started. It gives up after a few minutes, because a compromised peer could report a
// leader forever.
func (n *Node) CheckSynced() error {
	if err := n.checkFormat(n.View()); err != nil {
		return err
	}
	if n.Elapsed()-n.startedAt > syncTimeout {
		return nil
	}
	return n.checkSynced()
}

func (n *Node) checkSynced() error {
	select {
	case <-n.synced:
		return nil
	default:
	}
	switch reported := n.peersLeader.Load(); {
	case n.Conflict() != nil:
		return nil // no leader will confirm this state, and it may have the only copy of a revocation
	case n.Leadership().Leader != "":
		return errUnconfirmed
	case reported == nil:
		return errJustStarted
	case *reported:
		return errors.New("this node is catching up: other nodes have a leader, which has not reached this node yet")
	}
	return nil
}

// lookForLeader asks the other members whether they have a leader, until one has confirmed this
// node's state. Raft learns of a leader only when that leader connects, which it cannot do while it
// has an outdated address for this node. The requests also show the members this node's IP address.
func (n *Node) lookForLeader(ctx context.Context) {
	var reportedUntil time.Duration // so that one lost response or an election does not count as no leader
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.synced:
			return
		case <-time.After(n.RefreshEvery):
		}
		answers := n.survey.ask(ctx, n)
		for id, a := range answers {
			if a.err == nil && a.report.StalenessMS >= 0 && a.report.StalenessMS < ledger.DefaultBound.Milliseconds() && !n.View().Node(id).Distrusted() {
				reportedUntil = max(reportedUntil, n.Elapsed()+ledger.DefaultBound-time.Duration(a.report.StalenessMS)*time.Millisecond)
			}
		}
		if reported := n.Elapsed() < reportedUntil; reported || n.Elapsed()-n.startedAt > silenceTimeout || !n.quorumIsSilent(answers) {
			n.peersLeader.Store(&reported)
		}
	}
}

// quorumIsSilent reports whether the voters that did not answer could have a leader among
// themselves. One that refused the connection is not running.
func (n *Node) quorumIsSilent(answers map[lifecycle.NodeID]answer) bool {
	voters, silent := n.View().Voters(), 0
	for _, v := range voters {
		if err := answers[v.ID].err; err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
			silent++
		}
	}
	return silent > len(voters)/2
}
