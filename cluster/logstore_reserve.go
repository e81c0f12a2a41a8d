package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"
)

const (
	reserveStep  = 2 << 20   // written at once: a few milliseconds of a disk, and enough for one or two thousand entries
	reserveAhead = 512 << 10 // at least this much follows the pages of bbolt, unless one transaction needs more
	lookEvery    = 64 << 10  // bytes of entries between two checks, much less than reserveAhead
)

// reservation keeps written zeros after the pages that bbolt uses. bbolt extends its file
// with a hole, and a sync of pages in a hole also commits the journal of the file system,
// together with data of other files, such as the state file. In pages with zeros, a sync is
// one write to the disk. Nothing depends on the zeros: bbolt does not read after its last
// page, and without them it extends the file itself.
//
// The lock of boltStore is held for everything here, so that bbolt never writes where zeros
// are being written.
type reservation struct {
	file    *os.File
	writeAt func(b []byte, at int64) (int, error) // writes to file; tests replace it
	filled  int64                                 // zeros or pages of bbolt were written up to here
	stored  int                                   // bytes of entries since the last check
}

func openReservation(path string) (*reservation, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open the space of the raft log: %w", err)
	}
	r := &reservation{file: f, writeAt: f.WriteAt}
	if err := r.extend(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}

// spend counts the bytes that are about to be stored, and regularly checks whether there are
// enough zeros.
func (r *reservation) spend(bytes int) error {
	if r.stored += bytes; r.stored < lookEvery {
		return nil
	}
	return r.extend()
}

var zeros [256 << 10]byte

// extend writes further zeros. They are synced with the next transaction. A full disk is no
// error, because bbolt may still have room.
func (r *reservation) extend() error {
	r.stored = 0
	used, err := r.used()
	if err != nil {
		return fmt.Errorf("look at the space of the raft log: %w", err)
	}
	if used == 0 || used+reserveAhead <= r.filled {
		return nil
	}
	r.filled = max(r.filled, used)
	for end := used + reserveStep; r.filled < end; r.filled += int64(len(zeros)) {
		if _, err := r.writeAt(zeros[:], r.filled); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			return nil
		} else if err != nil {
			return fmt.Errorf("reserve space for the raft log: %w", err)
		}
	}
	return nil
}

// The content of bbolt's first two pages since its format 2: after 16 bytes of page header
// come magic, version and page size, and at 56 the number of pages that were ever used.
const (
	boltMagic   = 0xED0CDAED
	boltVersion = 2
	metaBytes   = 64
)

// used returns how many bytes bbolt has ever used, 0 if the format is unknown. The caller
// prevents writes. The number never decreases, so the larger one of both pages is the current
// one.
func (r *reservation) used() (int64, error) {
	var used int64
	page := int64(os.Getpagesize())
	for _, at := range []int64{0, page} {
		var meta [metaBytes]byte
		if _, err := r.file.ReadAt(meta[:], at); err != nil {
			return 0, err
		}
		if order := binary.NativeEndian; order.Uint32(meta[16:]) == boltMagic && order.Uint32(meta[20:]) == boltVersion && int64(order.Uint32(meta[24:])) == page {
			used = max(used, int64(order.Uint64(meta[56:]))*page)
		}
	}
	return used, nil
}
