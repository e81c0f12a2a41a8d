package backup

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of the files with withdrawals.
const (
	gather     = 200 * time.Millisecond // so that withdrawals at the same time share a write
	followWait = 5 * time.Second        // after an error
	fullFile   = 256 << 10              // bytes of records after which a new file begins
	readBytes  = 4 << 20                // bytes of records that are read at once
)

// withdrawn is the file of withdrawals that grows at present. Each write replaces it as a
// whole. A new one begins after a backup, and when it is full.
type withdrawn struct {
	name  string
	begun time.Time
	from  uint64
	found
}

// follow writes withdrawals within a second after the entry that withdrew something. It does
// not wait for the fence: by then the file should be there.
func (s *Service) follow(ctx context.Context) {
	w := new(withdrawn)
	defer s.flush(ctx, w)
	for ctx.Err() == nil {
		v := s.Ledger.View()
		err := s.writeWithdrawals(ctx, v, w)
		if ctx.Err() != nil {
			return
		}
		s.troubles.set(&s.troubles.withdrawals, err)
		wait := gather
		if err != nil {
			s.Log.Warn("withdrawals were not written", "dir", s.Dir, "err", err)
			wait = followWait
		} else if s.memory.get().Leaf >= v.Position().LogSize {
			select {
			case <-ctx.Done():
				return
			case <-s.Ledger.Changed(v.Position().Index):
			}
		}
		background.Wait(ctx, wait)
	}
}

// flush writes the withdrawals that are still pending when the node stops.
func (s *Service) flush(ctx context.Context, w *withdrawn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.stopWait)
	defer cancel()
	for v := s.Ledger.View(); ; {
		if err := s.writeWithdrawals(ctx, v, w); err != nil {
			s.Log.Warn("withdrawals were not written before the shutdown", "dir", s.Dir, "err", err)
			return
		}
		if ctx.Err() != nil || s.memory.get().Leaf >= v.Position().LogSize {
			return
		}
	}
}

// writeWithdrawals writes what was withdrawn up to v.
func (s *Service) writeWithdrawals(ctx context.Context, v *state.View, w *withdrawn) error {
	from, err := s.nextLeaf(v)
	if err != nil {
		return err
	}
	c, to, err := s.recipients(v)
	if errors.Is(err, ErrNoRecipients) { // Now reports it, and the first backup has everything before
		s.memory.reach(v.Position().LogSize)
		return nil
	}
	if err != nil {
		return err
	}
	more, next, err := collect(v, from, readBytes)
	if err != nil || len(more.records) == 0 {
		s.memory.reach(next)
		return err
	}
	now, at := s.Clock(), v.Position()
	if w.name == "" || w.size >= fullFile || w.begun.Before(s.memory.get().Written) {
		*w = withdrawn{name: fileName(withdrawalsPrefix, now, s.Node, c.ID), begun: now, from: from}
	}
	all := found{append(w.records, more.records...), w.size + more.size}
	text, err := signStatement(s.Key, statement{Version: statementVersion, Cluster: c.ID, Epoch: at.Epoch, Node: s.Ledger.NodeID(),
		From: w.from, To: next, Index: at.Index, Records: all.records})
	if err != nil {
		return err
	}
	path := filepath.Join(s.Dir, w.name)
	note := Note{Kind: Withdrawals, Cluster: c.ID, Node: s.Node, At: lifecycle.Instant(now.UnixMilli()), Epoch: at.Epoch, Index: at.Index}
	s.troubles.mark(time.Now())
	defer s.troubles.mark(time.Time{})
	if _, err := s.write(ctx, path, to, note, func(out io.Writer) error { _, err := out.Write(text); return err }); err != nil {
		return err
	}
	w.found = all
	s.announce(path)
	return s.memory.change(func(m *memory) { m.Leaf = next })
}

// nextLeaf returns the first leaf of the log that was not looked at. In a new epoch the log
// goes on from the last entry of the one before that was kept.
func (s *Service) nextLeaf(v *state.View) (uint64, error) {
	m, c := s.memory.get(), v.Cluster()
	if c == nil || m.Epoch == c.Epoch {
		return m.Leaf, nil
	}
	leaf := v.Position().LogSize
	// A restored node has no memory, but its files must include what the restore reapplied.
	if self := v.Node(s.Ledger.NodeID()); c.Recovery != nil && (m.Epoch != 0 || self != nil && self.Joined.Index == c.Recovery.Began.Index) {
		n, err := v.LeafAfter(c.Recovery.Base)
		if err != nil {
			return 0, err
		}
		if leaf = n; m.Epoch != 0 {
			leaf = min(m.Leaf, n)
		}
	}
	err := s.memory.change(func(now *memory) {
		if now.Epoch == m.Epoch { // nobody else was faster
			now.Epoch, now.Leaf = c.Epoch, leaf
		}
	})
	return s.memory.get().Leaf, err
}
