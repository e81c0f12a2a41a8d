package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// LogStoreOptions configure OpenLogStore. Zero values mean the defaults.
type LogStoreOptions struct {
	// CacheEntries is how many recent entries stay in memory for replication; default 512.
	CacheEntries int
	// Watchdog measures every call that uses the disk; nil = none.
	Watchdog *Watchdog
	// Fatal ends the process after damage or a failed write; nil = Exit. If it returns, as in
	// tests, the store refuses every later call.
	Fatal func(reason error)
	// Next says at the end of a reason what to do after damage; nil = rebuild this node.
	Next error
	// ReleaseReserve frees reserved disk space. If it is set, a transaction that finds the disk
	// full calls it and is retried once.
	ReleaseReserve func() error
}

// LogStore is the Raft log and the stable store, on raft-boltdb. Every change is synced, and
// every entry has a digest.
//
// The layers, beginning with Raft: LogStore makes and checks digests, raft.LogCache keeps
// recent entries, walStore syncs new entries in a write-ahead file and copies them later,
// boltStore measures calls and distinguishes damaged from missing entries, then raft-boltdb.
// Digests are checked above the cache, which costs one hash for each replicated entry (about
// 0.4 us for 256 B). So every entry is checked at the moment when it is replicated or applied,
// even against damage in memory.
//
// The leader's digest: Raft's dispatchLogs numbers the entries, calls StoreLogs with pointers
// to the same structs that it later applies and replicates, and only then replicates them. So
// an entry without Extensions in StoreLogs was made by this node, and gets its digest there.
// It cannot be a received entry that lost its digest, because Transport refuses those before.
type LogStore struct {
	verified verifiedEntries

	*failStop
	cache *raft.LogCache
	wal   *walStore
	bolt  *boltStore
	found []span // ranges of entries that were there when the store was opened, for Scan
}

var (
	_ raft.LogStore          = (*LogStore)(nil)
	_ raft.StableStore       = (*LogStore)(nil)
	_ raft.MonotonicLogStore = (*LogStore)(nil)
)

var errOpen = errors.New("if the file is damaged run: chancery node rebuild")

