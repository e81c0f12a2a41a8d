package store

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// Entry is one committed entry of the Raft log.
type Entry struct {
	Index uint64
	Term  uint64 // in which the leader stored it
	Data  []byte
	Skip  bool // not a command: only its index counts

	// Command is the decoded Data, if the caller has it. The caller must not use it
	// afterwards. nil = decode Data.
	Command *command.Command
}

// ApplyBatch applies entries in the order of their indexes and publishes the new state. The file
// gets it later. Entries that were applied before are skipped. Their outcomes have the index 0,
// and so have those with Skip.
//
// The error is a *state.Corruption or a *state.Divergence, or wraps ErrStorage. The batch has
// then changed nothing, and the Store applies no further entries.
func (s *Store) ApplyBatch(entries []Entry) ([]state.Outcome, error) {
	if s.current.Load().above.len() > mostRecent {
		if err := s.commitWhenSpace(); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return nil, s.failed
	}
	if s.closed {
		return nil, ErrClosed
	}
	outcomes := make([]state.Outcome, len(entries))
	fresh := 0
	for fresh < len(entries) && entries[fresh].Index <= s.machine.Index() {
		fresh++
	}
	if fresh < len(entries) {
		if err := s.apply(entries[fresh:], outcomes[fresh:]); err != nil {
			s.failed = err
			return nil, err
		}
	}
	// Count skipped entries too: after a start, Raft repeats those after its newest snapshot,
	// and their volume decides when the next snapshot is due.
	for i := range entries {
		s.volume.applied.Add(int64(len(entries[i].Data)))
	}
	return outcomes, nil
}

func (s *Store) apply(entries []Entry, outcomes []state.Outcome) error {
	if err := s.step("apply: begin"); err != nil {
		return err
	}
	p := s.current.Load()
	tx, err := p.gen.db.Begin(false)
	if err != nil {
		return fmt.Errorf("begin transaction: %w: %w", ErrStorage, err)
	}
	defer func() { _ = tx.Rollback() }() // fails only for a finished transaction
	b := &layers{file: newRows(tx), above: p.above.fork(), below: p.below}
	root, err := s.run(b, entries, outcomes)
	if err == nil {
		err = s.step("apply: publish")
	}
	if err != nil {
		return err
	}
	if len(p.above) == 0 {
		s.commitDue.Reset(s.opts.commitEvery)
	}
	s.publish(root, p.gen, b.above, p.below)
	return nil
}

// run applies the entries. It converts panics of the state machine to errors. Any other panic is
// a bug.
func (s *Store) run(b state.Backend, entries []Entry, outcomes []state.Outcome) (root *state.Root, err error) {
	finished := false
	defer func() {
		if finished {
			return
		}
		switch p := recover().(type) {
		case *state.Corruption:
			err = p
		case *state.Divergence:
			err = p
		case writeError:
			err = fmt.Errorf("%w: %w", ErrStorage, p.err)
		default:
			panic(p)
		}
	}()
	for i, e := range entries {
		if e.Index <= s.machine.Index() {
			continue // repeated in the same batch
		}
		switch {
		case e.Skip:
			s.machine.Skip(e.Index)
		case e.Command != nil:
			outcomes[i] = s.machine.ApplyCommand(b, e.Index, e.Term, e.Command)
		default:
			outcomes[i] = s.machine.Apply(b, e.Index, e.Term, e.Data)
		}
	}
	root = s.machine.FinishBatch(b)
	finished = true
	return root, nil
}
