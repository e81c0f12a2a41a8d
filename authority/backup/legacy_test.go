package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// The last release with format 4 wrote these files; do not regenerate them. Between state.age and
// later.age it revoked an older and a newer X.509 certificate, a newer SSH certificate, the key
// "leaked" and the principal carol, suspended the key "partly", and took a role from "user".
const releasedDir = "testdata/format4"

func releasedState(t *testing.T, name string, identity []byte) *state.View {
	t.Helper()
	b, err := Open(filepath.Join(releasedDir, name), bytes.NewReader(identity))
	if err != nil {
		t.Fatal(err)
	}
	r, err := snapshot.NewReader(b)
	if err != nil {
		t.Fatal(err)
	}
	rows := ledgertest.NewMemory()
	err = r.Rows(func(table state.Table, key string, row []byte) error {
		rows.Put(table, key, bytes.Clone(row))
		return nil
	})
	if err := errors.Join(err, b.Close()); err != nil {
		t.Fatal(err)
	}
	return ledgertest.New(t, ledgertest.WithState(rows)).View()
}

func TestRestoreReleasedFiles(t *testing.T) {
	identity, err := os.ReadFile(filepath.Join(releasedDir, "identity.txt"))
	if err != nil {
		t.Fatal(err)
	}
	backup, lost := releasedState(t, "state.age", identity), releasedState(t, "later.age", identity)
	e := new(Evidence)
	err = e.AddDir(releasedDir, bytes.NewReader(identity), backup)
	if err != nil || len(e.Proven) != 7 || len(e.Refused) > 0 {
		t.Fatalf("got %+v, %v; want 7 withdrawals", e, err)
	}
	plan, v := restoreOn(t, e, backup)
	got, want := v.Version("leaked", 1).Revocation, lost.Version("leaked", 1).Revocation
	if got == nil || got.At != want.At || got.CompromisedSince != want.CompromisedSince || got.Comment != want.Comment || got.By != want.By {
		t.Errorf("key revocation: got %+v, want %+v", got, want)
	}
	if v.Version("partly", 1).State != lifecycle.Suspended || v.Principal("carol").RevokedAt == 0 || v.Principal("user").SignsWith("leaked") {
		t.Error("the suspension, the revoked principal or the removed role was not restored")
	}
	corp, people := lost.Instances("corp", 1)[0].KID, lost.Instances("people", 1)[0].KID
	checkSameCRL(t, people, v, lost)
	var manual []string
	for _, m := range plan.Manual {
		manual = append(manual, m.Kind)
	}
	if !slices.Equal(manual, []string{state.EventCertRevoked, state.EventPrincipalChanged}) || v.CertTally(corp).OnCRL != 2 || plan.Withdrawn != 7 {
		t.Fatalf("%d withdrawn, %d on the CRL, manual steps %v", plan.Withdrawn, v.CertTally(corp).OnCRL, manual)
	}
	compromised := certificateOf(t, lost, plan.Manual[0].Serials[0])

	// A surviving state has the key hash and the invalidity date that the files lack.
	if err := e.AddState(backup, lost, "data", lost.Nodes()[0].ID); err != nil {
		t.Fatal(err)
	}
	plan, v = restoreOn(t, e, backup)
	checkSameCRL(t, corp, v, lost)
	if plan.Withdrawn != 7 || len(plan.Manual) > 0 || !isBanned(t, v, compromised.SPKIHash) {
		t.Errorf("with the state: got %+v, want 7 withdrawn and a banned key", plan)
	}
}
