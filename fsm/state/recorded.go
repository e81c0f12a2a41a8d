package state

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// recordedBytes is the length of a row: the entry's index and the leaf's position in the
// entry.
const recordedBytes = 8 + 2

// ErrRecordMissing is returned if the log lacks the leaf that the index names.
var ErrRecordMissing = errors.New("the log has not the record that its index names")

// noteRecorded stores, for each signature, that the next leaf records it. A deterministic
// signature may be recorded twice, and keeps its first leaf. A row takes fifty bytes, less
// than a tenth of the leaf and its hashes.
func (x *tx) noteRecorded(items []command.SignatureItem) {
	row := make([]byte, recordedBytes)
	binary.BigEndian.PutUint64(row, x.index)
	binary.BigEndian.PutUint16(row[8:], uint16(len(x.leaves)))
	for _, it := range items {
		if key := string(it.Sig); x.coldGet(TableRecorded, key) == nil {
			x.coldAdd(TableRecorded, key, row)
		}
	}
}

// Recorded returns the leaf that records a signature of a strict key, by the SHA-256 of the
// signature, nil if this state has none. A newer state may have one, so use a linearizable
// View before you conclude that there is none.
func (v *View) Recorded(sum [sha256.Size]byte) (*Leaf, error) { return v.RecordedSince(sum, 0) }

// RecordedSince is like Recorded, but skips archive files that end before the entry since.
func (v *View) RecordedSince(sum [sha256.Size]byte, since uint64) (*Leaf, error) {
	var index uint64
	var sub int
	err := v.history(func(h *history) (err error) {
		b := h.r.Get(TableRecorded, string(sum[:]))
		if b == nil {
			b, err = h.archivedSignature(string(sum[:]), since)
		}
		if len(b) == recordedBytes {
			index, sub = binary.BigEndian.Uint64(b), int(binary.BigEndian.Uint16(b[8:]))
		}
		return err
	})
	if err != nil || index == 0 || index > v.Position().Index {
		return nil, err
	}
	first, err := v.LeafAfter(index - 1)
	if err != nil {
		return nil, fmt.Errorf("find entry %d in the log: %w", index, err)
	}
	var found *Leaf
	err = v.Leaves(first+uint64(sub), func(_ uint64, l *Leaf, _ []byte) bool {
		found = l
		return false
	})
	if err == nil && (found == nil || found.Index != index || found.Sub != sub || found.Kind != leafRecorded) {
		err = fmt.Errorf("entry %d, leaf %d: %w", index, sub, ErrRecordMissing)
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// AllRecorded reports whether the log must have every released signature of the version:
// the key was strict before the version was made, so every node that knows the version also
// knows the policy. Others may have signed with an imported or adopted key.
func AllRecorded(k *lifecycle.Key, v *lifecycle.Version) bool {
	return k.StrictAt != 0 && k.StrictAt <= v.Created.At && !v.Provenance().External()
}
