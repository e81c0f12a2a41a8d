package authority_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newcomer is a node with an identity and an address of its own.
func newcomer(name string) command.NodeRecord {
	r := ledgertest.Record(ledgertest.NodeID("new "+name), name)
	r.Addrs.Node = name + ".test:7400"
	return r
}

// enter joins a node by a token.
func (f *fixture) enter(s authority.JoinSecret, rec command.NodeRecord) error {
	proof := authority.JoinProof(authority.JoinMACKey(s.Secret), f.ledger.View().Cluster().ID, rec)
	_, err := f.service.Join(ctx, s.ID, rec, proof, "")
	return err
}

func (f *fixture) token(spec authority.TokenSpec) authority.JoinSecret {
	f.t.Helper()
	_, s, err := f.service.CreateJoinToken(ctx, as("admin"), spec)
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}

// TestReplaceInOneCommand: the new node comes under the name and address of the old one,
// which has stopped signing before.
func TestReplaceInOneCommand(t *testing.T) {
	f := build(t)
	f.create("ci")
	f.ledger.Must(t, &command.SetNodeRoles{ID: f.node2, Voter: true, Signer: true})
	rec := newcomer("node2")
	f.ledger.Must(t, &command.UpdateNode{ID: f.node2, Addrs: rec.Addrs, MaxFormat: command.MaxFormat}) // at the same address

	err := f.enter(f.token(authority.TokenSpec{}), rec)
	code(t, err, "already_exists")
	if err == nil || !strings.Contains(err.Error(), "node token --adopt node2") {
		t.Errorf("the refusal leads nowhere: %v", err)
	}
	s := f.token(authority.TokenSpec{Adopt: "node2"})
	f.ledger.HoldFences(true)
	held := make(chan error, 1)
	go func() { held <- f.enter(s, rec) }()
	for f.ledger.View().Node(f.node2).Status != lifecycle.Quarantined {
		select {
		case err := <-held:
			t.Fatalf("it ended before the old node was stopped: %v", err)
		case <-time.After(time.Millisecond):
		}
	}
	if f.ledger.View().Node(rec.ID) != nil {
		t.Error("it was let in while the old node may be signing")
	}
	f.ledger.HoldFences(false)
	if err := <-held; err != nil {
		t.Fatal(err)
	}
	v := f.ledger.View()
	old, now := v.Node(f.node2), v.Node(rec.ID)
	if old.Status != lifecycle.Removed || !now.Signer || now.Voter || now.Vote != lifecycle.VoteSoon || now.Predecessor != old.ID {
		t.Errorf("old %+v, new %+v", old, now)
	}
	if want := []string{"remove " + old.ServerID(), "nonvoter " + now.ServerID()}; !slices.Equal(f.members.calls, want) {
		t.Errorf("raft was told %q, want %q", f.members.calls, want)
	}
	if err := f.enter(s, rec); err != nil {
		t.Errorf("it did not hear the answer, and asks again: %v", err)
	}
}
