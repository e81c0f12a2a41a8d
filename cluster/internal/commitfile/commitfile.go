// Package commitfile stores the newest Raft entry that a node knows to be committed.
//
// The file has two slots in separate pages, which are written in turn. A power failure can
// therefore damage only the slot that was being written, and the other one is still true.
package commitfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/chancery-project/chancery/fsm/osfile"
)

const (
	slotBytes   = 4096
	recordBytes = 8 + 8 + 32 // sequence number, index, digest; a CRC-32 follows
)

// Entry identifies a Raft entry. The zero value means that none is known.
type Entry struct {
	Index  uint64
	Digest [32]byte
}

// File is safe for concurrent use.
type File struct {
	path   string
	newest atomic.Pointer[Entry]

	mu       sync.Mutex // protects the fields below
	file     *os.File   // nil until the first write
	stored   Entry
	sequence uint64
}

// Open reads the file at path and returns its entry. The first Sync creates a missing file.
func Open(path string) (*File, Entry, error) {
	raw, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, Entry{}, fmt.Errorf("read the commit index: %w", err)
	}
	f := &File{path: path}
	for ; len(raw) >= slotBytes; raw = raw[slotBytes:] {
		sequence := binary.BigEndian.Uint64(raw)
		if sequence > f.sequence && crc32.ChecksumIEEE(raw[:recordBytes]) == binary.BigEndian.Uint32(raw[recordBytes:]) {
			f.sequence, f.stored = sequence, Entry{binary.BigEndian.Uint64(raw[8:]), [32]byte(raw[16:])}
		}
	}
	return f, f.stored, nil
}

// Set selects the entry that the next Sync stores. It does not block.
func (f *File) Set(e Entry) { f.newest.Store(&e) }

// Sync stores the entry durably if it has changed. It can be retried after an error, because it
// rewrites the whole slot.
func (f *File) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.newest.Load()
	if e == nil || *e == f.stored {
		return nil
	}
	if err := f.write(f.sequence+1, *e); err != nil {
		return fmt.Errorf("store the commit index: %w", err)
	}
	f.sequence, f.stored = f.sequence+1, *e
	return nil
}

func (f *File) write(sequence uint64, e Entry) error {
	if err := f.openForWrite(); err != nil {
		return err
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, slotBytes), sequence)
	b = append(binary.BigEndian.AppendUint64(b, e.Index), e.Digest[:]...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	if _, err := f.file.WriteAt(b[:slotBytes], int64(sequence%2)*slotBytes); err != nil {
		return err
	}
	return osfile.Datasync(f.file)
}

// openForWrite allocates both slots, so that later writes succeed on a full disk.
func (f *File) openForWrite() error {
	if f.file != nil {
		return nil
	}
	file, err := os.OpenFile(f.path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil && size < 2*slotBytes {
		_, err = file.Write(make([]byte, 2*slotBytes-size))
	}
	if err = errors.Join(err, osfile.SyncDir(filepath.Dir(f.path))); err != nil {
		return errors.Join(err, file.Close())
	}
	f.file = file
	return nil
}

// Close releases the file without storing anything.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return nil
	}
	return f.file.Close()
}
