package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Every Raft entry has, in its Extensions, a version byte and a SHA-256 over all its other
// fields, because raft-boltdb does not detect flipped bits.
//
// This format must not change, because existing logs have entries of version 1. A change
// needs another version.
const (
	digestVersion = 1
	digestDomain  = "chancery raft entry 1\x00"
)

// Errors for a damaged entry, wrapped with its index and both digests.
var (
	// ErrEntryDigest is returned when an entry does not match its digest.
	ErrEntryDigest = errors.New("raft entry does not match its digest")
	// ErrNoDigest is returned when an entry has no digest of a known version.
	ErrNoDigest = errors.New("raft entry carries no digest")
)

// entryDigest covers index, term, type, the leader's append time and data. Nothing depends
// on the time, but every stored bit must be covered. Only the instant counts, because the
// codec does not preserve the zone and the monotonic part.
func entryDigest(l *raft.Log) [sha256.Size]byte {
	head := make([]byte, 0, len(digestDomain)+8+8+1+8+4)
	head = append(head, digestDomain...)
	head = binary.BigEndian.AppendUint64(head, l.Index)
	head = binary.BigEndian.AppendUint64(head, l.Term)
	head = append(head, byte(l.Type))
	head = binary.BigEndian.AppendUint64(head, uint64(l.AppendedAt.Unix()))
	head = binary.BigEndian.AppendUint32(head, uint32(l.AppendedAt.Nanosecond()))
	h := sha256.New()
	h.Write(head)
	h.Write(l.Data)
	var sum [sha256.Size]byte
	h.Sum(sum[:0])
	return sum
}

// setDigest sets the digest of a new entry.
func setDigest(l *raft.Log) {
	sum := entryDigest(l)
	l.Extensions = append([]byte{digestVersion}, sum[:]...)
}

// checkEntry verifies an entry's digest.
func checkEntry(l *raft.Log) error {
	if len(l.Extensions) != 1+sha256.Size || l.Extensions[0] != digestVersion {
		return fmt.Errorf("index %d, type %d: %w", l.Index, l.Type, ErrNoDigest)
	}
	if sum := entryDigest(l); !bytes.Equal(sum[:], l.Extensions[1:]) {
		return fmt.Errorf("index %d, type %d: %w: carried %s, computed %s",
			l.Index, l.Type, ErrEntryDigest, hex.EncodeToString(l.Extensions[1:]), hex.EncodeToString(sum[:]))
	}
	return nil
}

// verifiedEntries has private copies of the latest entries that match their digests. Raft reads a new
// entry several times, and comparing it with a copy detects the same damage as hashing it again.
// It is safe for concurrent use.
type verifiedEntries [16]atomic.Pointer[raft.Log]

// add copies an entry that matches its digest.
func (v *verifiedEntries) add(l *raft.Log) {
	copied := *l
	copied.AppendedAt = l.AppendedAt.Round(0) // or Equal would compare only the monotonic clock
	copied.Data = bytes.Clone(l.Data)
	copied.Extensions = bytes.Clone(l.Extensions)
	v[l.Index%uint64(len(v))].Store(&copied)
}

// check returns the same result as checkEntry.
func (v *verifiedEntries) check(l *raft.Log) error {
	if known := v[l.Index%uint64(len(v))].Load(); known != nil && identicalEntries(known, l) {
		return nil
	}
	return checkEntry(l)
}

func identicalEntries(a, b *raft.Log) bool {
	sameHeader := a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && a.AppendedAt.Equal(b.AppendedAt)
	return sameHeader && bytes.Equal(a.Extensions, b.Extensions) && bytes.Equal(a.Data, b.Data)
}
