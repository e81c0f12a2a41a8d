package store

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime/debug"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/state"
)

// Inspect reads the state file of a stopped node without changing it. It verifies the whole
// file, as Scan does, and calls fn with its View, which is valid until fn returns.
//
// The error is ErrInUse while a node runs; ErrDamaged, *Altered or ErrNewer for a file that
// no node of this version wrote; or one of fn or the environment. After a crash of the
// process, the file may lack the last entries of the Raft log. After the machine has stopped,
// it may be damaged. A start of the node repairs both.
func Inspect(dir string, fn func(*state.View) error) (err error) {
	db, err := openReadOnly(filepath.Join(dir, fileName))
	if err != nil {
		return err
	}
	defer db.Close() // nothing was written
	m, err := loadMachine(db)
	if err != nil {
		return fmt.Errorf("inspect state file: %w", err)
	}
	tx, err := db.Begin(false)
	if err != nil {
		return fmt.Errorf("read state file: %w", err)
	}
	defer func() { _ = tx.Rollback() }() // fails only for a finished transaction
	p := &pinned{tx: tx, root: m.Root()}
	if err := p.sound(context.Background()); err != nil {
		return fmt.Errorf("inspect state file: %w", err)
	}
	return fn(state.NewView(p.root, func(read func(state.Reader) error) error { return read(newRows(tx)) }).WithArchive(archive.Beside(dir)))
}

// openReadOnly opens the file for reading, and converts bbolt's panics about a damaged file
// to errors.
func openReadOnly(path string) (db *bolt.DB, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			db, err = nil, fmt.Errorf("open state file: %w: %v", ErrDamaged, p)
		}
	}()
	if db, err = bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, Timeout: lockLimit}); err != nil {
		return nil, fmt.Errorf("open state file: %w", classify(err))
	}
	err = db.View(func(tx *bolt.Tx) error {
		if tx.Bucket([]byte(state.TableMeta)) == nil {
			return fmt.Errorf("open state file: %w: it has no table %s", ErrDamaged, state.TableMeta)
		}
		return nil
	})
	if err != nil {
		_ = db.Close() // err matters more
		return nil, err
	}
	return db, nil
}
