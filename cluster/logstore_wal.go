package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/osfile"
)

const (
	walBytes   = 16 << 20        // size at which the write-ahead file is replaced by a new one
	copyBytes  = 1 << 20         // entries that are copied at once; a vote may have to wait for that
	copyDelay  = 2 * time.Second // the longest that an entry stays out of bbolt
	entryBytes = 64              // memory of an entry without its data
	deleteStep = 2000            // entries that one transaction deletes
)

// walStore is boltStore with a write-ahead file in front. bbolt needs two syncs and several
// pages for each transaction, and the file one sync. So a batch of entries is durable when the
// file has it, and a goroutine copies many batches into bbolt at once. Until then the entries
// are also in memory, where GetLog finds them.
//
// The file only continues the log: each entry has a higher index than all before it. Before any
// other change, endFile copies what bbolt lacks and removes the file: before entries in it are
// deleted, such as a conflicting tail, and before entries are written to bbolt directly. So a
// start copies what follows bbolt's last entry, and never brings back what was deleted or replaced.
//
// Terms and votes are written to bbolt at once. Raft calls the store one step after another: it
// sets a term before it stores entries of that term, and compares its log with a candidate's
// before it stores a vote. Each call returns when its change is durable, wherever it is. After a
// stop, both files together are what they were after some call, as with one file.
type walStore struct {
	*boltStore
	path string
	on   atomic.Bool // whether new entries go to the file, see LogStore.WriteAhead

	storing sync.Mutex // protects the file; taken before copying
	file    *walFile   // nil = there is none

	copying sync.Mutex // one copy at a time
	due     *time.Timer
	stop    func() // ends copyLoop
	ended   chan struct{}
	stopped chan struct{}

	mu      sync.RWMutex // protects the fields below
	waiting []*raft.Log  // entries that bbolt does not have, in their order
	bytes   int          // their memory
}

// openWALStore also copies the file of a process that was killed, and returns which entries it
// had. The caller then starts copyLoop.
func openWALStore(b *boltStore, path string) (s *walStore, had []span, err error) {
	s = &walStore{boltStore: b, path: path, due: time.NewTimer(copyDelay), ended: make(chan struct{}), stopped: make(chan struct{})}
	s.stop = sync.OnceFunc(func() { close(s.ended) })
	had, err = s.load()
	return s, had, err
}

