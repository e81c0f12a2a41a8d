package snapshot

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"strconv"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/state"
)

// Mismatch is returned if the rows do not match the sums that the state has of itself. Then
// something other than Apply has changed them.
type Mismatch struct {
	Index    uint64 // of the last applied entry
	What     string // "state digest", "log root", "log size" or "stored log hashes"
	Computed string // from the rows
	Stored   string // in the meta row
}

func (m *Mismatch) Error() string {
	return fmt.Sprintf("the rows at entry %d give %s %s, but %s is stored with them", m.Index, m.What, m.Computed, m.Stored)
}

// Checker computes the digest and the log root of a state from its rows. The rows must come
// in the order of state.Tables and, within a table, sorted by key.
type Checker struct {
	meta    state.Meta
	hasMeta bool
	rows    state.SetHash
	derived state.SumHash
	tree    tree
	hashes  hash.Hash // of the rows of TableLogHashes
	nHashes uint64
}

// NewChecker returns a Checker without rows.
func NewChecker() *Checker {
	return &Checker{hashes: sha256.New(), tree: tree{stored: sha256.New()}}
}

// Row adds a row. It does not keep the slices.
func (c *Checker) Row(t state.Table, key string, row []byte) error {
	if base, ok, err := state.ParseLogBase(t, key, row); err != nil {
		return fmt.Errorf("check row %s/%q: %w", t, key, err)
	} else if ok { // the log root also verifies this edge
		c.tree.size, c.tree.roots, c.nHashes = base.Size, base.Edge, uint64(tlog.StoredHashCount(int64(base.Size)))
	}
	switch {
	case t.Index():
		c.derived.Add(t, key, row)
		return nil
	case t.Digested():
		c.rows.Add(t, key, row)
		return nil
	}
	switch t {
	case state.TableMeta:
		if c.hasMeta {
			return fmt.Errorf("check row %s/%q: there is one meta row only", t, key)
		}
		m, err := state.ParseMeta(row)
		if err != nil {
			return fmt.Errorf("check row %s/%q: %w", t, key, err)
		}
		c.meta, c.hasMeta = m, true
	case state.TableLog:
		if err := inSequence(t, key, c.tree.size); err != nil {
			return err
		}
		c.tree.add(row)
	case state.TableLogHashes:
		if err := inSequence(t, key, c.nHashes); err != nil {
			return err
		}
		if len(row) != tlog.HashSize {
			return fmt.Errorf("check row %s/%d: a hash of %d bytes", t, c.nHashes, len(row))
		}
		c.hashes.Write(row)
		c.nHashes++
	}
	return nil
}

func inSequence(t state.Table, key string, next uint64) error {
	if len(key) != 8 || binary.BigEndian.Uint64([]byte(key)) != next {
		return fmt.Errorf("check row %s/%x: number %d is missing before it", t, key, next)
	}
	return nil
}

// Finish compares the sums and returns the meta row. Without any row, the state is empty. The
// error is a *Mismatch, unless the rows are no state at all.
func (c *Checker) Finish() (state.Meta, error) {
	if !c.hasMeta {
		if c.rows != (state.SetHash{}) || c.derived != (state.SumHash{}) || c.tree.size != 0 || c.nHashes != 0 {
			return c.meta, fmt.Errorf("check the state: it has rows but no meta row")
		}
		return c.meta, nil
	}
	m := &c.meta
	num := func(n uint64) string { return strconv.FormatUint(n, 10) }
	mismatch := func(what, computed, stored string) (state.Meta, error) {
		return c.meta, &Mismatch{Index: m.Index, What: what, Computed: computed, Stored: stored}
	}
	if c.tree.size != m.LogSize {
		return mismatch("log size", num(c.tree.size), num(m.LogSize))
	}
	if root := c.tree.root(); m.LogSize > 0 && root != m.LogRoot {
		return mismatch("log root", hex.EncodeToString(root[:]), hex.EncodeToString(m.LogRoot[:]))
	}
	if mine, theirs := c.tree.stored.Sum(nil), c.hashes.Sum(nil); !bytes.Equal(mine, theirs) {
		return mismatch("stored log hashes", hex.EncodeToString(mine), hex.EncodeToString(theirs))
	}
	if c.rows != m.Rows || c.derived != m.Derived {
		computed := *m
		computed.Rows, computed.Derived = c.rows, c.derived
		mine, theirs := computed.Digest(), m.Digest()
		return mismatch("state digest", hex.EncodeToString(mine[:]), hex.EncodeToString(theirs[:]))
	}
	return c.meta, nil
}

// tree computes an RFC 6962 tree and keeps only the roots of its complete subtrees.
type tree struct {
	size   uint64
	roots  []tlog.Hash // of complete subtrees, the largest first
	stored hash.Hash   // over the hashes, in the order in which tlog numbers them
}

func (t *tree) add(record []byte) {
	h := tlog.RecordHash(record)
	t.stored.Write(h[:])
	// Each trailing 1 bit of the size is a subtree that this leaf completes.
	for n := t.size; n&1 == 1; n >>= 1 {
		last := len(t.roots) - 1
		h = tlog.NodeHash(t.roots[last], h)
		t.roots = t.roots[:last]
		t.stored.Write(h[:])
	}
	t.roots = append(t.roots, h)
	t.size++
}

func (t *tree) root() (h tlog.Hash) {
	for i := len(t.roots) - 1; i >= 0; i-- {
		if i == len(t.roots)-1 {
			h = t.roots[i]
		} else {
			h = tlog.NodeHash(t.roots[i], h)
		}
	}
	return h
}
