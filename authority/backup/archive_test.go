package backup

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// archiveEvents moves every event so far to an archive file.
func (n *node) archiveEvents() *lifecycle.Archive {
	n.t.Helper()
	system := func(body command.Body) {
		cmd := n.ledger.Command(body)
		cmd.Header.Actor = "system"
		if o, err := n.ledger.Propose(n.t.Context(), cmd); err != nil || !o.OK() {
			n.t.Fatalf("%s: %+v, %v", body.Kind(), o, err)
		}
	}
	end := n.ledger.View().Position().LogSize
	for i := range state.LiveEvents {
		n.ledger.Must(n.t, &command.AddJoinToken{ID: fmt.Sprintf("token-%04d", i), MACKey: make([]byte, 32), ExpiresAt: n.ledger.Clock().At().Add(lifecycle.Hour)})
	}
	n.ledger.Pass(n.t, 72*time.Hour)
	system(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: end, Seal: true})
	id := lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: 1}
	manifest, blocks, err := n.ledger.View().StagedArchive(id)
	if err != nil {
		n.t.Fatal(err)
	}
	system(&command.ReleaseArchive{ID: id, Voters: []lifecycle.NodeID{n.ledger.NodeID()}})
	a, err := n.ledger.View().Archive(id)
	if n.Archive = archive.NewDir(n.t.TempDir()); err == nil {
		err = n.Archive.Write(a, manifest, blocks)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return a
}

func TestArchiveIsCopiedOnceAndRestored(t *testing.T) {
	n := newNode(t)
	a := n.archiveEvents()
	n.now()
	names := n.names(archivePrefix)
	if len(names) != 1 {
		t.Fatalf("copies: %v", names)
	}
	path := filepath.Join(n.Dir, names[0])
	first, _ := os.ReadFile(path)
	n.now()
	if again, err := os.ReadFile(path); err != nil || !bytes.Equal(again, first) {
		t.Errorf("the second backup wrote the copy again: %v", err)
	}
	if note, err := noteOf(path); err != nil || PlainName(path, note) != a.FileName() {
		t.Errorf("PlainName = %q, %v", PlainName(path, note), err)
	}

	copies, restored := ArchiveCopies{a.FileName(): {os.DevNull}}, archive.NewDir(t.TempDir())
	if err := copies.AddDir(filepath.Dir(n.Dir), true); err != nil {
		t.Fatal(err)
	}
	err := copies.Restore(restored, a, func(path string) (io.ReadCloser, error) {
		_, r, err := Decrypt(path, strings.NewReader(n.identity))
		return r, err
	})
	if err != nil || restored.Verify(a) != nil {
		t.Errorf("Restore: %v, %v", err, restored.Verify(a))
	}

	n.Hook = []string{"/bin/sh", "-c", "exit 1"}
	if err := n.BackUpArchive(t.Context(), a); err == nil {
		t.Error("BackUpArchive succeeded although the hook failed")
	}
	n.Hook = nil
	if err := os.WriteFile(n.Archive.Path(a), []byte("altered"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := n.BackUpArchive(t.Context(), a); err == nil {
		t.Error("BackUpArchive copied an altered file")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Now(t.Context()); err != nil || len(n.names(archivePrefix)) != 0 || !n.Archive.TakeSuspects()[a.ID] {
		t.Errorf("a backup must skip an altered file and flag it: %v; copies: %v", err, n.names(archivePrefix))
	}
}

// The other node archived the point at which the logs diverge, and its file is lost.
func TestEvidenceWithoutArchiveFile(t *testing.T) {
	n := newNode(t)
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "mallory", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
	backedUp := n.ledger.View()
	n.ledger.Must(t, &command.RevokePrincipal{Name: "mallory"})
	n.archiveEvents()
	var e Evidence
	if err := e.AddState(backedUp, n.ledger.View(), "n1", n.ledger.NodeID()); err != nil || len(e.Proven) != 1 || e.Proven[0].Record.Name != "mallory" {
		t.Errorf("AddState: %v, %+v", err, e.Proven)
	}
}
