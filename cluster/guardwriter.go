package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/state"
)

// Timing of the rollback guard.
const (
	guardTimeout = 5 * time.Second  // for one access to the guard
	guardPause   = time.Second      // between two writes
	guardRetry   = 10 * time.Second // after a failed write
	guardEvery   = 10 * time.Minute // for a write that nothing requested
)

// guardWriter keeps the rollback guard up to date. A fence does not wait for it.
type guardWriter struct {
	due chan struct{} // holds one token while a write is requested

	mu      sync.Mutex // protects the fields below
	busy    bool       // a write is running
	written uint64
	floor   uint64 // the guard's index at the start
	trouble string // of the last write, "" = it succeeded
	never   bool   // the guard cannot be stored there
}

func newGuardWriter() guardWriter { return guardWriter{due: make(chan struct{}, 1)} }

// wake requests a write. Requests that arrive during a write or guardPause share the next one.
func (w *guardWriter) wake() {
	select {
	case w.due <- struct{}{}:
	default:
	}
}

// keepGuard writes the guard on request, and regularly. It does nothing on
// probation, because the guard is then newer than the log.
func (n *Node) keepGuard(ctx context.Context) {
	if n.Guard == nil {
		return
	}
	for {
		next := guardEvery
		if n.probation.reason() != "" && n.unread != nil {
			n.readGuardAgain(ctx)
			next = guardPause
		} else if n.probation.reason() != "" || !n.writeGuard(ctx) {
			next = guardRetry
		}
		select { // several rights may end at once, and tokens are slow
		case <-ctx.Done():
			return
		case <-time.After(guardPause):
		}
		timer := time.NewTimer(next)
		select {
		case <-ctx.Done():
		case <-n.guardWriter.due:
		case <-timer.C:
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// writeGuard records the position of this node. Another volume or a token may hang, so a
// write has its own goroutine, and there is only one at a time.
func (n *Node) writeGuard(ctx context.Context) (ok bool) {
	w := &n.guardWriter
	v := n.View()
	at := n.applied(v)
	w.mu.Lock()
	if w.busy || w.never || at == 0 || at < w.floor || at == w.written {
		defer w.mu.Unlock()
		return w.never || at != 0 && at == w.written && !w.busy
	}
	w.busy = true
	w.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		err := n.saveGuard(v, at)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.busy, w.trouble, w.never = false, "", errors.Is(err, guard.ErrUnsupported)
		if w.never {
			n.Logger.Warn("this node has no rollback guard: an older copy of the data directory would not be noticed. To have one set: guard = \"file:DIR\"", "node", n.ID.Short(), "reason", err.Error())
			err = nil
		}
		if err != nil {
			w.trouble = err.Error()
		} else {
			w.written = at
		}
		done <- err
	}()
	limit := time.NewTimer(guardTimeout)
	defer limit.Stop()
	var err error
	select {
	case err = <-done:
	case <-limit.C:
		err = errors.New("write the rollback guard: it takes too long")
		w.mu.Lock()
		w.trouble = err.Error()
		w.mu.Unlock()
	case <-ctx.Done():
		return false
	}
	if err != nil {
		n.Logger.Warn("the rollback guard falls behind: an older copy of the data directory might not be noticed", "node", n.ID.Short(), "err", err)
	}
	return err == nil
}

// writeLastGuard records the position at which a node stops, because somebody may copy its
// directory back later.
func (n *Node) writeLastGuard() {
	if n.Guard == nil || n.probation.reason() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), guardPause)
	defer cancel()
	n.writeGuard(ctx)
}

func (n *Node) saveGuard(v *state.View, at uint64) error {
	digest, err := n.logs.digestAt(at)
	if err != nil {
		return err
	}
	r := guard.Record{Node: n.ID, Incarnation: n.Dir.Incarnation(), Index: at, Digest: digest}
	if c := v.Cluster(); c != nil {
		r.Cluster, r.Epoch = c.ID, c.Epoch
	}
	b, err := r.Encode()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), guardTimeout)
	defer cancel()
	if err := n.Guard.Save(ctx, b); err != nil {
		return err
	}
	return n.Dir.NoteGuard()
}

// GuardUnsupported reports whether the guard's store has turned out to be unable to hold it.
func (n *Node) GuardUnsupported() bool {
	n.guardWriter.mu.Lock()
	defer n.guardWriter.mu.Unlock()
	return n.guardWriter.never
}

// GuardTrouble returns why the rollback guard is out of date, "" if it is not or there is
// none.
func (n *Node) GuardTrouble() string {
	n.guardWriter.mu.Lock()
	defer n.guardWriter.mu.Unlock()
	return n.guardWriter.trouble
}
