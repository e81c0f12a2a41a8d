package state

import (
	"bytes"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
)

// edge is the right edge of the tree: the roots of the complete subtrees that contain its
// leaves, the largest first, one for each bit set in the number of leaves. It is enough to
// append a leaf and to compute the root, so neither reads stored hashes.
type edge []tlog.Hash

// edgeIndexes returns the stored-hash numbers of the edge of a tree with size leaves.
func edgeIndexes(size uint64) (at []int64) {
	begin := uint64(0)
	for level := 63; level >= 0; level-- {
		if n := uint64(1) << level; size&n != 0 {
			at = append(at, tlog.StoredHashIndex(level, int64(begin>>level)))
			begin += n
		}
	}
	return at
}

// loadEdge reads the edge of a tree with size leaves, which must include all archived ones.
func loadEdge(r Reader, size uint64) (e edge, err error) {
	h := history{r: r}
	if h.head, err = readArchiveHead(r); err == nil {
		e, err = h.ReadHashes(edgeIndexes(size))
	}
	if err != nil {
		return nil, fmt.Errorf("read the edge of the lifecycle log at %d: %w", size, err)
	}
	return e, nil
}

// append adds a record as leaf number size and stores it with each hash that it completes.
func (e *edge) append(b Backend, size uint64, record []byte) {
	at := uint64(tlog.StoredHashIndex(0, int64(size)))
	h := tlog.RecordHash(record)
	b.Put(TableLogHashes, number(at), bytes.Clone(h[:])) // it belongs to the transaction
	// Each trailing 1 of size is a complete subtree as large as the new one.
	for ; size&1 != 0; size >>= 1 {
		last := len(*e) - 1
		h = tlog.NodeHash((*e)[last], h)
		*e = (*e)[:last]
		at++
		b.Put(TableLogHashes, number(at), bytes.Clone(h[:]))
	}
	*e = append(*e, h)
}

// SharedEvents returns how many events this log has in common with another. otherRoot returns the
// other log's root at a size of at most limit, or any other hash if that log is shorter.
//
// The search starts at the end, so it reads no archive file unless the logs diverged long ago.
func (v *View) SharedEvents(limit uint64, otherRoot func(size uint64) (tlog.Hash, error)) (uint64, error) {
	lo, hi := uint64(0), min(limit, v.Position().LogSize) // bounds of the result
	for stride := uint64(0); lo < hi; stride = 2*stride + 1 {
		size := lo + (hi-lo+1)/2
		if lo == 0 && stride < hi-size {
			size = hi - stride
		}
		ours, err := tlog.TreeHash(int64(size), v.Hashes())
		if err != nil {
			return 0, err
		}
		theirs, err := otherRoot(size)
		if err != nil {
			return 0, err
		}
		if ours == theirs {
			lo = size
		} else {
			hi = size - 1
		}
	}
	return lo, nil
}

// root returns the RFC 6962 root over all leaves. There must be at least one.
func (e edge) root() [32]byte {
	h := e[len(e)-1]
	for i := len(e) - 2; i >= 0; i-- {
		h = tlog.NodeHash(e[i], h)
	}
	return h
}
