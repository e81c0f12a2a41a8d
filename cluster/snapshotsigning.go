package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// Signed snapshots. Raft takes a snapshot at whichever entry it has reached, so no other node could
// sign it. Instead the leader proposes MarkCheckpoint{Snapshot: true}. Every node that applies the
// entry writes its state at exactly that index, signs it, and requests the other nodes' signatures.
//
// A node stores the snapshot and truncates its log only once it has enough signatures. Whichever
// node leads later can therefore bring a lagging voter up to date while the other signers are down.

const (
	signaturePollInterval = 100 * time.Millisecond

	// Both limits grow with the time that this node took to write the snapshot.
	signatureTimeout = time.Minute // for enough signatures
	signatureGrace   = time.Second // for further ones, which help nodes that know other voters
)

// snapshotJob is the snapshot at one mark.
type snapshotJob struct {
	index, term uint64
	cancel      context.CancelFunc
	signature   atomic.Pointer[[]byte] // this node's, once it has written the snapshot
	done        chan struct{}
}

// markSignature returns the response to a request for this node's signature.
func (j *snapshotJob) markSignature() MarkSignature {
	running := j.running() // read first, because the signature is set before the job ends
	if signature := j.signature.Load(); signature != nil {
		return MarkSignature{Signature: *signature}
	}
	return MarkSignature{Pending: running}
}

func (j *snapshotJob) running() bool {
	select {
	case <-j.done:
		return false
	default:
		return true
	}
}

// stop cancels the job and waits until it has released the state. j may be nil.
func (j *snapshotJob) stop() {
	if j != nil {
		j.cancel()
		<-j.done
	}
}

// signingFSM starts a snapshotJob at each mark that requests a snapshot.
type signingFSM struct {
	durableFSM
	configuration *raft.Log // the last one applied since the start, or nil
}