// load reads an existing file and ends it. On a full disk the file stays, and its entries are
// in memory.
func (s *walStore) load() (had []span, err error) {
	f, err := os.Open(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var raw []byte
	if err == nil {
		raw, err = io.ReadAll(f)
	}
	if err != nil {
		return nil, s.damaged("the write-ahead file", err)
	}
	batches, err := readWAL(raw)
	if err != nil {
		return nil, s.damaged("raft entries", err)
	}
	stored, err := s.boltStore.LastIndex()
	if err != nil {
		return nil, err
	}
	s.file = &walFile{file: f, full: true}
	for _, l := range slices.Concat(batches...) {
		if err := checkEntry(l); err != nil {
			return nil, s.damaged("raft entry", err)
		}
		if l.Index <= s.file.last {
			return nil, s.damaged("raft entry", fmt.Errorf("index %d follows %d: %w", l.Index, s.file.last, errWAL))
		}
		if s.file.first == 0 {
			s.file.first = l.Index
		}
		s.file.last = l.Index
		if l.Index > stored { // what bbolt has is not written again, because that could hide damage there
			s.waiting, had = append(s.waiting, l), extend(had, l.Index)
		}
	}
	s.bytes = sizeOf(s.waiting)
	if err := s.endFile(); err != nil && !osfile.IsNoSpace(err) {
		return nil, err
	}
	return had, nil
}

// close completes the bbolt file and closes it. On a full disk the write-ahead file stays for
// the next start.
func (s *walStore) close() error {
	s.stop()
	<-s.stopped
	s.storing.Lock()
	defer s.storing.Unlock()
	s.on.Store(false)
	err := s.endFile()
	if osfile.IsNoSpace(err) || s.usable() != nil {
		err = nil
	}
	if s.file != nil {
		err = errors.Join(err, s.file.file.Close())
		s.file = nil
	}
	return errors.Join(err, s.boltStore.close())
}

// StoreLog implements raft.LogStore.
func (s *walStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs makes entries durable, in the file if possible.
func (s *walStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.storing.Lock()
	defer s.storing.Unlock()
	if s.on.Load() {
		continues, err := s.continues(logs)
		if err != nil {
			return err
		}
		if continues {
			if err := s.append(logs); !osfile.IsNoSpace(err) {
				return err
			}
		}
	}
	if err := s.endFile(); err != nil {
		return err
	}
	return s.boltStore.StoreLogs(logs)
}

// continues reports whether each index is higher than all before it.
func (s *walStore) continues(logs []*raft.Log) (bool, error) {
	var last uint64
	if s.file != nil {
		last = s.file.last
	} else if stored, err := s.boltStore.LastIndex(); err != nil {
		return false, err
	} else {
		last = stored
	}
	for _, l := range logs {
		if l.Index <= last {
			return false, nil
		}
		last = l.Index
	}
	return true, nil
}

// append writes entries to the file, and creates it if necessary.
func (s *walStore) append(logs []*raft.Log) error {
	if s.file != nil && (s.file.full || s.file.end >= walBytes) {
		if err := s.endFile(); err != nil {
			return err
		}
	}
	return s.write("raft entries", func() error {
		if s.file == nil {
			err := s.call("Create", func() (err error) {
				s.file, err = createWAL(s.path)
				return err
			})
			if err != nil {
				return err
			}
		}
		return s.call("StoreLogs", func() error {
			if err := s.file.append(logs); err != nil {
				return err
			}
			s.keep(logs)
			return nil
		})
	})
}

// keep holds entries in memory until they are copied.
func (s *walStore) keep(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.bytes
	s.waiting = append(s.waiting, logs...)
	s.bytes += sizeOf(logs)
	switch {
	case before < copyBytes && s.bytes >= copyBytes:
		s.due.Reset(0)
	case before == 0:
		s.due.Reset(copyDelay)
	}
}

func sizeOf(logs []*raft.Log) (bytes int) {
	for _, l := range logs {
		bytes += entryBytes + len(l.Data) + len(l.Extensions)
	}
	return bytes
}

func (s *walStore) copyLoop() {
	defer close(s.stopped)
	for {
		select {
		case <-s.ended:
			return
		case <-s.due.C:
		}
		if err := s.copy(); err != nil && s.usable() == nil {
			s.due.Reset(copyDelay) // the disk is full, or the store is being closed
		}
	}
}

// copy writes the entries that wait to bbolt, in transactions of about copyBytes.
func (s *walStore) copy() error {
	s.copying.Lock()
	defer s.copying.Unlock()
	s.mu.RLock()
	logs := slices.Clone(s.waiting)
	s.mu.RUnlock()
	for len(logs) > 0 {
		n := 1
		for bytes := sizeOf(logs[:1]); n < len(logs) && bytes < copyBytes; n++ {
			bytes += sizeOf(logs[n : n+1])
		}
		if err := s.store((*Watchdog).beginLong, logs[:n]); err != nil {
			return err
		}
		s.copied(logs[:n])
		logs = logs[n:]
	}
	return nil
}

// copied removes entries from memory, now that bbolt has them.
func (s *walStore) copied(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.Delete(s.waiting, 0, len(logs))
	s.bytes -= sizeOf(logs)
	switch {
	case s.bytes >= copyBytes:
		s.due.Reset(0)
	case s.bytes > 0:
		s.due.Reset(copyDelay)
	}
}

// endFile copies what bbolt lacks and removes the file. The caller holds storing.
func (s *walStore) endFile() error {
	if s.file == nil {
		return nil
	}
	if err := s.copy(); err != nil {
		return err
	}
	return s.write("the write-ahead file", func() error {
		return s.call("Remove", func() error {
			if err := os.Remove(s.path); err != nil {
				return err
			}
			file := s.file
			s.file = nil
			return errors.Join(osfile.SyncDir(filepath.Dir(s.path)), file.file.Close())
		})
	})
}

// DeleteRange deletes entries. If the file has some of them, it ends first.
//
// A compaction deletes hundreds of thousands of entries. In one transaction that would take
// seconds, and meanwhile Raft would wait to store a vote, or new entries once the file is full.
func (s *walStore) DeleteRange(first, last uint64) error {
	s.storing.Lock()
	var err error
	if s.file != nil && last >= s.file.first {
		err = s.endFile()
	}
	s.storing.Unlock()
	for err == nil && first <= last {
		first, last, err = s.deleteSome(first, last)
	}
	return err
}

// deleteSome deletes entries in one transaction and returns which are left to delete. The log
// has no gap afterwards: its end is deleted from the newest entry down, anything else from the
// oldest entry up.
func (s *walStore) deleteSome(first, last uint64) (nextFirst, nextLast uint64, err error) {
	oldest, err := s.FirstIndex()
	if err != nil {
		return first, last, err
	}
	newest, err := s.LastIndex()
	if err != nil {
		return first, last, err
	}
	first, last = max(first, oldest, 1), min(last, newest)
	if first > last {
		return first, last, nil
	}
	n := min(last-first+1, deleteStep)
	if last == newest {
		return first, last - n, s.boltStore.DeleteRange(last-n+1, last)
	}
	return first + n, last, s.boltStore.DeleteRange(first, first+n-1)
}

// GetLog looks in memory first. An entry leaves it after bbolt has it.
func (s *walStore) GetLog(index uint64, l *raft.Log) error {
	s.mu.RLock()
	at, found := slices.BinarySearchFunc(s.waiting, index, func(l *raft.Log, index uint64) int { return cmp.Compare(l.Index, index) })
	if found {
		*l = *s.waiting[at]
	}
	s.mu.RUnlock()
	if found {
		return nil
	}
	return s.boltStore.GetLog(index, l)
}

// FirstIndex implements raft.LogStore.
func (s *walStore) FirstIndex() (uint64, error) {
	first, _ := s.ends() // before bbolt, because entries go from here to there
	stored, err := s.boltStore.FirstIndex()
	if err != nil || stored != 0 {
		return stored, err
	}
	return first, nil
}

// LastIndex implements raft.LogStore.
func (s *walStore) LastIndex() (uint64, error) {
	if err := s.usable(); err != nil {
		return 0, err
	}
	if _, last := s.ends(); last != 0 {
		return last, nil
	}
	return s.boltStore.LastIndex()
}

func (s *walStore) ends() (first, last uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if n := len(s.waiting); n > 0 {
		return s.waiting[0].Index, s.waiting[n-1].Index
	}
	return 0, 0
}
