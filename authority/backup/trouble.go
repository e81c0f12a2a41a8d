package backup

import (
	"errors"
	"strings"
	"sync"
	"time"
)

// troubles are the last errors, nil where the last attempt succeeded.
type troubles struct {
	mu                                           sync.Mutex
	state, journal, archive, withdrawals, upload error
	began                                        time.Time // when the present write of withdrawals began; zero = there is none
	failed                                       uint64    // attempts
}

func (t *troubles) set(which *error, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*which = err
	if err != nil {
		t.failed++
	}
}

func (t *troubles) get(which *error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return *which
}

// mark notes when a write of withdrawals began; the zero time = it has ended.
func (t *troubles) mark(at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = at
}

// Trouble says in one line why this node's backups are not in order, "" if they are.
func (s *Service) Trouble() string {
	now := s.Clock()
	every, _ := s.terms()
	last := s.lastWritten(now)
	if last.IsZero() {
		last = s.memory.get().Since
	}
	c := s.Ledger.View().Cluster()
	enabled := c != nil && c.Settings.Backup != nil
	t := &s.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	// Recipients have just been added, and the first attempt with them follows.
	outdated := enabled && errors.Is(t.state, ErrNoRecipients)
	var why string
	switch {
	case t.state != nil && !outdated:
		why = t.state.Error()
	case !t.began.IsZero() && time.Since(t.began) > s.stalled:
		why = s.Dir + " has not answered since " + t.began.UTC().Format(time.RFC3339)
	case t.withdrawals != nil:
		why = "withdrawals since the last backup were not written: " + t.withdrawals.Error()
	case now.Sub(last) > 2*every+longestTurn:
		why = "two backups were missed: the last one is of " + last.UTC().Format(time.RFC3339)
	case t.journal != nil:
		why = t.journal.Error()
	case t.archive != nil:
		why = t.archive.Error()
	case t.upload != nil:
		why = "the hook failed, and is run again: " + t.upload.Error()
	}
	return strings.Join(strings.Fields(why), " ")
}

// Stats are numbers for metrics.
type Stats struct {
	Written time.Time // the newest backup; zero = none
	Size    int64     // of its file
	Failed  uint64    // attempts of this process that failed, hooks included
	OK      bool
}

// Stats returns the numbers of this node's backups.
func (s *Service) Stats() Stats {
	m, ok := s.memory.get(), s.Trouble() == ""
	s.troubles.mu.Lock()
	defer s.troubles.mu.Unlock()
	return Stats{m.Written, m.Size, s.troubles.failed, ok}
}
