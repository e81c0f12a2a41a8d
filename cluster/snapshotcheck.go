package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkSnapshot reads a snapshot from the leader, and returns an error unless it continues this
// node's history and has the signatures that the node's anchor requires. install is false if the
// snapshot is only compared, see skipSnapshot.
func (n *Node) checkSnapshot(last entryID, r io.Reader, install bool) error {
	rd, err := snapshot.NewReader(r)
	if err != nil {
		return err
	}
	v, index := n.View(), last.index
	anchor := n.anchorFor(v)
	if anchor == nil {
		err = rd.RowsContinuing(v, index, func(state.Table, string, []byte) error { return nil })
	} else {
		err = rd.Authenticate(anchor, n.ID, v, index)
	}
	if errors.Is(err, snapshot.ErrOutdated) || errors.Is(err, snapshot.ErrUnsigned) {
		return n.rejectSnapshot(index, err)
	}
	if held, _ := n.holds(last); err == nil && !held && index <= v.Position().Index && rd.Header.Epoch == v.Position().Epoch {
		n.beginConflict(index) // the events agree so far, but the entries do not
		return errConflict
	}
	if err == nil && install {
		err = n.checkInstall(last, v)
	}
	if err == nil {
		n.rejection.Store(nil)
		n.conflict.compared.Store(true) // the leader may not have the entry that checkEntries asked for
	}
	if c := n.Conflict(); err == nil && c != nil && index >= c.Applied {
		n.endConflict()
	}
	if errors.Is(err, state.ErrDiscontinuous) {
		if rd.Header.ClusterID == v.Cluster().ID && rd.Header.Epoch == v.Position().Epoch {
			n.beginConflict(v.Position().Index)
			return fmt.Errorf("%w: %w", err, errConflict)
		}
		return fmt.Errorf("%w. If the cluster was recovered without this node, run here: chancery node rebuild; otherwise the leader may be compromised", err)
	}
	return err
}

// checkInstall runs while Raft's main loop waits for the end of the stream, so no other request can
// overtake it. v is the state with which the snapshot was compared. Earlier requests may have changed
// it since, and an install would then delete entries or a snapshot that the next start needs.
func (n *Node) checkInstall(last entryID, v *state.View) error {
	committed, err := n.queuedCommand()
	if err != nil {
		return err
	}
	if committed != v.Position().Index || !n.needsSnapshot(last) {
		return errors.New("this node's state has changed during the transfer of the snapshot")
	}
	stored, err := n.fsm.Snapshots().List()
	if err == nil && len(stored) > 0 && last.term < stored[0].Term { // Raft orders snapshots by term, and starts from the first
		return fmt.Errorf("%w: the snapshot ends in term %d, and this node has one of term %d", ErrSender, last.term, stored[0].Term)
	}
	return err
}

// checkedSnapshot returns rpc with a stream that fails at its end if CheckSnapshot rejects it.
//
// Raft stores a snapshot before the state machine sees it, and keeps it even if the restore fails.
// It would displace a valid snapshot and become the state after a power failure. Raft discards it
// only if the transfer fails.
func (t *Transport) checkedSnapshot(rpc raft.RPC, install bool) raft.RPC {
	request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return rpc
	}
	check := t.config.CheckSnapshot
	if node := t.config.node; node != nil {
		check = func(index uint64, r io.Reader) error {
			return node.checkSnapshot(entryID{index, request.LastLogTerm}, r, install)
		}
	}
	if check == nil {
		return rpc
	}
	source := rpc.Reader
	r, w := io.Pipe()
	rpc.Reader = r
	finished := make(chan struct{})
	t.work.Go(func() {
		defer close(finished)
		err := check(request.LastLogIndex, io.TeeReader(source, w))
		_, drainErr := io.Copy(io.Discard, source) // the connection's next RPC follows
		w.CloseWithError(errors.Join(err, drainErr))
	})
	t.work.Go(func() {
		select {
		case <-finished:
		case <-t.done: // Raft may never read the stream
			w.CloseWithError(raft.ErrTransportShutdown)
		}
	})
	return rpc
}
