package state

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The keys of TableRecorded are hashes, so no file can be ruled out by its key range. The leader
// therefore archives the table in one sweep over all keys, about once a day. A lookup then reads
// one block per sweep.

// signatureStep is how many rows of TableRecorded one entry examines.
const signatureStep = 4096

// archivableSignatures examines one step of TableRecorded, and returns the rows whose events are
// archived. next is the key to continue at, or "" at the end.
func archivableSignatures(r Reader, head *archiveHead, from string) (rows []archivedRow, next string) {
	read := 0
	r.Ascend(TableRecorded, from, func(key string, row []byte) bool {
		if read++; read > signatureStep {
			next = key
			return false
		}
		if len(row) == recordedBytes && binary.BigEndian.Uint64(row) <= head.LogIndex {
			rows = append(rows, archivedRow{key, bytes.Clone(row)})
		}
		return true
	})
	return rows, next
}

func (x *tx) archiveSignatures(head *archiveHead, a *lifecycle.Archive, from string) {
	rows, _ := archivableSignatures(x.cold, head, from)
	x.expect(len(rows))
	x.moveRows(a, TableRecorded, rows)
	a.Count, a.LastIndex = a.Count+uint64(len(rows)), head.LogIndex
}

// ArchivableSignatures returns how many signatures an ArchiveHistory entry with this From would
// archive. next is the From of the following entry, or empty at the end.
func (v *View) ArchivableSignatures(from []byte) (n int, next []byte, err error) {
	err = v.history(func(h *history) error {
		rows, key := archivableSignatures(h.r, &h.head, string(from))
		n, next = len(rows), []byte(key)
		return nil
	})
	return n, next, err
}

// archivedSignature returns a row of TableRecorded that was written at or after the entry since,
// or nil if the archive has none.
func (h *history) archivedSignature(key string, since uint64) ([]byte, error) {
	var unavailable error // matters only if no other file has the row
	for n := h.head.SignatureFiles; n > 0; n-- {
		a, err := h.file(lifecycle.ArchiveID{Kind: lifecycle.SignatureArchive, Number: n})
		if err != nil {
			return nil, err
		}
		if a.LastIndex < since {
			break
		}
		row, err := h.get(a, TableRecorded, key)
		if row != nil {
			return row, nil
		}
		unavailable = cmp.Or(unavailable, err)
	}
	return nil, unavailable
}
