package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// shows reports whether a stopped member, read by another one, shows that somebody was revoked.
func (m *member) shows(other *member, name string) (r Remains, revoked bool) {
	t := m.lab.t
	t.Helper()
	s := m.survivor()
	r, err := s.Remains(other.root, func(v *state.View) error {
		revoked = v.Principal(name).RevokedAt != 0
		return nil
	})
	if p := s.View.Principal(name); p.RevokedAt != 0 {
		t.Errorf("%s knows itself that %s was revoked", m.name, name)
	}
	if err := errors.Join(err, s.Close(), m.dir.Close()); err != nil {
		t.Fatal(err)
	}
	m.dir = nil
	return r, revoked
}

// TestRemainsBesideOwnEntries: a leader that was cut off has entries of its own, where the
// others have a revocation.
func TestRemainsBesideOwnEntries(t *testing.T) { simulate(t, testRemainsBesideOwnEntries) }

func testRemainsBesideOwnEntries(t *testing.T) {
	l := newCluster(t, 3)
	who := l.principal()
	old := l.leader()
	rest := l.others(old)
	before, err := old.node.Load().logs.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	l.network.isolate(old, true)
	ctx, stop := context.WithTimeout(t.Context(), time.Second)
	defer stop()
	var done sync.WaitGroup
	for i := range 50 {
		done.Go(func() {
			name := fmt.Sprint("nobody-", i)
			if _, err := old.propose(ctx, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service}}); err == nil {
				t.Errorf("a leader without followers has committed %s", name)
			}
		})
	}
	done.Wait()
	index := l.withdraw(who, rest...)
	if last, err := old.node.Load().logs.LastIndex(); err != nil || last < index {
		t.Fatalf("the old leader has %d to %d, and the revocation is %d: %v", before, last, index, err)
	}
	for _, m := range l.all() {
		m.crash()
	}
	if r, revoked := old.shows(rest[0], who); !revoked || r.Damaged || r.Unread > 0 {
		t.Errorf("%+v, revoked %t", r, revoked)
	}

	// One bit of the newest key is another one: it now names an entry far away.
	db, err := bbolt.Open(filepath.Join(rest[0].root, "raft", "log.db"), disk.FileMode, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		logs := tx.Bucket([]byte("logs"))
		key, entry := logs.Cursor().Last()
		entry = bytes.Clone(entry)
		far := bytes.Clone(key)
		far[0] ^= 0x40
		return errors.Join(logs.Delete(key), logs.Put(far, entry))
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if r, revoked := old.shows(rest[0], who); !revoked || !r.Damaged || r.Last > 1000 {
		t.Errorf("with a damaged key: %+v, revoked %t", r, revoked)
	}
}

// TestRemainsOfACompactedLog: what the log of the other node has lost is in its state.
func TestRemainsOfACompactedLog(t *testing.T) { simulate(t, testRemainsOfACompactedLog) }

func testRemainsOfACompactedLog(t *testing.T) {
	l := newCluster(t, 3)
	who := l.principal()
	leader := l.leader()
	behind, other := l.others(leader)[0], l.others(leader)[1]
	token, _ := l.write()
	l.awaitRow(token, behind)
	behind.stop()
	l.withdraw(who, leader, other)
	for range 10 {
		token, _ = l.writeAmong(leader, other)
	}
	l.awaitRow(token, other)
	other.compact()
	for _, m := range l.others(behind) {
		m.stop()
	}
	if r, revoked := behind.shows(other, who); !revoked || r.Damaged || r.Unread > 0 {
		t.Errorf("%+v, revoked %t", r, revoked)
	}
}
