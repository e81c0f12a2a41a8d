package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
)

func (n *node) writeEvidence() {
	n.t.Helper()
	if err := n.writeWithdrawals(n.t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
		n.t.Fatal(err)
	}
}

func TestEvidenceInSubdirectories(t *testing.T) {
	n := newNode(t)
	n.writeEvidence()
	backup := n.ledger.View()
	n.revokePrincipals("carol")
	n.writeEvidence()
	root := t.TempDir()
	data := filepath.Join(root, "n1", "lib", "data")
	err := errors.Join(os.MkdirAll(filepath.Join(data, "raft"), 0o700), os.Symlink(n.Dir, filepath.Join(root, "n1", "backups")),
		os.Symlink(root, filepath.Join(root, "n1", "loop")), os.Symlink("unmounted", filepath.Join(root, "n2")))
	if err != nil {
		t.Fatal(err)
	}
	e := new(Evidence)
	for _, dir := range []string{root, n.Dir} {
		if err := e.AddDir(dir, strings.NewReader(n.identity), backup); err != nil || e.Files != 1 || len(e.Proven) != 1 || len(e.Refused) != 1 {
			t.Errorf("after %s: got %+v, %v; want one file, one withdrawal and one broken link", dir, e, err)
		}
	}
	if got, err := FindDataDirs(root); err != nil || !slices.Equal(got, []string{data}) {
		t.Errorf("data directories: got %v, %v", got, err)
	}
}

func TestWithdrawalsAreWrittenOnShutdown(t *testing.T) {
	n := newNode(t)
	n.writeEvidence()
	backup := n.ledger.View()
	n.revokePrincipals("carol")
	ctx, stop := context.WithCancel(t.Context())
	stop()
	n.stopWait = time.Hour
	n.follow(ctx)
	if e := n.evidence(backup); len(e.Proven) != 1 {
		t.Errorf("got %+v, want one withdrawal", e)
	}
}

func TestCollectResumesAtLimit(t *testing.T) {
	n := newNode(t)
	next, names := n.ledger.View().Position().LogSize, []string{"carol", "dave", "erin"}
	n.revokePrincipals(names...)
	for _, name := range names {
		f, after, err := collect(n.ledger.View(), next, 1)
		if next = after; err != nil || len(f.records) != 1 || f.records[0].Name != name {
			t.Fatalf("got %+v, %v; want %s", f, err, name)
		}
	}
}

func TestEvidenceFromOvertakenHistory(t *testing.T) {
	n := newNode(t)
	survivor := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithState(n.ledger.Rows()))
	n.revokePrincipals("carol")
	for range 5 {
		survivor.Must(t, &command.SetSettings{Settings: survivor.View().Cluster().Settings})
	}
	var e Evidence
	if err := e.AddState(survivor.View(), n.ledger.View(), "data", n.ledger.NodeID()); err != nil || len(e.Proven) != 1 {
		t.Errorf("got %+v, %v; want one withdrawal", e, err)
	}
}
