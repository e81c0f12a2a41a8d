package keyring

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func openACME(t *testing.T) *Ring {
	t.Helper()
	return openACMEIn(t, t.TempDir())
}

func openACMEIn(t *testing.T, dir string) *Ring {
	t.Helper()
	r, err := Open(ACME, dir, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestMakeRoomEvictsOnlyRevokedSecrets(t *testing.T) {
	r := openACME(t)
	var s lifecycle.ACMESecret
	rotate := func() error {
		if err := r.MakeRoom(s); err != nil {
			return err
		}
		digest, err := r.NewKey(s.Newest.Digest)
		if err == nil {
			s.Former = append(s.Former, lifecycle.FormerSecret{Digest: s.Newest.Digest})
			s.Newest.Digest = digest
		}
		return err
	}
	for i := range maxKeys + 1 {
		if err := rotate(); (err != nil) != (i == maxKeys) {
			t.Fatalf("rotation %d with all secrets accepted: %v", i, err)
		}
	}
	for i := range 2 * maxKeys {
		s.Former = nil
		if err := rotate(); err != nil || r.named(s.Former[0].Digest) == nil {
			t.Fatalf("rotation %d with older secrets revoked failed or evicted the current one: %v", i, err)
		}
	}
}

// TestACMESecrets: the log decides which secrets are accepted. A node without the newest has
// none, whatever else its ring holds.
func TestACMESecrets(t *testing.T) {
	clock := ledgertest.NewClock()
	l := ledgertest.New(t, ledgertest.WithClock(clock))
	ledgertest.GenesisIn(t, l, command.Format4, "n1", "node2")
	dir := t.TempDir()
	leader, member := openACMEIn(t, dir), openACME(t)
	rotate := func(atOnce bool) {
		t.Helper()
		var newest []byte
		if s := l.View().Cluster().ACMESecret; s != nil {
			newest = s.Newest.Digest
		}
		digest, err := leader.NewKey(newest)
		if err != nil {
			t.Fatal(err)
		}
		l.Must(t, &command.RotateACMESecret{Digest: digest, AtOnce: atOnce})
	}
	later := lifecycle.Milliseconds(0)
	accepted := func(when string, r *Ring, want ...[]byte) {
		t.Helper()
		got, err := r.Accepted(l.View().Cluster().ACMESecret, clock.At().Add(later))
		var missing *ledger.MissingKeyError
		if !equal(got, want) || (len(want) == 0) != errors.As(err, &missing) {
			t.Errorf("%s: %d secrets, or others than the %d expected: %v", when, len(got), len(want), err)
		}
	}
	accepted("before the first", leader)
	rotate(false)
	one := leader.Keys()[0]
	accepted("the first", leader, one)
	accepted("not fetched", member)
	if err := member.accept(ACME.Newest(l.View().Cluster()), leader.Keys()); err != nil {
		t.Fatal(err)
	}
	accepted("fetched", member, one)

	rotate(false)
	two := leader.Keys()[1]
	accepted("the others are fetching the second", leader, one, two)
	accepted("an older secret does not do for the newest", member)
	clock.Advance(ACME.Switch)
	accepted("the others have it", leader, two, one)
	later = command.FormerSecretKept
	accepted("a week later", leader, two)
	later = 0

	rotate(false)
	rotate(true)
	last := leader.Keys()[len(leader.Keys())-1]
	accepted("a node was stolen", leader, last)
	rotate(false)
	clock.Advance(ACME.Switch)
	accepted("what was stolen does not come back", leader, leader.Keys()[len(leader.Keys())-1], last)
	if i, err := os.Stat(filepath.Join(dir, ACME.File)); err != nil || i.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", i, err)
	}
}
