package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

func openAhead(t testing.TB, path string) (*LogStore, *stopped) {
	t.Helper()
	s, stop := openStore(t, path)
	s.WriteAhead(true)
	return s, stop
}

// holdCopies lets entries go to bbolt only when the test wants it.
func holdCopies(s *LogStore) {
	s.wal.stop()
	<-s.wal.stopped
}

func mustStore(t testing.TB, s *LogStore, logs []*raft.Log) {
	t.Helper()
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
}

// killed returns the log as a process that is killed now leaves it, to be opened by the next.
func killed(t testing.TB, s *LogStore, path string) string {
	t.Helper()
	s.wal.copying.Lock() // bbolt has only complete transactions, but a copy may see half of one
	defer s.wal.copying.Unlock()
	dir := t.TempDir()
	for _, from := range []string{path, walPath(path)} {
		b, err := os.ReadFile(from)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(from)), b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, filepath.Base(path))
}

// terms returns the term of each entry of a log, from its first index on.
func terms(t testing.TB, s *LogStore) (first uint64, terms []uint64) {
	t.Helper()
	first, err := s.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := s.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	for i := first; i > 0 && i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
		}
		terms = append(terms, l.Term)
	}
	return first, terms
}

func ofTerm(term, from, to uint64) []*raft.Log {
	logs := entries(from, to)
	for _, l := range logs {
		l.Term = term
	}
	return logs
}