// OpenLogStore opens or creates the file, which one process can hold.
func OpenLogStore(path string, opts LogStoreOptions) (*LogStore, error) {
	if opts.CacheEntries == 0 {
		opts.CacheEntries = 512
	}
	if opts.Fatal == nil {
		opts.Fatal = Exit(slog.Default())
	}
	stop := &failStop{fatal: opts.Fatal, next: opts.Next}
	s := &LogStore{failStop: stop, bolt: &boltStore{failStop: stop, releaseReserve: opts.ReleaseReserve}}
	// The watchdog is off while the log is opened: reading a large log from a cold disk may take longer
	// than any call should, and nobody waits for this node yet.
	err := s.bolt.call("Open", func() (err error) {
		if err := readAhead(path); err != nil {
			return err
		}
		if s.found, err = walk(path); err != nil {
			return err
		}
		s.bolt.db, err = raftboltdb.New(raftboltdb.Options{
			Path: path,
			BoltOptions: &bbolt.Options{
				Timeout: time.Second,
				// The free list is rebuilt when the file is opened, and not written with
				// every commit.
				NoFreelistSync: true,
				FreelistType:   bbolt.FreelistMapType,
				// Growing the memory map blocks all readers, and address space costs
				// nothing.
				InitialMmapSize: initialMmapBytes,
			},
			MsgpackUseNewTimeFormat: true,
		})
		if err != nil {
			return err
		}
		if s.bolt.reserve, err = openReservation(path); err != nil {
			return errors.Join(err, s.bolt.db.Close())
		}
		var had []span
		if s.wal, had, err = openWALStore(s.bolt, walPath(path)); err != nil {
			return errors.Join(err, s.bolt.close())
		}
		s.found = append(s.found, had...)
		return nil
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("open raft log %s: another process holds it: stop that one first", path)
	case err != nil:
		return nil, fmt.Errorf("open raft log %s: %w: %w", path, err, cmp.Or(opts.Next, errOpen))
	}
	s.bolt.watchdog = opts.Watchdog
	if s.cache, err = raft.NewLogCache(opts.CacheEntries, s.wal); err != nil {
		return nil, errors.Join(fmt.Errorf("open raft log: %w", err), s.bolt.close())
	}
	go s.wal.copyLoop()
	return s, nil
}

// walPath returns the path of the write-ahead file of a log.
func walPath(path string) string { return strings.TrimSuffix(path, ".db") + ".wal" }

// WriteAhead says whether further entries are synced in the write-ahead file and follow in the
// bbolt file, or are synced there at once. Binaries that know only formats before 4 do not read
// the write-ahead file.
func (s *LogStore) WriteAhead(on bool) { s.wal.on.Store(on) }

// syncsPerBatch returns how many syncs StoreLogs usually needs.
func (s *LogStore) syncsPerBatch() int {
	if s.wal.on.Load() {
		return 1
	}
	return 2
}

// Close completes and closes the bbolt file. Raft must be shut down.
func (s *LogStore) Close() error { return s.wal.close() }

// GetLog reads and checks one entry.
func (s *LogStore) GetLog(index uint64, l *raft.Log) error {
	err := s.cache.GetLog(index, l)
	if err != nil {
		return err
	}
	if l.Index != index {
		return s.damaged("raft entry", fmt.Errorf("index %d: %w: the entry stored there says index %d", index, ErrEntryDigest, l.Index))
	}
	if err := s.verified.check(l); err != nil {
		return s.damaged("raft entry", err)
	}
	return s.usable() // the cache would answer without the layers below
}

// StoreLog stores one entry. See StoreLogs.
func (s *LogStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs adds a digest to entries that this node made, checks the digest of those that it
// received, and stores all of them in one synced transaction.
func (s *LogStore) StoreLogs(logs []*raft.Log) error {
	if err := s.usable(); err != nil {
		return err
	}
	for _, l := range logs {
		if len(l.Extensions) == 0 {
			setDigest(l)
		} else if err := checkEntry(l); err != nil {
			return s.damaged("raft entry to be stored", err)
		}
		s.verified.add(l)
	}
	return s.cache.StoreLogs(logs)
}

// DeleteRange deletes the entries from first to last, inclusive.
func (s *LogStore) DeleteRange(first, last uint64) error { return s.cache.DeleteRange(first, last) }

// FirstIndex returns the index of the oldest entry, 0 if there is none.
func (s *LogStore) FirstIndex() (uint64, error) { return s.cache.FirstIndex() }

// LastIndex returns the index of the newest entry, 0 if there is none.
func (s *LogStore) LastIndex() (uint64, error) { return s.cache.LastIndex() }

// IsMonotonic returns the answer of the store below.
func (s *LogStore) IsMonotonic() bool { return s.cache.IsMonotonic() }

// ErrMissingEntry is returned when the log lacks an entry that must be there.
var ErrMissingEntry = errors.New("raft entry is missing")

// next returns the first entry from index on that was in the file when it was opened.
func (s *LogStore) next(index uint64) uint64 {
	for _, held := range s.found {
		if index <= held.last {
			return max(index, held.first)
		}
	}
	return index // written since then
}

// Scan reads and checks every stored entry and returns how many there are. Run it
// before NewRaft: damage is then found before anything of the log is applied.
//
// snapshotIndex is that of the newest valid snapshot, 0 if there is none. The log must have
// no gaps after it, because a damaged page can also hide entries. There may be gaps before
// it if a snapshot was installed. A log that was cut at its end looks like a shorter log.
func (s *LogStore) Scan(snapshotIndex uint64) (entries uint64, err error) {
	first, err := s.FirstIndex()
	if err != nil || first == 0 {
		return 0, err
	}
	last, err := s.LastIndex()
	if err != nil {
		return 0, err
	}
	if last > snapshotIndex {
		first = min(first, snapshotIndex+1)
	}
	for i := first; i <= last; i++ {
		if i <= snapshotIndex {
			// An installed snapshot may have left a gap of millions of entries.
			i = min(s.next(i), snapshotIndex+1)
		}
		switch err := s.GetLog(i, new(raft.Log)); {
		case err == nil:
			entries++
		case err != raft.ErrLogNotFound:
			return entries, err
		case i > snapshotIndex:
			return entries, s.damaged("raft entry", fmt.Errorf("index %d: %w: the newest snapshot is at %d and the log goes on to %d", i, ErrMissingEntry, snapshotIndex, last))
		}
	}
	return entries, nil
}
