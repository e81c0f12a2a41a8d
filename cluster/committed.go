package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/ledger"
)

// committedCommand returns the last command that this leader knows to be committed.
//
// A follower may publish an entry before the leader does, while the leader's own FSM is
// busy. Whatever it has shown to a reader must be in every later linearizable read. So a
// read index must cover all committed entries, not only those that this leader has applied.
// Raft's commit index is only used as the upper bound of the search, because it also counts
// entries without a command.
func (n *Node) committedCommand() (uint64, error) {
	applied := n.fsm.Position().Index
	for index := n.raft.CommitIndex(); index > applied; index-- {
		if index <= n.snapshotBase().index { // the state has all its commands, and the log may lack them
			break
		}
		var l raft.Log
		err := n.logs.GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			// This node's own snapshot has replaced this entry and all earlier ones. It may be newer than applied.
			return n.fsm.Position().Index, nil
		}
		if err != nil {
			return 0, fmt.Errorf("%w: look at committed entry %d: %w", ledger.ErrStale, index, err)
		}
		if l.Type == raft.LogCommand {
			return index, nil
		}
	}
	return applied, nil
}

// queuedCommand returns the last command that the state has, or that Raft has queued for it.
func (n *Node) queuedCommand() (uint64, error) {
	if n.raftStarted.Load() {
		return n.committedCommand()
	}
	return n.fsm.Position().Index, nil
}

// notifyCommit tells the followers at once that an entry is committed. Raft would tell them
// with the next entry or after some CommitTimeouts, which is most of the time that a
// revocation or a read on a follower takes. It ignores entries that a snapshot has
// replaced.
func (n *Node) notifyCommit(term, index uint64) {
	var entry raft.Log
	if err := n.logs.GetLog(index, &entry); err != nil {
		n.Logger.Debug("tell the others what is committed", "index", index, "err", err)
		return
	}
	n.transport.Committed(term, &entry)
}

// notifyLastCommit is notifyCommit if no further entry follows that would tell the followers.
// If one is likely to follow in a moment, it returns how long to wait before the next call.
func (n *Node) notifyLastCommit(index uint64) (wait time.Duration) {
	l := n.Leadership()
	if !l.Self || index == 0 || n.raft.LastIndex() != index {
		return 0
	}
	if wait = n.gatherer.next(); wait == 0 {
		n.notifyCommit(l.Term, index)
	}
	return wait
}
