package backup

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"filippo.io/age"
	"golang.org/x/time/rate"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// Pinned is a state that does not change while it is written.
type Pinned interface {
	Position() state.Position
	Digest() [32]byte
	Write(w io.Writer) (snapshot.Header, error) // verifies the state
	Release()
}

// Config configures the backups of one node.
type Config struct {
	Ledger   ledger.Ledger
	Pin      func() (Pinned, error)   // the newest state
	Key      crypto.Signer            // of the node's id; signs backups and withdrawals
	Leaf     func() *x509.Certificate // of the same key, for who verifies a backup; nil = backups are not signed
	Lineage  Lineage                  // of this node; may be empty
	Node     string                   // name
	Dir      string                   // where backups are written
	Hook     []string                 // program and arguments that are run for new files; empty = none
	HookTime time.Duration            // after which it is stopped
	Journal  string                   // directory of the audit journal
	Archive  *archive.Dir
	Memory   string // file in the data directory
	Save     func(path string, b []byte) error
	Clock    func() time.Time
	Log      *slog.Logger
}

// Service writes the backups of one node.
type Service struct {
	Config
	writing   sync.Mutex // one backup at a time
	uploading sync.Mutex // one run of the hook at a time
	memory    remembered
	troubles  troubles
	queued    chan struct{} // signals a new file for the hook

	changedAt   time.Time // when unscheduledDue first saw a change that no snapshot has
	unscheduled *rate.Limiter

	write    func(ctx context.Context, path string, to []age.Recipient, note Note, fill func(io.Writer) error) (int64, error)
	stalled  time.Duration // how long a disk may take for one piece of a backup
	stopWait time.Duration // for a disk that does not answer
}

// New returns a Service. Run starts it.
func New(c Config) *Service {
	s := &Service{Config: c, queued: make(chan struct{}, 1), memory: remembered{path: c.Memory, save: c.Save},
		write: writeFile, stalled: time.Minute, stopWait: 5 * time.Second,
		unscheduled: rate.NewLimiter(rate.Every(unscheduledEvery), unscheduledBurst)}
	if err := s.memory.load(c.Clock()); err != nil {
		s.Log.Warn("this node does not remember its backups, and writes a new one", "err", err)
	}
	return s
}

// Times of the schedule.
const (
	lookEvery  = 10 * time.Second // whether a backup is due
	retryAfter = 5 * time.Minute  // what failed
)

// Run writes backups on schedule, and withdrawals as they happen, until ctx ends. It does not
// wait for a disk that has stopped answering.
func (s *Service) Run(ctx context.Context) {
	var parts sync.WaitGroup
	for _, part := range []func(context.Context){s.keepSchedule, s.follow, s.runHooks} {
		parts.Go(func() { part(ctx) })
	}
	ended := make(chan struct{})
	go func() { defer close(ended); parts.Wait() }()
	<-ctx.Done()
	select {
	case <-ended:
	case <-time.After(s.stopWait):
		s.Log.Warn("the disk for backups does not answer, and is not waited for", "dir", s.Dir)
	}
}

func (s *Service) keepSchedule(ctx context.Context) {
	for tried := (time.Time{}); ctx.Err() == nil; {
		if now := s.Clock(); now.Sub(tried).Abs() >= retryAfter {
			var err error
			if s.due(now) {
				_, err = s.Now(ctx)
			} else if err = s.checkNewest(); err == nil && s.troubles.get(&s.troubles.journal) != nil {
				err = s.retryJournal(ctx)
			} else if err == nil && s.troubles.get(&s.troubles.archive) != nil {
				err = s.retryArchives(ctx)
			}
			if err != nil && ctx.Err() == nil && !errors.Is(err, ErrNoRecipients) {
				s.Log.Warn("a backup failed, and is tried again", "dir", s.Dir, "err", err)
				tried = now
			}
		}
		background.Wait(ctx, lookEvery)
	}
}

// HasBackup reports whether the directory contains this node's newest backup. It can block for as
// long as the directory's volume does.
func (s *Service) HasBackup() bool {
	file := s.memory.get().File
	if file == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(s.Dir, file))
	return err == nil
}

// checkNewest notices when the newest backup was cut short after it was written. Another one is
// then due. A backup that is not there any more may have been moved to another place.
func (s *Service) checkNewest() error {
	m := s.memory.get()
	if m.File == "" {
		return nil
	}
	file := filepath.Join(s.Dir, m.File)
	i, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(s.Dir); err == nil {
			return nil
		}
	}
	if err == nil && i.Size() == m.Size {
		return nil
	}
	if err == nil {
		err = fmt.Errorf("%s has %d of %d bytes left, and cannot be restored. Another backup follows in %s, or now: chancery backup now", file, i.Size(), m.Size, retryAfter)
	}
	s.troubles.set(&s.troubles.state, err)
	return errors.Join(err, s.memory.change(func(m *memory) { m.Written, m.File = time.Time{}, "" }))
}

// due reports whether the schedule asks for a backup. Intervals begin at the same time on all
// nodes. The nodes then take turns, the leader last. A backup that is not older than half an
// interval at this node's turn is enough, for instance one that somebody asked for.
func (s *Service) due(now time.Time) bool {
	v := s.Ledger.View()
	if v.Cluster() == nil {
		return false
	}
	every, _ := s.terms()
	last, turn := s.lastWritten(now), time.Duration(s.turn(v))*min(every/turnShare, longestTurn)
	return last.Before(now.Add(-turn).Truncate(every).Add(turn-every/2)) || s.unscheduledDue(v, now)
}

// confirmedRecovery returns the epoch of the last recovery, or 0 if there was none or it awaits
// confirmation.
func confirmedRecovery(v *state.View) uint64 {
	if r := v.Cluster().Recovery; r != nil && !r.Held {
		return r.Epoch
	}
	return 0
}

// lastWritten returns the time of the newest backup, zero if there is none. A time in the
// future was taken from a wrong clock.
func (s *Service) lastWritten(now time.Time) time.Time {
	last := s.memory.get().Written
	if last.After(now.Add(time.Minute)) {
		return time.Time{}
	}
	return last
}

// terms returns how often a backup is written, and for how long it is kept.
func (s *Service) terms() (every, keep time.Duration) {
	var b *lifecycle.Backup
	if c := s.Ledger.View().Cluster(); c != nil {
		b = c.Settings.Backup
	}
	e, k := b.Terms()
	return time.Duration(e) * time.Millisecond, time.Duration(k) * time.Millisecond
}

// The time of one turn.
const (
	turnShare   = 48 // part of the interval
	longestTurn = 10 * time.Minute
)

func (s *Service) turn(v *state.View) int {
	if s.Ledger.Leadership().Self {
		return len(v.Nodes())
	}
	return slices.IndexFunc(v.Nodes(), func(n *lifecycle.Node) bool { return n.ID == s.Ledger.NodeID() })
}
