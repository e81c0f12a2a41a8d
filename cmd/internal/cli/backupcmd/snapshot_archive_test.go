package backupcmd_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// archivedLedger returns a ledger whose first events are in an archive file, and the file's directory.
func archivedLedger(t *testing.T) (*ledgertest.Ledger, *lifecycle.Archive, *archive.Dir) {
	t.Helper()
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l, "n1")
	system := func(body command.Body) {
		cmd := l.Command(body)
		cmd.Header.Actor = "system"
		if o, err := l.Propose(t.Context(), cmd); err != nil || !o.OK() {
			t.Fatalf("%s: %+v, %v", body.Kind(), o, err)
		}
	}
	end := l.View().Position().LogSize
	for i := range state.LiveEvents {
		l.Must(t, &command.AddJoinToken{ID: fmt.Sprintf("token-%04d", i), MACKey: make([]byte, 32), ExpiresAt: l.Clock().At().Add(lifecycle.Hour)})
	}
	l.Pass(t, 72*time.Hour)
	system(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: end, Seal: true})
	id := lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: 1}
	manifest, blocks, err := l.View().StagedArchive(id)
	if err != nil {
		t.Fatal(err)
	}
	system(&command.ReleaseArchive{ID: id, Voters: []lifecycle.NodeID{l.NodeID()}})
	dir := archive.NewDir(t.TempDir())
	a, err := l.View().Archive(id)
	if err == nil {
		err = dir.Write(a, manifest, blocks)
	}
	if err != nil {
		t.Fatal(err)
	}
	return l, a, dir
}

func TestSaveSnapshotWithArchive(t *testing.T) {
	l, file, dir := archivedLedger(t)
	t.Chdir(t.TempDir())
	for name, want := range map[string]string{"whole": "1 of 1 files, in whole-archive", "wrong": "1 of 1 archive files were not saved"} {
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			var err error
			if name == "whole" && r.URL.Query().Get(wire.QueryArchive) == file.FileName() {
				err = dir.Copy(w, file)
			} else {
				_, err = snapshot.Write(w, l.Rows())
			}
			if err != nil && name == "whole" { // the CLI stops reading a wrong file
				t.Error(err)
			}
		}, "snapshot save "+name)
		if got.Code != 0 || !strings.Contains(got.Stdout+got.Stderr, want) {
			t.Errorf("%s: got %+v, want %q", name, got, want)
		}
		if err := archive.NewDir(name + "-archive").Verify(file); (err == nil) != (name == "whole") {
			t.Errorf("%s: the saved file: %v", name, err)
		}
	}
}
