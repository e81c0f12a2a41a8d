package backup

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
)

func (n *node) appendAudit(principal string, records int) audit.Head {
	n.t.Helper()
	n.ledger.Clock().Advance(time.Second)
	j, err := audit.Open(n.Journal, audit.Options{Node: "n1", SegmentBytes: 2000, Logger: n.Log, Clock: n.Clock})
	if err != nil {
		n.t.Fatal(err)
	}
	for range records {
		if _, err := j.Append(n.t.Context(), audit.Record{Kind: audit.Decision, Principal: principal}); err != nil {
			n.t.Fatal(err)
		}
	}
	if err := j.Close(); err != nil {
		n.t.Fatal(err)
	}
	return j.Head()
}

func (n *node) verifyCopies(prefix string, head audit.Head) {
	n.t.Helper()
	var paths []string
	for _, name := range n.names(prefix) {
		paths = append(paths, filepath.Join(n.Dir, name))
	}
	n.verifyFiles(paths, head)
}

// verifyJournals checks that dir has every record of two journals.
func (n *node) verifyJournals(dir string, earlier, current audit.Head) {
	n.t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, journalPrefix+"*"))
	if err != nil {
		n.t.Fatal(err)
	}
	old := EarlierJournals(paths)
	n.verifyFiles(slices.Collect(maps.Keys(old)), earlier)
	n.verifyFiles(slices.DeleteFunc(paths, func(path string) bool { return old[path] != "" }), current)
}

func (n *node) verifyFiles(paths []string, head audit.Head) {
	n.t.Helper()
	dir := n.t.TempDir()
	for _, name := range paths {
		note, r, err := Decrypt(name, strings.NewReader(n.identity))
		if err != nil {
			n.t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close(), os.WriteFile(filepath.Join(dir, PlainName(name, note)), b, 0o600)); err != nil {
			n.t.Fatal(err)
		}
	}
	if r, err := audit.Verify(dir, head); err != nil || r.Records != head.Seq {
		n.t.Errorf("%v have %d records, want %d: %v", paths, r.Records, head.Seq, err)
	}
}

func TestNewJournalKeepsCopiesOfLostOne(t *testing.T) {
	for name, records := range map[string]int{"open segment": 1, "closed segments": 20} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.appendAudit("alice", records)
			n.now()
			lost := n.appendAudit("alice", 1)
			n.now()
			if kept := n.names(lostPrefix); len(kept) > 0 {
				t.Fatalf("a journal that only grew left %v", kept)
			}
			if err := os.RemoveAll(n.Journal); err != nil {
				t.Fatal(err)
			}
			current := n.appendAudit("bob", 3)
			n.now()
			n.verifyJournals(n.Dir, lost, current)
		})
	}
}

func TestReplacementNodeKeepsUploadedJournal(t *testing.T) {
	n, remote := newNode(t), t.TempDir()
	n.Hook = []string{"/bin/sh", "-c", `cp "$@" "$0"`, remote}
	earlier := n.appendAudit("alice", 20)
	n.now()
	n.uploadPending(t.Context())

	if err := errors.Join(os.RemoveAll(n.Journal), os.Remove(n.Memory)); err != nil {
		t.Fatal(err)
	}
	n.Dir = t.TempDir()
	n.Service = New(n.Config)
	current := n.appendAudit("bob", 3)
	n.now()
	n.uploadPending(t.Context())
	n.verifyJournals(remote, earlier, current)
}

func TestTruncatedJournalKeepsItsCopy(t *testing.T) {
	n := newNode(t)
	n.appendAudit("alice", 1)
	image := t.TempDir()
	if err := os.CopyFS(image, os.DirFS(n.Journal)); err != nil {
		t.Fatal(err)
	}
	lost := n.appendAudit("alice", 20)
	n.now()
	if err := errors.Join(os.RemoveAll(n.Journal), os.Rename(image, n.Journal)); err != nil {
		t.Fatal(err)
	}
	current := n.appendAudit("bob", 1)
	n.now()
	n.verifyCopies(lostPrefix, lost)
	n.verifyCopies(journalPrefix, current)
}

func TestJournalKeepsItsName(t *testing.T) {
	for _, undated := range []bool{false, true} {
		n := newNode(t)
		n.appendAudit("alice", 20)
		n.now()
		if undated { // as an older release left the directory
			id := "-" + time.UnixMilli(int64(n.memory.get().Journal.Created)).UTC().Format(nameTime)
			for _, name := range n.names(journalPrefix) {
				if err := os.Rename(filepath.Join(n.Dir, name), filepath.Join(n.Dir, strings.Replace(name, id, "", 1))); err != nil {
					t.Fatal(err)
				}
			}
			n.memory.Journal = journalID{}
			n.now()
		}
		before := n.names(journalPrefix)
		if err := os.Remove(filepath.Join(n.Journal, firstSegment)); err != nil { // as retention does
			t.Fatal(err)
		}
		n.Service = New(n.Config)
		n.now()
		if after := n.names(journalPrefix); !slices.Equal(after, before) || journalOf(after[0]) != journalOf(after[len(after)-1]) {
			t.Errorf("undated = %t: the copies are %v, and were %v", undated, after, before)
		}
	}
}

func TestDeletedBackupDirIsReported(t *testing.T) {
	n := newNode(t)
	n.now()
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
	if err := n.checkNewest(); err == nil || !strings.Contains(n.Trouble(), n.Dir) {
		t.Errorf("checkNewest() = %v, Trouble() = %q", err, n.Trouble())
	}
}

func TestPendingUploadIsRetriedAfterRestart(t *testing.T) {
	n := newNode(t)
	runUntil := func(what string, done func() bool) {
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() { defer close(stopped); n.runHooks(ctx) }()
		until(t, what, done)
		cancel()
		<-stopped
	}
	n.Hook = []string{"/bin/sh", "-c", "exit 1"}
	written := n.now()
	runUntil("the failure", func() bool { return n.Trouble() != "" })

	remote := t.TempDir()
	n.Hook = []string{"/bin/sh", "-c", `cp "$@" "$0"`, remote}
	n.Service = New(n.Config)
	runUntil("the upload", func() bool { return len(n.memory.get().PendingUploads) == 0 })
	if _, err := os.Stat(filepath.Join(remote, filepath.Base(written.File))); err != nil {
		t.Error(err)
	}
}
