package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// initialMmapBytes is far more than a compacted log has: 8 GiB on 64-bit systems.
const initialMmapBytes = (8 << 30) * (bits.UintSize / 64)

// span is a range of entries without a gap, including both ends.
type span struct{ first, last uint64 }

// readAhead reads the file in its order on the disk. After a reboot, walk would otherwise
// fetch it page by page.
func readAhead(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, f, make([]byte, 1<<20))
	return err
}

// walk looks up every key of the file, which reads all pages, branch keys and values. When
// bbolt opens a file for writing, it searches for free pages in its own goroutine, where a
// damaged page ends the process with a mere stack trace. In this goroutine it becomes an
// error. What walk cannot see (some branch keys and a page's overflow count) still ends the
// process there, before the node serves anything. It returns which Raft entries exist.
func walk(path string) (entries []span, err error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil, nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
			lookup := bucket.Cursor()
			return bucket.ForEach(func(k, v []byte) error {
				found, value := lookup.Seek(k)
				if !bytes.Equal(found, k) || !bytes.Equal(value, v) {
					return fmt.Errorf("key %x is listed and cannot be looked up", k)
				}
				if string(name) == "logs" && len(k) == 8 { // the entries of raft-boltdb
					entries = extend(entries, binary.BigEndian.Uint64(k))
				}
				return nil
			})
		})
	})
	return entries, err
}

func extend(entries []span, index uint64) []span {
	if n := len(entries); n > 0 && entries[n-1].last+1 == index {
		entries[n-1].last = index
		return entries
	}
	return append(entries, span{index, index})
}

// boltStore is raft-boltdb with a time limit for each call. It turns the panics and memory
// faults that damaged pages cause in bbolt into errors.
type boltStore struct {
	*failStop
	db       *raftboltdb.BoltStore
	watchdog *Watchdog

	releaseReserve func() error // see LogStoreOptions

	mu      sync.Mutex // protects writes: those of bbolt, which come one at a time anyway, and those of reserve
	reserve *reservation
}

// watch is Watchdog.Begin or Watchdog.beginLong.
type watch func(w *Watchdog, name string) uint64

func (b *boltStore) call(name string, f func() error) error {
	return b.callWith((*Watchdog).Begin, name, f)
}

func (b *boltStore) callWith(begin watch, name string, f func() error) (err error) {
	if b.watchdog != nil {
		id := begin(b.watchdog, name)
		defer b.watchdog.End(id)
	}
	// A page number after the end of the file causes a memory fault in the map, not a nil
	// pointer.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s: bbolt found its file damaged: %v", name, p)
		}
	}()
	return f()
}

func (b *boltStore) reading(name, what string, f func() error) error {
	return b.read(what, func() error { return b.call(name, f) })
}

// writing runs a transaction, which has two or three syncs.
func (b *boltStore) writing(name, what string, f func() error) error {
	return b.writingWith((*Watchdog).beginLong, name, what, f)
}

func (b *boltStore) writingWith(begin watch, name, what string, f func() error) error {
	return b.write(what, func() error {
		return osfile.RetryIfFull(b.releaseReserve, func() error {
			b.mu.Lock() // the watchdog already times the transaction that holds it
			defer b.mu.Unlock()
			return b.callWith(begin, name, f)
		})
	})
}

func (b *boltStore) GetLog(index uint64, l *raft.Log) error {
	return b.reading("GetLog", "raft entry", func() error {
		err := b.db.GetLog(index, l)
		if err != nil && err != raft.ErrLogNotFound {
			err = fmt.Errorf("index %d: %w", index, err)
		}
		return err
	})
}

// close closes the file. The second descriptor comes last, because on some systems the first
// one to be closed releases bbolt's lock.
func (b *boltStore) close() error { return errors.Join(b.db.Close(), b.reserve.file.Close()) }

func (b *boltStore) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

func (b *boltStore) StoreLogs(logs []*raft.Log) error { return b.store((*Watchdog).Begin, logs) }

func (b *boltStore) store(begin watch, logs []*raft.Log) error {
	return b.writingWith(begin, "StoreLogs", "raft entries", func() error {
		bytes := 0
		for _, l := range logs {
			bytes += len(l.Data) + len(l.Extensions)
		}
		if err := b.reserve.spend(bytes); err != nil {
			return err
		}
		return b.db.StoreLogs(logs)
	})
}

func (b *boltStore) DeleteRange(first, last uint64) error {
	return b.writing("DeleteRange", "deletion of raft entries", func() error { return b.db.DeleteRange(first, last) })
}

func (b *boltStore) FirstIndex() (index uint64, err error) {
	err = b.reading("FirstIndex", "first raft index", func() error { index, err = b.db.FirstIndex(); return err })
	return index, err
}

func (b *boltStore) LastIndex() (index uint64, err error) {
	err = b.reading("LastIndex", "last raft index", func() error { index, err = b.db.LastIndex(); return err })
	return index, err
}

func (b *boltStore) set(key, value []byte) error {
	return b.writing("Set", string(key), func() error { return b.db.Set(key, value) })
}

func (b *boltStore) get(key []byte) (value []byte, err error) {
	err = b.reading("Get", string(key), func() error { value, err = b.db.Get(key); return err })
	return value, err
}
