package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
)

// sealAudit seals the closed segments, and returns their names.
func (n *node) sealAudit() []string {
	n.t.Helper()
	j, err := audit.Open(n.Journal, audit.Options{Node: "n1", Logger: n.Log})
	if err != nil {
		n.t.Fatal(err)
	}
	err = j.Seal(n.t.Context(), audit.SealOptions{Now: func() (time.Time, error) { return n.Clock(), nil }})
	names, listErr := audit.SegmentNames(n.Journal)
	if err := errors.Join(err, listErr, j.Close()); err != nil {
		n.t.Fatal(err)
	}
	return names[:len(names)-1]
}

func (n *node) copyNote(segment string) Note {
	n.t.Helper()
	note, err := noteOf(n.copyPath(segment, n.ledger.View().Cluster()))
	if err != nil {
		n.t.Fatal(err)
	}
	return note
}

func TestSealedSegmentsReplaceEarlierCopies(t *testing.T) {
	n := newNode(t)
	n.appendAudit("alice", 10)
	n.now() // copies a closed and an open segment
	head := n.appendAudit("alice", 20)
	sealed := n.sealAudit()
	n.now()
	first := n.copyNote(sealed[0])
	n.ledger.Clock().Advance(time.Minute)
	n.now()
	for _, name := range sealed {
		if note := n.copyNote(name); note.SealedHash == "" || note.At != first.At {
			t.Errorf("%s: want one copy of the sealed file, got %+v", name, note)
		}
	}
	if kept := n.names(lostPrefix); len(kept) > 0 {
		t.Errorf("sealing was taken for a loss: %v", kept)
	}
	n.verifyCopies(journalPrefix, head)

	if err := os.RemoveAll(n.Journal); err != nil {
		t.Fatal(err)
	}
	current := n.appendAudit("bob", 20)
	n.sealAudit()
	n.now()
	n.verifyJournals(n.Dir, head, current)
}

func TestDamagedSealedFileDoesNotReplaceItsCopy(t *testing.T) {
	n := newNode(t)
	head := n.appendAudit("alice", 20)
	n.now()
	sealed := n.sealAudit()
	path := filepath.Join(n.Journal, sealed[0]+".zst")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[20] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Now(t.Context()); !errors.Is(err, audit.ErrBroken) || n.copyNote(sealed[1]).SealedHash == "" {
		t.Errorf("Now() = %v, want ErrBroken and copies of the other segments", err)
	}
	if err := n.BackUpSegments(t.Context(), sealed); !errors.Is(err, audit.ErrBroken) {
		t.Errorf("BackUpSegments() = %v, want ErrBroken", err)
	}
	n.verifyCopies(journalPrefix, head)
}

func TestBackUpSegments(t *testing.T) {
	n := newNode(t)
	head := n.appendAudit("alice", 20)
	sealed := n.sealAudit()
	n.now()
	rotten := n.copyPath(sealed[0], n.ledger.View().Cluster())
	info, err := os.Stat(rotten)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(rotten, info.Size()-1); err != nil {
		t.Fatal(err)
	}

	n.Hook = []string{"/bin/sh", "-c", "exit 1"}
	if err := n.BackUpSegments(t.Context(), sealed); err == nil {
		t.Error("BackUpSegments() succeeded although the hook failed")
	}
	remote := t.TempDir()
	n.Hook = []string{"/bin/sh", "-c", `cp "$@" "$0"`, remote}
	if err := n.BackUpSegments(t.Context(), sealed); err != nil {
		t.Fatal(err)
	}
	if uploaded, err := os.ReadDir(remote); err != nil || len(uploaded) != len(sealed) {
		t.Errorf("uploaded %d of %d segments: %v", len(uploaded), len(sealed), err)
	}
	n.verifyCopies(journalPrefix, head)
}
