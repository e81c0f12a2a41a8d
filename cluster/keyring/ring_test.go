package keyring

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// testRing is a ring whose time the test sets.
type testRing struct {
	*Ring
	used [][]byte
	at   time.Time
	dir  string
}

func open(t *testing.T, keys ...[]byte) *testRing {
	t.Helper()
	r := &testRing{used: keys, at: time.Unix(1767355200, 0)}
	dir := filepath.Join(t.TempDir(), "identity")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if len(keys) > 0 {
		if err := Gossip.Write(dir, keys); err != nil {
			t.Fatal(err)
		}
	}
	ring, err := Open(Gossip, dir, func(k [][]byte) error { r.used = k; return nil }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ring.now, ring.changed = func() time.Time { return r.at }, r.at
	r.Ring, r.dir = ring, dir
	return r
}

// named is what the log says of a key that it names at the ring's present time.
func (r *testRing) named(generation uint64, digest []byte) *lifecycle.SharedKey {
	return &lifecycle.SharedKey{Generation: generation, Digest: digest, Rotated: lifecycle.Origin{At: lifecycle.Instant(r.at.UnixMilli())}}
}

func (r *testRing) holds(t *testing.T, when string, keys ...[]byte) {
	t.Helper()
	file, err := Gossip.read(r.store)
	if err != nil {
		t.Fatal(err)
	}
	for place, got := range map[string][][]byte{"the file": file, "gossip": r.used, "the ring": r.keys} {
		if !equal(got, keys) {
			t.Errorf("%s: %s holds %d keys, or others than the %d it should", when, place, len(got), len(keys))
		}
	}
}

func equal(a, b [][]byte) bool {
	return bytes.Equal(bytes.Join(a, nil), bytes.Join(b, nil)) && len(a) == len(b)
}

func (r *testRing) settled(t *testing.T, newest *lifecycle.SharedKey) {
	t.Helper()
	if err := r.settle(newest); err != nil {
		t.Fatal(err)
	}
}

// TestRotation plays a rotation on the leader that draws the key, on a member that fetches
// it, and on one that was away.
func TestRotation(t *testing.T) {
	old := NewKey()
	leader, member, away := open(t, old), open(t, old), open(t, old)
	digest, err := leader.NewKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	next := leader.keys[1]
	leader.holds(t, "drawn", old, next)
	if again, err := leader.NewKey(nil); err != nil || !bytes.Equal(again, digest) {
		t.Errorf("a repeated request draws another key: %v", err)
	}
	if got := leader.committed(nil); !equal(got, [][]byte{old}) {
		t.Error("a key was given away that no entry names")
	}
	leader.at = leader.at.Add(2 * Gossip.Switch)
	leader.settled(t, nil)
	leader.holds(t, "drawn and not committed", old, next)

	entry := leader.named(1, digest)
	member.at, away.at = leader.at, leader.at
	if leader.Lacks(entry) || !member.Lacks(entry) || member.Lacks(nil) {
		t.Error("lacks is wrong")
	}
	if err := member.accept(entry, [][]byte{old, NewKey(), []byte("short"), nil}); err == nil {
		t.Error("took a key that the entry does not name")
	}
	member.holds(t, "false keys", old)
	if err := member.accept(entry, append([][]byte{NewKey()}, leader.committed(entry)...)); err != nil {
		t.Fatal(err)
	}
	member.holds(t, "fetched", old, next)
	member.settled(t, entry)
	member.holds(t, "only accepted", old, next)
	member.at = member.at.Add(Gossip.Switch)
	member.settled(t, entry)
	member.holds(t, "in use", next, old)
	member.at = member.at.Add(Gossip.Retire - time.Second)
	member.settled(t, entry)
	member.holds(t, "the old one is still accepted", next, old)
	member.at = member.at.Add(time.Second)
	member.settled(t, entry)
	member.holds(t, "retired", next)
	member.settled(t, entry)

	away.settled(t, entry)
	away.holds(t, "without the new key the old one stays", old)
	away.at = away.at.Add(100 * Gossip.Retire)
	away.settled(t, entry)
	away.holds(t, "for however long", old)
	if err := away.accept(entry, member.committed(entry)); err != nil {
		t.Fatal(err)
	}
	away.settled(t, entry)
	away.holds(t, "the others have used the new one for long", next, old)
}

// TestFailures: a key that cannot be written is not used, one that was never committed is
// forgotten, and too many rotations are refused.
func TestFailures(t *testing.T) {
	old := NewKey()
	r := open(t, old)
	aside := r.dir + ".aside"
	if err := os.Rename(r.dir, aside); err != nil {
		t.Fatal(err)
	}
	if _, err := r.NewKey(nil); !errors.Is(err, fs.ErrNotExist) || r.drawn != nil {
		t.Errorf("drew a key without a disk: %v", err)
	}
	if err := os.Rename(aside, r.dir); err != nil {
		t.Fatal(err)
	}
	r.holds(t, "not written", old)
	if _, err := r.NewKey(nil); err != nil {
		t.Fatal(err)
	}
	r.at = r.at.Add(Gossip.Retire)
	r.settled(t, nil)
	r.holds(t, "never committed", old)

	var newest []byte
	for n := 1; n < maxKeys; n++ {
		digest, err := r.NewKey(newest)
		if err != nil || bytes.Equal(digest, newest) {
			t.Fatalf("rotation %d: %v", n, err)
		}
		newest = digest
	}
	_, err := r.NewKey(newest)
	if many, ok := errors.AsType[*ledger.TooManyKeysError](err); !ok || many.Older != maxKeys-1 {
		t.Errorf("%d keys: %v", len(r.keys), err)
	}
	last := r.keys[len(r.keys)-1]
	r.at = r.at.Add(Gossip.Switch)
	entry := r.named(maxKeys-1, newest)
	r.settled(t, entry)
	r.at = r.at.Add(Gossip.Retire)
	r.settled(t, entry)
	r.holds(t, "after many rotations", last)

	if err := os.WriteFile(filepath.Join(r.dir, Gossip.File), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Gossip, r.dir, nil, r.log); err == nil {
		t.Error("opened a damaged file")
	}
}

// TestDigest: the log of a released cluster names keys by this digest.
func TestDigest(t *testing.T) {
	const want = "e39f1185faae38e306be1004a9b2c2569e7a9e8dcc3c2ac0c8893fe6e859a4ad"
	if got := Gossip.Digest(make([]byte, keyBytes)); hex.EncodeToString(got) != want {
		t.Errorf("the digest of 32 zeros is %x", got)
	}
}
