package store

import (
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// loadBytes is the size of one transaction, to limit its memory.
const loadBytes = 4 << 20

// part is the content of one transaction: rows in their order. Their bytes are in one slice,
// which bbolt uses until the commit.
type part struct {
	rows  []placed
	bytes []byte
}

type placed struct {
	table            state.Table
	start, end, stop int // the key is bytes[start:end], the row bytes[end:stop]
}

// errUnwritten stops the reader after the writer has failed. load returns the writer's error.
var errUnwritten = errors.New("rows could not be written")

// load writes the rows of a snapshot into an empty file. One goroutine reads and hashes the
// next part while another one inserts the current one.
func load(db *bolt.DB, rd *snapshot.Reader, current *state.View) error {
	parts, gone := make(chan *part), make(chan struct{})
	var failed error // the writer's error, valid after gone is closed
	go func() {
		defer close(gone)
		failed = insert(db, parts)
	}()
	p := newPart()
	hand := func() error {
		select {
		case parts <- p:
			p = newPart()
			return nil
		case <-gone:
			return errUnwritten
		}
	}
	err := rd.RowsContinuing(current, rd.Header.Index, func(t state.Table, key string, row []byte) error {
		if len(p.rows) > 0 && len(p.bytes)+len(key)+len(row) > loadBytes {
			if err := hand(); err != nil {
				return err
			}
		}
		p.add(t, key, row)
		return nil
	})
	if err == nil {
		err = hand()
	}
	close(parts)
	<-gone
	if failed != nil {
		return failed
	}
	return err
}

// newPart has room for a normal part; a single row may be larger.
func newPart() *part { return &part{bytes: make([]byte, 0, loadBytes)} }

func (p *part) add(t state.Table, key string, row []byte) {
	start := len(p.bytes)
	p.bytes = append(append(p.bytes, key...), row...)
	p.rows = append(p.rows, placed{t, start, start + len(key), len(p.bytes)})
}

// insert writes parts until there are no more, or one fails.
func insert(db *bolt.DB, parts <-chan *part) error {
	for p := range parts {
		if err := db.Update(p.put); err != nil {
			return fmt.Errorf("%w: %w", ErrStorage, err)
		}
	}
	return nil
}

func (p *part) put(tx *bolt.Tx) error {
	table, b := state.Table(""), (*bolt.Bucket)(nil)
	for _, r := range p.rows {
		if r.table != table { // tables come one after the other
			b, table = tx.Bucket([]byte(r.table)), r.table
			b.FillPercent = max(0.9, fill(r.table)) // rows come in their order
		}
		if err := b.Put(p.bytes[r.start:r.end], p.bytes[r.end:r.stop:r.stop]); err != nil {
			return err //nolint:wrapcheck // insert does; the reader has checked the sizes, so this is no forger's
		}
	}
	return nil
}