// TestKilledLogStore: what was stored is there after a kill, before and after it was copied to
// bbolt, and after a clean stop bbolt has everything.
func TestKilledLogStore(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	holdCopies(s)
	for i := uint64(1); i <= 30; i += 3 {
		mustStore(t, s, entries(i, i+2))
		if i == 16 {
			if err := s.wal.copy(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.SetUint64(currentTermKey, i); err != nil {
			t.Fatal(err)
		}
		next, _ := openStore(t, killed(t, s, path))
		if n, err := next.Scan(0); n != i+2 || err != nil {
			t.Fatalf("killed after entry %d: Scan = %d, %v", i+2, n, err)
		}
		if term, err := next.GetUint64(currentTermKey); term != i || err != nil {
			t.Fatalf("killed in term %d: %d, %v", i, term, err)
		}
		if _, err := os.Stat(next.wal.path); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("the write-ahead file is still there: %v", err)
		}
	}
	if bolt, err := s.bolt.LastIndex(); bolt != 18 || err != nil {
		t.Fatalf("bbolt ends at %d, %v: nothing was tested", bolt, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(s.wal.path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after a clean stop there is a write-ahead file: %v", err)
	}
	s, _ = openStore(t, path)
	if n, err := s.Scan(0); n != 30 || err != nil {
		t.Errorf("Scan = %d, %v", n, err)
	}
}

// TestConflictingTail: an old tail that was deleted does not come back with the next start.
func TestConflictingTail(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	holdCopies(s)
	mustStore(t, s, ofTerm(1, 1, 20))
	if err := s.DeleteRange(11, 20); err != nil {
		t.Fatal(err)
	}
	deleted := killed(t, s, path)
	mustStore(t, s, ofTerm(2, 11, 12))
	mustStore(t, s, ofTerm(2, 13, 13))
	replaced := killed(t, s, path)
	for dir, want := range map[string][]uint64{deleted: slices.Repeat([]uint64{1}, 10), replaced: append(slices.Repeat([]uint64{1}, 10), 2, 2, 2)} {
		next, _ := openStore(t, dir)
		if _, got := terms(t, next); !slices.Equal(got, want) {
			t.Errorf("after the kill the log has the terms %v, want %v", got, want)
		}
	}
	// Entries that replace others without a deletion before.
	mustStore(t, s, ofTerm(3, 5, 5))
	next, _ := openStore(t, killed(t, s, path))
	if _, got := terms(t, next); len(got) != 13 || got[4] != 3 || got[5] != 1 {
		t.Errorf("the replaced entry is of term %v", got)
	}
}

// TestCompactedLog deletes from the front: entries that are in bbolt only, and those in the
// write-ahead file.
func TestCompactedLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	holdCopies(s)
	s.WriteAhead(false)
	mustStore(t, s, entries(1, 10))
	s.WriteAhead(true)
	for i := uint64(11); i <= 20; i++ {
		mustStore(t, s, entries(i, i))
	}
	for _, upTo := range []uint64{5, 15, 20} {
		if err := s.DeleteRange(1, upTo); err != nil {
			t.Fatal(err)
		}
		next, _ := openStore(t, killed(t, s, path))
		for _, s := range []*LogStore{s, next} {
			if first, got := terms(t, s); len(got) != int(20-upTo) || len(got) > 0 && first != upTo+1 {
				t.Fatalf("compacted up to %d: %d entries from %d on", upTo, len(got), first)
			}
		}
	}
	mustStore(t, s, entries(5000, 5001)) // after an installed snapshot
	next, _ := openStore(t, killed(t, s, path))
	if n, err := next.Scan(4999); n != 2 || err != nil {
		t.Errorf("Scan = %d, %v", n, err)
	}
}

// TestDeletionInSteps: a deletion takes several transactions, and a process that is killed between
// two of them leaves a log without a gap.
func TestDeletionInSteps(t *testing.T) {
	t.Parallel()
	const all = 3*deleteStep + 10
	for _, c := range []struct {
		name             string
		first, last      uint64
		oldest, newest   uint64 // that remain; 0 = none
		wantTransactions int
	}{
		{"compaction", 1, all - 5, all - 4, all, 4},
		{"conflicting tail", 6, all, 1, 5, 4},
		{"everything", 1, all, 0, 0, 4},
		{"more than there is", 0, 2 * all, 0, 0, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, _ := openStore(t, filepath.Join(t.TempDir(), "log.db"))
			mustStore(t, s, entries(1, all))
			n := 0
			for first, last := c.first, c.last; first <= last; n++ {
				var err error
				if first, last, err = s.wal.deleteSome(first, last); err != nil {
					t.Fatal(err)
				}
				terms(t, s) // finds each entry between the oldest and the newest
			}
			oldest, err := s.FirstIndex()
			newest, err2 := s.LastIndex()
			if oldest != c.oldest || newest != c.newest || n != c.wantTransactions || err != nil || err2 != nil {
				t.Errorf("%d to %d remain after %d transactions, want %d to %d after %d; %v, %v", oldest, newest, n, c.oldest, c.newest, c.wantTransactions, err, err2)
			}
		})
	}
}

// TestCompactionInShortCalls: the watchdog, and whoever writes to bbolt meanwhile, see a call for each
// step and not one for the whole compaction.
func TestCompactionInShortCalls(t *testing.T) {
	t.Parallel()
	w, _, _ := newHandWatchdog()
	s, err := OpenLogStore(filepath.Join(t.TempDir(), "log.db"), LogStoreOptions{Watchdog: w, Fatal: func(reason error) { t.Error(reason) }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	mustStore(t, s, entries(1, 4*deleteStep+1))
	before := w.nextID
	if err := s.DeleteRange(1, 4*deleteStep); err != nil {
		t.Fatal(err)
	}
	if calls := w.nextID - before; calls < 4 {
		t.Errorf("%d entries were deleted in %d calls", 4*deleteStep, calls)
	}
}

// TestFullWAL: the file is replaced when it is full, and the log goes on.
func TestFullWAL(t *testing.T) { simulate(t, testFullWAL) }

func testFullWAL(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	var files []*walFile
	for i := uint64(1); len(files) < 3; i++ {
		logs := entries(i, i)
		logs[0].Data = make([]byte, walBytes/3)
		mustStore(t, s, logs)
		if !slices.Contains(files, s.wal.file) {
			files = append(files, s.wal.file)
		}
		if info, err := os.Stat(s.wal.path); err != nil || info.Size() > walBytes*3/2 {
			t.Fatalf("the file: %v, %v", info, err)
		}
		if _, got := terms(t, s); len(got) != int(i) {
			t.Fatalf("%d entries of %d", len(got), i)
		}
	}
	next, _ := openStore(t, killed(t, s, path))
	if n, err := next.Scan(0); n < 7 || err != nil {
		t.Errorf("Scan = %d, %v", n, err)
	}
}

// TestWALOnAFullDisk: entries go to bbolt while there is room, and to nobody otherwise. Neither
// stops the node, and it uses the write-ahead file again when there is room.
func TestWALOnAFullDisk(t *testing.T) { simulate(t, testWALOnAFullDisk) }

func testWALOnAFullDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log.db")
	s, stop := openAhead(t, path)
	mustStore(t, s, entries(1, 1))
	full := &fs.PathError{Op: "write", Path: s.wal.path, Err: syscall.ENOSPC}
	s.wal.file.writeAt = func(b []byte, at int64) (int, error) {
		n, err := s.wal.file.file.WriteAt(b[:len(b)/2], at)
		return n, errors.Join(full, err)
	}
	big := entries(2, 9)
	mustStore(t, s, big)
	if s.wal.file != nil {
		t.Error("the write-ahead file is still in use")
	}
	if last, err := s.bolt.LastIndex(); last != 9 || err != nil {
		t.Errorf("bbolt ends at %d, %v", last, err)
	}
	mustStore(t, s, entries(10, 10))
	if s.wal.file == nil {
		t.Error("there is room, and no write-ahead file")
	}
	next, _ := openStore(t, killed(t, s, path))
	if n, err := next.Scan(0); n != 10 || err != nil || len(stop.reasons) != 0 {
		t.Errorf("Scan = %d, %v, stopped: %v", n, err, stop.reasons)
	}
}

// TestFailedWAL: a failed write or sync stops the node, and is not repeated.
func TestFailedWAL(t *testing.T) { simulate(t, testFailedWAL) }

func testFailedWAL(t *testing.T) {
	for what, fail := range map[string]func(*walFile, error){
		"write": func(w *walFile, err error) { w.writeAt = func([]byte, int64) (int, error) { return 0, err } },
		"sync":  func(w *walFile, err error) { w.sync = func() error { return err } },
	} {
		path := filepath.Join(t.TempDir(), "log.db")
		s, stop := openAhead(t, path)
		mustStore(t, s, entries(1, 3))
		fail(s.wal.file, syscall.EIO)
		if err := s.StoreLogs(entries(4, 4)); !errors.Is(err, ErrBroken) && !strings.Contains(err.Error(), ErrBroken.Error()) {
			t.Errorf("%s: %v", what, err)
		}
		fail(s.wal.file, nil)
		if err := s.StoreLogs(entries(4, 4)); err == nil || len(stop.reasons) != 1 || !errors.Is(stop.reasons[0], errDisk) {
			t.Errorf("%s: %v, stopped: %v", what, err, stop.reasons)
		}
		next, _ := openStore(t, killed(t, s, path))
		if n, err := next.Scan(0); n < 3 || n > 4 || err != nil {
			t.Errorf("%s: Scan = %d, %v", what, n, err)
		}
	}
}

// TestDamagedWALStops: the node says what to do, and changes nothing.
func TestDamagedWALStops(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	holdCopies(s)
	mustStore(t, s, entries(1, 3))
	mustStore(t, s, entries(4, 5))
	left := killed(t, s, path)
	raw, err := os.ReadFile(walPath(left))
	if err != nil {
		t.Fatal(err)
	}
	raw[100] ^= 1
	if err := os.WriteFile(walPath(left), raw, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		stop := &stopped{}
		if _, err := OpenLogStore(left, LogStoreOptions{Fatal: stop.fatal}); !errors.Is(err, errWAL) || len(stop.reasons) != 1 || !errors.Is(stop.reasons[0], errRebuild) {
			t.Fatalf("%v, stopped: %v", err, stop.reasons)
		}
	}
}

// TestWALHidesNoDamage: a start does not replace a damaged entry in bbolt by the one in the file.
func TestWALHidesNoDamage(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log.db")
	s, _ := openAhead(t, path)
	holdCopies(s)
	mustStore(t, s, entries(1, 3))
	if err := s.wal.copy(); err != nil {
		t.Fatal(err)
	}
	mustStore(t, s, entries(4, 5))
	left := killed(t, s, path)
	edit(t, left, "logs", func(b *bbolt.Bucket) error { return b.Put(key(2), plain(2)) })
	next, stop := openStore(t, left)
	if _, err := next.Scan(0); err == nil || len(stop.reasons) != 1 || !errors.Is(stop.reasons[0], errRebuild) {
		t.Errorf("%v, stopped: %v", err, stop.reasons)
	}
}

// TestReadsBesideCopies: whoever reads finds every entry at any moment, in memory or in bbolt.
func TestReadsBesideCopies(t *testing.T) {
	t.Parallel()
	s, _ := openAhead(t, filepath.Join(t.TempDir(), "log.db"))
	mustStore(t, s, entries(1, 1))
	end := make(chan struct{})
	var running sync.WaitGroup
	for range 2 {
		running.Go(func() {
			for {
				select {
				case <-end:
					return
				default:
				}
				last, err := s.LastIndex()
				if err != nil {
					t.Error(err)
					return
				}
				if first, err := s.FirstIndex(); first != 1 || err != nil {
					t.Errorf("the log begins at %d, %v", first, err)
					return
				}
				for i := max(last, 40) - 39; i <= last; i++ {
					if err := s.GetLog(i, new(raft.Log)); err != nil {
						t.Errorf("entry %d of %d: %v", i, last, err)
						return
					}
				}
			}
		})
	}
	running.Go(func() {
		for {
			select {
			case <-end:
				return
			default:
			}
			if err := s.wal.copy(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := uint64(2); i < 400; i += 2 {
		mustStore(t, s, entries(i, i+1))
	}
	close(end)
	running.Wait()
}

// TestCopiedInTime: bbolt gets an entry although nothing follows it.
func TestCopiedInTime(t *testing.T) { simulate(t, testCopiedInTime) }

func testCopiedInTime(t *testing.T) {
	s, _ := openAhead(t, filepath.Join(t.TempDir(), "log.db"))
	mustStore(t, s, entries(1, 2))
	for deadline := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		last, err := s.bolt.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if last == 2 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("bbolt ends at %d", last)
		}
	}
}

// TestWriteAheadAfterMigration: before, an older binary may have to start with the log; and the
// setting of a node keeps it as it was.
func TestWriteAheadAfterMigration(t *testing.T) { simulate(t, testWriteAheadAfterMigration) }

func testWriteAheadAfterMigration(t *testing.T) {
	l := newOldCluster(t)
	uses := func(m *member) bool {
		_, err := os.Stat(filepath.Join(m.root, "raft", "log.wal"))
		return err == nil
	}
	plain, first := l.all()[0], l.all()[1]
	for _, m := range l.all() {
		m.stop()
		m.minFormat = 0
	}
	first.start()
	time.Sleep(5 * l.timeout)
	if uses(first) {
		t.Errorf("%s uses a write-ahead file in format %d", first.name, l.format)
	}
	plain.syncBolt = true
	for _, m := range l.others(first) {
		m.start()
	}
	for _, m := range l.others(plain) {
		l.eventually(m.name+" uses a write-ahead file", func() bool {
			l.write()
			return uses(m)
		})
	}
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	if uses(plain) {
		t.Error("the node that is set to do without a write-ahead file has one")
	}
	l.restart()
	token, _ = l.write()
	l.awaitRow(token, l.all()...)
}

// BenchmarkStoreLogsAhead compares the ways to store a batch. It also reports the processor time
// of each entry, which other load on the machine changes less.
func BenchmarkStoreLogsAhead(b *testing.B) {
	for _, n := range []uint64{1, 16, 64} {
		for _, way := range []string{"bbolt", "ahead", "the file alone"} {
			b.Run(fmt.Sprint(n, "/", way), func(b *testing.B) {
				s, _ := openStore(b, filepath.Join(b.TempDir(), "log.db"))
				s.WriteAhead(way != "bbolt")
				store := s.StoreLogs
				if way == "the file alone" {
					alone, err := createWAL(filepath.Join(b.TempDir(), "log.wal"))
					if err != nil {
						b.Fatal(err)
					}
					defer alone.file.Close()
					store = alone.append
				}
				before := processorTime(b)
				for i := uint64(1); b.Loop(); i += n {
					logs := entries(i, i+n-1)
					for _, l := range logs {
						l.Data = make([]byte, 700)
					}
					if err := store(logs); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N)/float64(n), "cpu-us/entry")
			})
		}
	}
}

func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
