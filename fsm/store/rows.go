package store

import (
	"fmt"
	"runtime"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/state"
)

// rows gives the state machine access to a bbolt transaction. Apply cannot return errors of
// bbolt, so they are raised as a writeError panic and caught at the end of the transaction.
type rows struct {
	tx      *bolt.Tx
	buckets map[state.Table]*bolt.Bucket // found at the first use of each table, because most reads need only one
	polite  bool                         // pauses regularly for other goroutines, because it reads everything
}

// politeRows is the number of rows after which a complete read yields its processor, about
// every quarter of a millisecond. Otherwise the writer would wait for whole time slices after
// each write to the file.
const politeRows = 64

type writeError struct{ err error }

func newRows(tx *bolt.Tx) *rows {
	return &rows{tx: tx, buckets: map[state.Table]*bolt.Bucket{}}
}

// newWalk is for reading a whole transaction while others write.
func newWalk(tx *bolt.Tx) *rows {
	r := newRows(tx)
	r.polite = true
	return r
}

func (r *rows) bucket(t state.Table) *bolt.Bucket {
	if b := r.buckets[t]; b != nil {
		return b
	}
	b := r.tx.Bucket([]byte(t))
	if b == nil && r.tx.DB().IsReadOnly() {
		return nil // the file of an older release; the digest shows whether rows are missing
	}
	if b == nil {
		panic(writeError{fmt.Errorf("table %s: %w", t, ErrDamaged)}) // makeTables has created all of them
	}
	b.FillPercent = fill(t)
	r.buckets[t] = b
	return b
}

// fill returns how full a page of the table stays when it is split. Where rows are only
// appended, pages can be full. Where they are inserted anywhere, half-full pages are best.
func fill(t state.Table) float64 {
	switch t {
	case state.TableLog, state.TableLogHashes, state.TableCertDERs, state.TableArchiveBlocks:
		return 1
	case state.TableCertificates:
		return 0.95 // serial numbers sort by time, and a row may grow a little when it is recorded
	case state.TableCertRequests, state.TableOperations:
		return 0.9 // request ids sort by time, but by the clocks of the callers
	case state.TableCertExpiry:
		return 0.7 // certificates with the usual lifetime are appended, others are not
	}
	return bolt.DefaultFillPercent
}

func (r *rows) Get(t state.Table, key string) []byte {
	if b := r.bucket(t); b != nil {
		return b.Get([]byte(key))
	}
	return nil
}

func (r *rows) Ascend(t state.Table, from string, fn func(key string, row []byte) bool) {
	b := r.bucket(t)
	if b == nil {
		return
	}
	c, n := b.Cursor(), 0
	for k, v := c.Seek([]byte(from)); k != nil; k, v = c.Next() {
		if !fn(string(k), v) {
			return
		}
		if n++; r.polite && n%politeRows == 0 {
			runtime.Gosched()
		}
	}
}

func (r *rows) Put(t state.Table, key string, row []byte) {
	if err := r.bucket(t).Put([]byte(key), row); err != nil {
		panic(writeError{fmt.Errorf("put row %s/%q: %w", t, key, err)})
	}
}

func (r *rows) Delete(t state.Table, key string) {
	if err := r.bucket(t).Delete([]byte(key)); err != nil {
		panic(writeError{fmt.Errorf("delete row %s/%q: %w", t, key, err)})
	}
}
