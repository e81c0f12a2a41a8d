package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
)

// Remains says what another node's data directory has.
type Remains struct {
	Damaged bool   // its Raft log is not whole
	Last    uint64 // newest entry that was read
	Unread  uint64 // entries before Last that neither log has
}

// Remains reads the data directory of another node, which may be damaged, and does not change
// it. It calls fn with the state to which that node's log leads, as far as the log can be read.
// Its last entries may never have been committed, so fn must only look for what they withdraw.
func (s *Survivor) Remains(dir string, fn func(*state.View) error) (r Remains, err error) {
	theirs, err := readRemains(filepath.Join(dir, "raft", "log.db"))
	r.Damaged = err != nil
	for i := range theirs {
		r.Last = max(r.Last, i)
	}
	// use applies this node's entries after at and up to common, and then those of the other one.
	use := func(from *state.View, at, common uint64) error {
		t, err := state.NewTrial(from)
		if err != nil {
			return err
		}
		for ; at < common; at++ {
			var l raft.Log
			if err := errors.Join(s.logs.GetLog(at+1, &l), try(t, &l)); err != nil {
				return fmt.Errorf("apply entry %d: %w", at+1, err)
			}
		}
		for _, i := range slices.Sorted(maps.Keys(theirs)) {
			if i <= at {
				continue
			}
			if err := try(t, theirs[i]); err != nil {
				return fmt.Errorf("apply entry %d: %w", i, err)
			}
			r.Unread += i - at - 1
			at = i
		}
		return fn(t.View())
	}
	gap := theirs[s.Last+1] == nil && (r.Damaged || r.Last > s.Last) // the state file may have what the log has lost
	if recovery := s.View.Cluster().Recovery; gap || recovery != nil {
		called := false
		err := store.Inspect(filepath.Join(dir, "state"), func(v *state.View) error {
			c := v.Cluster()
			if c == nil || c.ID != s.View.Cluster().ID {
				return nil
			}
			// Entries of another epoch would affect other subjects if applied to this node's state.
			otherEpoch := recovery != nil && (c.Recovery == nil || c.Recovery.Statement != recovery.Statement)
			if !otherEpoch && (!gap || v.Position().Index <= s.Last) {
				return nil
			}
			called, r.Last = true, max(r.Last, v.Position().Index)
			return use(v, v.Position().Index, 0)
		})
		if called {
			return r, err
		}
	}
	common, err := s.common(theirs)
	if err != nil {
		return r, err
	}
	return r, use(s.machine.View(), s.applied(), common)
}

// common returns the last entry that both logs have. A deposed leader may have entries of its
// own after that.
func (s *Survivor) common(theirs map[uint64]*raft.Log) (uint64, error) {
	last := s.Last
	for i := s.Last; i > s.applied(); i-- {
		other := theirs[i]
		if other == nil {
			continue
		}
		var l raft.Log
		if err := s.logs.GetLog(i, &l); err != nil {
			return 0, fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
		if l.Term == other.Term {
			break
		}
		last = i - 1
	}
	return last, nil
}

// try applies an entry to a history that may lack others. It leaves out digests of the state,
// which would differ.
func try(t *state.Trial, l *raft.Log) error {
	data := l.Data
	if l.Type != raft.LogCommand {
		data = nil
	} else if c, err := command.Decode(data); err != nil {
		return err
	} else if c.Body.Kind() == command.KindRecordCheckpoint {
		data = nil
	}
	return t.Entry(l.Index, l.Term, data)
}

// readRemains returns the sound entries of a Raft log by their index. The error says that there
// are others.
func readRemains(path string) (map[uint64]*raft.Log, error) {
	found := map[uint64]*raft.Log{}
	take := func(l *raft.Log) error {
		err := checkEntry(l)
		if err == nil {
			found[l.Index] = l
		}
		return err
	}
	err := readRemainingBolt(path, take)
	raw, readErr := os.ReadFile(walPath(path))
	if errors.Is(readErr, fs.ErrNotExist) {
		return found, err
	}
	if _, whole := readWAL(raw); whole != nil {
		err = errors.Join(err, whole)
	}
	for _, l := range salvageWAL(raw) {
		if damage := take(l); damage != nil {
			err = damage
		}
	}
	return found, errors.Join(err, readErr)
}

// readRemainingBolt looks up each entry for itself, so that a damaged page hides no others. It
// relies on no index that it has not found, because a damaged key may be any number.
func readRemainingBolt(path string, take func(*raft.Log) error) (damage error) {
	readOnly := &bbolt.Options{ReadOnly: true, Timeout: time.Second}
	b, keys := new(boltStore), []uint64(nil)
	damage = b.call("ForEach", func() error {
		db, err := bbolt.Open(path, disk.FileMode, readOnly)
		if err != nil {
			return err
		}
		defer db.Close() // read only
		return db.View(func(tx *bbolt.Tx) error {
			logs := tx.Bucket([]byte("logs"))
			if logs == nil {
				return ErrMissingEntry
			}
			return logs.ForEach(func(k, _ []byte) error {
				if len(k) != 8 {
					return ErrEntryDigest
				}
				keys = append(keys, binary.BigEndian.Uint64(k))
				return nil
			})
		})
	})
	if len(keys) == 0 {
		return damage
	}
	err := b.call("Open", func() (err error) {
		b.db, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: readOnly})
		return err
	})
	if err != nil {
		return err
	}
	defer b.db.Close() // read only
	for _, i := range keys {
		l := new(raft.Log)
		err := b.call("GetLog", func() error { return b.db.GetLog(i, l) })
		if err == nil {
			err = take(l)
		}
		if err == nil && l.Index != i {
			err = ErrEntryDigest // the entry is sound, and its key is not
		}
		if err != nil {
			damage = err
		}
	}
	return damage
}

// salvageWAL returns the entries of all batches that can be read. A damaged one ends at the
// next sector with which another begins.
func salvageWAL(raw []byte) (out []*raft.Log) {
	for len(raw) >= sectorBytes {
		size := sectorBytes
		if raw[sectorRoom] != 0 {
			if logs, n, err := readBatch(raw, binary.BigEndian.Uint64(raw[1:])); err == nil && n > 0 {
				out, size = append(out, logs...), n
			}
		}
		raw = raw[size:]
	}
	return out
}