// Apply implements raft.FSM.
func (s *signingFSM) Apply(l *raft.Log) any { return s.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch splits the batch after each such mark.
func (s *signingFSM) ApplyBatch(logs []*raft.Log) []any {
	for i, l := range logs {
		if l.Type == raft.LogConfiguration {
			s.configuration = l
		}
		if requestsSnapshot(l) && l.Index > s.Position().Index {
			outcomes := s.applyThroughMark(logs[:i+1])
			if rest := logs[i+1:]; len(rest) > 0 {
				outcomes = append(outcomes, s.ApplyBatch(rest)...)
			}
			return outcomes
		}
	}
	return s.durableFSM.ApplyBatch(logs)
}

func requestsSnapshot(l *raft.Log) bool {
	if l.Type != raft.LogCommand || command.PeekKind(l.Data) != command.KindMarkCheckpoint {
		return false
	}
	cmd, err := command.Decode(l.Data)
	return err == nil && cmd.Body.(*command.MarkCheckpoint).Snapshot
}

// applyThroughMark applies entries that end with a mark, and starts its job in place of any earlier
// one. The job is published before the state, so a node at the mark never seems to have skipped it.
func (s *signingFSM) applyThroughMark(logs []*raft.Log) []any {
	n, mark, configuration := s.node, logs[len(logs)-1], s.configuration
	ctx, cancel := context.WithCancel(context.Background())
	job := &snapshotJob{index: mark.Index, term: mark.Term, cancel: cancel, done: make(chan struct{})}
	previous := n.snapshotJob.Swap(job)
	outcomes := s.durableFSM.ApplyBatch(logs)
	v := s.View()
	pinned, err := s.Pin()
	go func() {
		defer close(job.done)
		previous.stop()
		if err == nil {
			err = n.runSnapshotJob(ctx, job, v, pinned, configuration)
		}
		if err != nil && ctx.Err() == nil {
			n.Logger.Warn("create a signed snapshot", "index", job.index, "err", err)
		}
	}()
	return outcomes
}

// runSnapshotJob stores the pinned state v with signatures, and releases it.
func (n *Node) runSnapshotJob(ctx context.Context, job *snapshotJob, v *state.View, pinned *fsm.Pinned, configuration *raft.Log) error {
	release := sync.OnceFunc(pinned.Release)
	defer release()
	if v.Mark().Index != job.index || n.Key == nil {
		return errors.New("the mark was rejected, or this node cannot sign it")
	}
	if err := errors.Join(ctx.Err(), n.checkSpace()); err != nil {
		return err
	}
	sink, previous, err := n.createSink(job, configuration)
	if err != nil {
		return err
	}
	start := n.Elapsed()
	statement, err := pinned.WriteForSigning(cancelableWriter{ctx, sink})
	release()
	if err == nil {
		err = n.addSignatures(ctx, job, v, statement, n.Elapsed()-start, sink)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("store the snapshot: %w", err)
	}
	pinned.Kept()
	n.snapshotAt.Store(n.Wall().UnixMilli())
	n.Logger.Info("stored a signed snapshot", "index", job.index)
	return n.truncateLog(previous, job.index)
}

type cancelableWriter struct {
	ctx context.Context
	w   io.Writer
}

func (c cancelableWriter) Write(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.w.Write(p)
}

// createSink creates the job's snapshot file, and returns the index of the previous snapshot, or 0.
// Raft's configuration at the mark is the last one applied, unless that snapshot is newer.
func (n *Node) createSink(job *snapshotJob, applied *raft.Log) (sink raft.SnapshotSink, previous uint64, err error) {
	list, err := n.fsm.Snapshots().List()
	if err != nil {
		return nil, 0, fmt.Errorf("list the snapshots: %w", err)
	}
	var meta raft.SnapshotMeta
	if len(list) > 0 {
		meta = *list[0]
	}
	if meta.Index >= job.index {
		return nil, 0, fmt.Errorf("the snapshot at entry %d has replaced it", meta.Index)
	}
	if applied != nil && applied.Index > meta.Index {
		meta.Configuration, meta.ConfigurationIndex = raft.DecodeConfiguration(applied.Data), applied.Index
	}
	sink, err = n.fsm.Snapshots().Create(raft.SnapshotVersionMax, job.index, job.term, meta.Configuration, meta.ConfigurationIndex, n.transport)
	if err != nil {
		return nil, 0, fmt.Errorf("create the snapshot file: %w", err)
	}
	return sink, meta.Index, nil
}

// addSignatures signs statement, collects the other members' signatures, and appends all to w.
func (n *Node) addSignatures(ctx context.Context, job *snapshotJob, v *state.View, statement []byte, writeTime time.Duration, w io.Writer) error {
	own, err := sshsign.SignWith(n.Key, command.NodeNamespace, statement)
	if err != nil {
		return fmt.Errorf("sign the snapshot: %w", err)
	}
	job.signature.Store(&own)
	signatures := map[lifecycle.NodeID][]byte{n.ID: own}
	var waiting []lifecycle.NodeID
	for _, node := range v.Nodes() {
		if node.ID != n.ID && node.Status != lifecycle.Removed {
			waiting = append(waiting, node.ID)
		}
	}
	for start := n.Elapsed(); ; {
		pending := false
		for id, resp := range n.collectMarkSignatures(ctx, waiting, MarkSignatureReq{Index: job.index, Snapshot: true}, statement) {
			if resp.Signature != nil {
				signatures[id] = resp.Signature
			} else if resp.Pending {
				pending = true
				continue
			}
			waiting = slices.DeleteFunc(waiting, func(other lifecycle.NodeID) bool { return other == id })
		}
		enough, waited := snapshot.EnoughSigners(v, slices.Collect(maps.Keys(signatures))), n.Elapsed()-start
		switch {
		case enough && (!pending || waited > signatureGrace+writeTime):
			return snapshot.AppendSignatures(w, slices.Collect(maps.Values(signatures)))
		case !enough && (len(waiting) == 0 || waited > signatureTimeout+10*writeTime):
			return errors.New("too few voters have signed it; check their logs, and run: chancery status")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(signaturePollInterval):
		}
	}
}

// snapshotSignature returns this node's signature over its snapshot at a mark.
func (n *Node) snapshotSignature(index uint64) MarkSignature {
	applied := n.fsm.Position().Index
	if job := n.snapshotJob.Load(); job != nil && job.index == index {
		return job.markSignature()
	}
	return MarkSignature{Pending: applied < index && n.rejectedSnapshot() == nil}
}

// truncateLog deletes the entries that the snapshot at index replaces. It keeps the mark, whose term
// Raft needs. It always deletes the first entry, so that Raft sends a new node the snapshot.
func (n *Node) truncateLog(previous, index uint64) error {
	last := max(index-min(index, trailingLogsAfter(previous, index)), 1)
	first, err := n.logs.FirstIndex()
	if err == nil && first != 0 && first <= last {
		err = n.logs.DeleteRange(first, last)
	}
	if err != nil {
		return fmt.Errorf("truncate the raft log: %w", err)
	}
	return nil
}
