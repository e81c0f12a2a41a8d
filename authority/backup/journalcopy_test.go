package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/audit"
)

func (n *node) appendAudit(principal string, records int) audit.Head {
	n.t.Helper()
	j, err := audit.Open(n.Journal, audit.Options{Node: "n1", SegmentBytes: 2000, Logger: n.Log})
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
	dir := n.t.TempDir()
	for _, name := range n.names(prefix) {
		note, r, err := Decrypt(filepath.Join(n.Dir, name), strings.NewReader(n.identity))
		if err != nil {
			n.t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close(), os.WriteFile(filepath.Join(dir, PlainName(name, note)), b, 0o600)); err != nil {
			n.t.Fatal(err)
		}
	}
	if r, err := audit.Verify(dir, head); err != nil || r.Records != head.Seq {
		n.t.Errorf("%s* has %d records, want %d: %v", prefix, r.Records, head.Seq, err)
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
			n.verifyCopies(lostPrefix, lost)
			n.verifyCopies(journalPrefix, current)
		})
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
