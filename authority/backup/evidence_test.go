package backup

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// until waits for what another goroutine brings about.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for: %s", what)
		}
	}
}

// revokePrincipals adds principals and revokes them.
func (n *node) revokePrincipals(names ...string) {
	n.t.Helper()
	for _, name := range names {
		n.ledger.Must(n.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
		n.ledger.Must(n.t, &command.RevokePrincipal{Name: name})
	}
}

func (n *node) evidence(v *state.View) *Evidence {
	n.t.Helper()
	e := new(Evidence)
	err := e.AddDir(n.Dir, strings.NewReader(n.identity), v)
	if err != nil {
		n.t.Fatal(err)
	}
	return e
}

// TestWithdrawalsFollow: what was revoked after the backup is proven on top of it.
func TestWithdrawalsFollow(t *testing.T) {
	n := newNode(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan struct{})
	go func() { defer close(done); n.Run(ctx) }()
	until(t, "the first backup", func() bool { return len(n.names(statePrefix)) == 1 })
	old := n.ledger.View()
	n.revokePrincipals("carol")
	until(t, "the withdrawal of carol", func() bool { return len(n.evidence(old).Proven) == 1 })
	n.revokePrincipals("dave", "erin")
	until(t, "the withdrawal of dave and erin", func() bool { return len(n.evidence(old).Proven) == 3 })
	e := n.evidence(old)
	for i, name := range []string{"carol", "dave", "erin"} {
		if w := e.Proven[i]; w.Kind != "principal.revoked" || w.Before != name || w.By != "n1" || w.Epoch != 1 {
			t.Errorf("withdrawal %d is %+v", i, w)
		}
	}
	if len(e.Unproven)+len(e.Refused) > 0 {
		t.Errorf("also %+v", e)
	}
	if files := n.names(withdrawalsPrefix); len(files) != 1 {
		t.Errorf("one file should grow: %q", files)
	}
	if e := n.evidence(n.ledger.View()); len(e.Proven) > 0 || e.Contained != 1 {
		t.Errorf("the newest state learns of %+v", e)
	}
	stop()
	<-done
}

// TestEvidenceIsNotBelievedBlindly: a forgery is named and withdraws nothing; what a node
// says that the state does not know is kept apart.
func TestEvidenceIsNotBelievedBlindly(t *testing.T) {
	n := newNode(t)
	old := n.ledger.View()
	n.revokePrincipals("carol")
	v := n.ledger.View()
	found, next, err := collect(v, old.Position().LogSize, readBytes)
	records := found.records
	if err != nil || len(records) != 1 {
		t.Fatalf("%v, %v", records, err)
	}
	_, recipient := newIdentity(t)
	recipients := n.ledger.View().Cluster().Settings.Backup.Recipients
	statementOf := func(change func(*statement)) []byte {
		s := statement{Version: statementVersion, Cluster: v.Cluster().ID, Epoch: 1, Node: n.ledger.NodeID(), To: next, Index: v.Position().Index, Records: records}
		change(&s)
		b, err := signStatement(n.key, s)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	good := statementOf(func(*statement) {})
	stranger, id := nodeKey(t)
	other, err := signStatement(stranger, statement{Version: statementVersion, Cluster: v.Cluster().ID, Epoch: 1, Node: id, To: next, Index: v.Position().Index, Records: records})
	if err != nil {
		t.Fatal(err)
	}
	pretends, err := signStatement(stranger, statement{Version: statementVersion, Cluster: v.Cluster().ID, Epoch: 1, Node: n.ledger.NodeID(), Index: v.Position().Index, Records: records})
	if err != nil {
		t.Fatal(err)
	}
	note := Note{Kind: Withdrawals, Cluster: v.Cluster().ID, Node: "n1"}
	whole := encrypted(t, good, note, recipients...)
	for name, c := range map[string]struct {
		file                        []byte
		why                         string
		proven, unproven, contained int
	}{
		"good":               {whole, "", 1, 0, 0},
		"by another node":    {encrypted(t, other, note, recipients...), "", 0, 1, 0},
		"in another's name":  {encrypted(t, pretends, note, recipients...), errForged.Error(), 0, 0, 0},
		"altered":            {encrypted(t, bytes.Replace(good, []byte("carol"), []byte("admin"), 1), note, recipients...), errForged.Error(), 0, 0, 0},
		"truncated":          {whole[:len(whole)-9], "cut short or damaged", 0, 0, 0},
		"for somebody else":  {encrypted(t, good, note, recipient), "encrypted for other recipients", 0, 0, 0},
		"of another cluster": {encrypted(t, statementOf(func(s *statement) { s.Cluster = strings.Repeat("0", 32) }), note, recipients...), "it is of cluster 0000", 0, 0, 0},
		"older":              {encrypted(t, statementOf(func(s *statement) { s.Index, s.Records = old.Position().Index, nil }), note, recipients...), "", 0, 0, 1},
		"no withdrawal": {encrypted(t, statementOf(func(s *statement) {
			s.Records = []lifecycle.Withdrawal{{Kind: "principal-added", Name: "carol"}}
		}), note, recipients...), errFormat.Error(), 0, 0, 0},
		"something else": {encrypted(t, []byte("hello"), note, recipients...), errFormat.Error(), 0, 0, 0},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "withdrawals-1.age"), c.file, 0o600); err != nil {
			t.Fatal(err)
		}
		e := new(Evidence)
		err := e.AddDir(dir, strings.NewReader(n.identity), old)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if len(e.Proven) != c.proven || len(e.Unproven) != c.unproven || e.Contained != c.contained {
			t.Errorf("%s: %+v", name, e)
		}
		if c.why == "" && len(e.Refused) > 0 || c.why != "" && (len(e.Refused) != 1 || e.Refused[0].File != "withdrawals-1.age" || !strings.Contains(e.Refused[0].Why, c.why)) {
			t.Errorf("%s: refused are %+v, and not for %q", name, e.Refused, c.why)
		}
	}
}

// TestEvidenceBesideOwnEntries: the state is that of a leader that was cut off. It has other
// entries where the others have withdrawn something.
func TestEvidenceBesideOwnEntries(t *testing.T) {
	n := newNode(t)
	if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil { // from here on
		t.Fatal(err)
	}
	old := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithState(n.ledger.Rows()))
	n.revokePrincipals("carol")
	if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
		t.Fatal(err)
	}
	for i := 0; old.View().Position().Index <= n.ledger.View().Position().Index; i++ {
		old.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: fmt.Sprint("erin-", i), Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
	}
	if e := n.evidence(old.View()); len(e.Proven) != 1 || e.Proven[0].Before != "carol" {
		t.Errorf("%+v", e)
	}
}

// TestQuarantinedNodeProvesNothing: whoever has stolen it cannot destroy keys with its word.
func TestQuarantinedNodeProvesNothing(t *testing.T) {
	n := newNode(t)
	write := func() {
		t.Helper()
		if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
			t.Fatal(err)
		}
	}
	write() // from here on
	member := n.ledger.View()
	n.ledger.Must(t, &command.SetNodeStatus{ID: n.ledger.NodeID(), Status: lifecycle.Quarantined})
	quarantined := n.ledger.View()
	n.revokePrincipals("dave")
	write()
	if e := n.evidence(member); len(e.Proven) != 2 || len(e.Unproven) > 0 {
		t.Errorf("by a member: %+v", e)
	}
	if e := n.evidence(quarantined); len(e.Proven) > 0 || len(e.Unproven) != 1 || e.Unproven[0].Before != "dave" {
		t.Errorf("by a node in quarantine: %+v", e)
	}
}
