package store

import (
	"errors"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/state"
)

// Files of older releases lack the newer tables. A table that had rows must still be missed.
func TestInspectWithMissingTable(t *testing.T) {
	for table, opens := range map[state.Table]bool{state.TableOperationDetails: true, state.TableIDPs: true, state.TableKeys: false, state.TableMeta: false} {
		dir := t.TempDir()
		s := open(t, dir, Options{})
		apply(t, s, batch(1, fsmtest.Script(1)))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		db, err := bolt.Open(filepath.Join(dir, fileName), 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(db.Update(func(tx *bolt.Tx) error { return tx.DeleteBucket([]byte(table)) }), db.Close()); err != nil {
			t.Fatal(err)
		}
		if err := Inspect(dir, func(*state.View) error { return nil }); (err == nil) != opens {
			t.Errorf("without table %s: %v", table, err)
		}
	}
}
