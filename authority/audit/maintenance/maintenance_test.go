package maintenance

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const day = 24 * time.Hour

type fixture struct {
	*Service
	t      *testing.T
	ledger *ledgertest.Ledger
	dir    string
	skew   time.Duration // of this node's clock
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, ledger: ledgertest.New(t), dir: t.TempDir()}
	ledgertest.GenesisIn(t, f.ledger, command.MaxFormat, "n1")
	clock := func() time.Time { return f.ledger.Clock().Now().Add(f.skew) }
	j, err := audit.Open(f.dir, audit.Options{Node: "n1", Clock: clock, SegmentBytes: 1000})
	f.check(err)
	t.Cleanup(func() { f.check(j.Close()) })
	f.Service = New(Config{Journal: j, Ledger: f.ledger, Clock: clock, CheckClock: func() error { return nil },
		BackUp: func(context.Context, []string) error { return nil }, Log: slog.New(slog.DiscardHandler)})
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) append(records int) {
	for range records {
		_, err := f.Journal.Append(f.t.Context(), audit.Record{Kind: audit.Decision, Principal: "alice"})
		f.check(err)
	}
}

func (f *fixture) set(edit func(*lifecycle.Settings)) {
	s := f.ledger.View().Cluster().Settings
	edit(&s)
	f.ledger.Must(f.t, &command.SetSettings{Settings: s})
}

func (f *fixture) retain(period lifecycle.Milliseconds) {
	f.set(func(s *lifecycle.Settings) {
		s.AuditRetention, s.Backup = period, &lifecycle.Backup{Recipients: []string{"age1test"}}
	})
}

// advance lets time pass, and then reports the journal's head as a running node does.
func (f *fixture) advance(d time.Duration) {
	f.ledger.Clock().Advance(d)
	now, head := f.ledger.Clock().At(), f.Journal.Head()
	f.ledger.Must(f.t, &command.AdvanceClock{Readings: []command.ClockReading{{Node: f.ledger.NodeID(), At: now}}})
	hash, err := hex.DecodeString(head.Hash)
	f.check(err)
	f.ledger.Must(f.t, &command.ReportTally{Node: f.ledger.NodeID(), Seq: head.Seq, Hash: hash, At: now})
}

func (f *fixture) sealed() []string {
	names, err := filepath.Glob(filepath.Join(f.dir, "*.zst"))
	f.check(err)
	return names
}

func TestRunSealsAndChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.append(20)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go f.Run(ctx)
		time.Sleep(time.Minute)
		if len(f.sealed()) < 3 || f.Damage() != "" {
			t.Fatalf("sealed %v, damage %q", f.sealed(), f.Damage())
		}
		f.check(os.Remove(f.sealed()[1]))
		time.Sleep(time.Minute)
		if !strings.Contains(f.Damage(), "are missing") {
			t.Errorf("Damage() = %q", f.Damage())
		}
	})
}

type partitioned struct{ ledger.Ledger }

func (partitioned) Read(context.Context, ledger.Freshness) (ledger.Snapshot, error) {
	return ledger.Snapshot{}, ledger.ErrNotLeader
}

func TestRetention(t *testing.T) {
	backUp := func(f *fixture, run func() error) {
		f.BackUp = func(context.Context, []string) error { return run() }
	}
	for name, c := range map[string]struct {
		writeSkew time.Duration // while the records are written and sealed
		age       time.Duration
		change    func(*fixture)
		deleted   bool
		blocked   string
	}{
		"expired":         {age: 8 * day, deleted: true},
		"not expired":     {age: 6 * day},
		"unset":           {age: 800 * day, change: func(f *fixture) { f.retain(0) }},
		"clock is ahead":  {age: day, change: func(f *fixture) { f.skew = 365 * day }},
		"clock was slow":  {age: day, writeSkew: -365 * day},
		"clock is wrong":  {age: 8 * day, change: func(f *fixture) { f.CheckClock = func() error { return errors.New("off") } }},
		"no quorum":       {age: 8 * day, change: func(f *fixture) { f.Ledger = partitioned{f.ledger} }},
		"no backup dir":   {age: 8 * day, change: func(f *fixture) { f.BackUp = nil }, blocked: "no dir under [backup]"},
		"no recipients":   {age: 8 * day, change: func(f *fixture) { f.set(func(s *lifecycle.Settings) { s.Backup = nil }) }, blocked: "no recipients"},
		"backup fails":    {age: 8 * day, change: func(f *fixture) { backUp(f, func() error { return errors.New("bucket is gone") }) }, blocked: "bucket is gone"},
		"unset meanwhile": {age: 8 * day, change: func(f *fixture) { backUp(f, func() error { f.retain(0); return nil }) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.retain(7 * lifecycle.Day)
			f.skew = c.writeSkew
			f.append(10)
			f.sealStep(t.Context())
			f.skew = 0
			f.advance(c.age)
			if len(f.sealed()) == 0 {
				t.Fatal("nothing was sealed")
			}
			if c.change != nil {
				c.change(f)
			}
			f.pruneStep(t.Context())
			if r, err := audit.Verify(f.dir); err != nil || r.Pruned != c.deleted || (r.FirstSeq > 1) != c.deleted {
				t.Errorf("Verify() = %+v, %v", r, err)
			}
			if got := f.RetentionBlocked(); !strings.Contains(got, c.blocked) || c.blocked == "" && got != "" {
				t.Errorf("RetentionBlocked() = %q, want %q", got, c.blocked)
			}
		})
	}
}

func TestRetentionOnQuietNode(t *testing.T) {
	f := newFixture(t)
	f.retain(lifecycle.Day)
	for range 3 {
		f.append(1)
		f.sealStep(t.Context())
		f.advance(day + time.Hour)
		f.pruneStep(t.Context())
	}
	if r, err := audit.Verify(f.dir); err != nil || !r.Pruned {
		t.Errorf("Verify() = %+v, %v", r, err)
	}
}

// Restoring a segment, which the hint for damage advises, does not repair a deleted journal.
func TestDeletedDirectoryIsNotSegmentDamage(t *testing.T) {
	f := newFixture(t)
	j, err := audit.Open(filepath.Join(f.dir, "deleted"), audit.Options{Node: "n1", Clock: f.Clock})
	f.check(err)
	f.Journal = j
	f.append(1)
	f.check(os.RemoveAll(filepath.Join(f.dir, "deleted")))
	f.sealStep(t.Context())
	f.checkStep(t.Context())
	if damage := f.Damage(); damage != "" {
		t.Errorf("Damage() = %q, want none", damage)
	}
	if j.CheckStorage() == nil {
		t.Error("the journal does not report its failure")
	}
	f.check(j.Close())
}
