package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Written describes a finished backup.
type Written struct {
	File  string
	Index uint64 // last entry
	Size  int64  // of the encrypted file
}

// Now writes a backup, copies the audit journal and the archive, and then removes backups that are
// older than the cluster keeps them.
func (s *Service) Now(ctx context.Context) (w Written, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	v := s.Ledger.View()
	c, to, err := s.recipients(v)
	if err == nil {
		w, err = s.backUp(ctx, v, to)
	}
	if ctx.Err() == nil {
		s.troubles.set(&s.troubles.state, err)
	}
	if err != nil {
		return w, err
	}
	s.announce(w.File)
	return w, errors.Join(s.copyJournal(ctx, c, to), s.copyArchives(ctx, c, to), s.removeOld(c, w))
}

// catchUpTimeout bounds how long a requested backup waits for the leader.
const catchUpTimeout = 5 * time.Second

// Latest is like Now, but first applies every acknowledged change, such as new recipients. Without
// a leader it backs up the state that this node has.
func (s *Service) Latest(ctx context.Context) (Written, error) {
	readCtx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if _, err := s.Ledger.Read(readCtx, ledger.Freshness{Level: ledger.Linearizable}); err != nil {
		s.Log.Warn("the backup may lack recent changes: cannot catch up with the leader", "err", err)
	}
	return s.Now(ctx)
}

// ErrNoRecipients is returned as long as nobody could decrypt a backup.
var ErrNoRecipients = errors.New(`no backup is written, because none is written in clear and the cluster names no recipients: run chancery cluster set-kit`)

func (s *Service) recipients(v *state.View) (*lifecycle.Cluster, []age.Recipient, error) {
	c := v.Cluster()
	if c == nil || c.Settings.Backup == nil {
		return nil, nil, ErrNoRecipients
	}
	to, err := ParseRecipients(c.Settings.Backup.Recipients)
	return c, to, err
}

func (s *Service) backUp(ctx context.Context, v *state.View, to []age.Recipient) (w Written, err error) {
	if _, err := s.nextLeaf(v); err != nil { // before the state is pinned, so that no withdrawal is in neither file
		return w, err
	}
	if err := s.removeUnfinished(v.Cluster()); err != nil {
		return w, err
	}
	if w, err = s.writeState(ctx, v.Cluster(), to); err != nil {
		return w, fmt.Errorf("write a backup to %s: %w", s.Dir, err)
	}
	now := s.Clock()
	return w, s.memory.change(func(m *memory) {
		m.Written, m.File, m.Size = now, filepath.Base(w.File), w.Size
		m.AsOf = v.Clock()
		m.RecoveryEpoch, m.Inventory, m.Access = confirmedRecovery(v), inventoryDigest(v), accessDigest(v)
	})
}

var errStalled = errors.New("the disk does not answer")

// writeState writes the newest state. The state is read here and written by another goroutine,
// so that a disk which does not answer cannot hold it: the state file would grow meanwhile.
func (s *Service) writeState(ctx context.Context, c *lifecycle.Cluster, to []age.Recipient) (Written, error) {
	p, err := s.Pin()
	if err != nil {
		return Written{}, err
	}
	now, at := s.Clock(), p.Position()
	path := filepath.Join(s.Dir, fileName(statePrefix, now, s.Node, c.ID))
	note := Note{Kind: State, Cluster: c.ID, Node: s.Node, At: lifecycle.Instant(now.UnixMilli()), Epoch: at.Epoch, Index: at.Index}
	if err := s.sign(&note, p); err != nil {
		p.Release()
		return Written{}, err
	}
	out, in := io.Pipe()
	type result struct {
		size int64
		err  error
	}
	ended := make(chan result, 1)
	go func() {
		size, err := s.write(ctx, path, to, note, func(file io.Writer) error {
			_, err := io.CopyBuffer(struct{ io.Writer }{file}, struct{ io.Reader }{out}, make([]byte, 64<<10))
			return err
		})
		_ = out.CloseWithError(errors.Join(err, io.ErrClosedPipe)) // ends the reading of the state; it returns nil
		ended <- result{size, err}
	}()
	watch := &watched{in, s.stalled, time.AfterFunc(s.stalled, func() { _ = out.CloseWithError(errStalled) })} // returns nil
	stop := context.AfterFunc(ctx, func() { _ = out.CloseWithError(ctx.Err()) })                               // likewise
	_, read := p.Write(watch)
	p.Release()
	stop()
	watch.timer.Stop()
	_ = in.CloseWithError(read) // nil is the end of the file
	limit := time.NewTimer(s.stopWait)
	defer limit.Stop()
	if read == nil { // what is left takes as long as it takes
		limit.Stop()
	}
	select {
	case r := <-ended:
		if errors.Is(r.err, io.ErrClosedPipe) {
			r.err = read // why it was closed
		}
		return Written{path, at.Index, r.size}, r.err
	case <-limit.C:
		return Written{}, read
	}
}

// watched is a pipe whose reader must not rest for longer than limit.
type watched struct {
	in    *io.PipeWriter
	limit time.Duration
	timer *time.Timer
}

func (w *watched) Write(b []byte) (int, error) {
	w.timer.Reset(w.limit)
	return w.in.Write(b)
}
