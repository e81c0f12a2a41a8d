package authority_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestRescue: a majority of the voters makes an admin, and one of them does not.
func TestRescue(t *testing.T) {
	f := build(t)
	third := ledgertest.Join(t, f.ledger, "node3")
	for _, id := range []lifecycle.NodeID{f.node2, third} {
		f.ledger.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	}
	idle := ledgertest.Join(t, f.ledger, "node4")
	cluster, cert := f.ledger.View().Cluster().ID, strings.Repeat("ab", 32)
	ask := authority.RescueAsk{Code: authority.RescueCode(cluster, "eve", cert), Name: "eve", Cert: cert}
	say := func(id lifecycle.NodeID, a authority.RescueAsk) (authority.RescueState, error) {
		return f.service.Peer(id, "").Rescue(ctx, a)
	}
	_, err := say(f.node2, authority.RescueAsk{Code: ask.Code})
	code(t, err, "not_found")
	other := ask
	other.Cert = strings.Repeat("cd", 32)
	_, err = say(f.node2, other)
	code(t, err, "invalid")
	for range 3 {
		if s, err := say(f.node2, ask); err != nil || s.Done || s.Needs != 2 || len(s.By) != 1 {
			t.Fatalf("one node alone: %+v, %v", s, err)
		}
	}
	_, err = say(idle, authority.RescueAsk{Code: ask.Code})
	code(t, err, "not_a_voter")
	f.ledger.Clock().Advance(16 * time.Minute)
	_, err = say(third, authority.RescueAsk{Code: ask.Code})
	code(t, err, "not_found") // too late
	if _, err := say(f.node2, ask); err != nil {
		t.Fatal(err)
	}
	if f.ledger.View().Principal("eve") != nil {
		t.Fatal("she is an admin already")
	}
	if s, err := say(third, authority.RescueAsk{Code: ask.Code}); err != nil || !s.Done {
		t.Fatalf("two of three: %+v, %v", s, err)
	}
	p := f.ledger.View().Principal("eve")
	if p == nil || len(p.Certs) != 1 || p.Certs[0] != cert || len(p.Grants) != 1 || p.Grants[0].Role != lifecycle.Admin {
		t.Errorf("made %+v", p)
	}
	if s, err := say(f.node2, ask); err != nil || !s.Done {
		t.Errorf("who asked hears %+v, %v", s, err)
	}
}

// TestRescuePassesNoRuleBy: who is root on every machine still needs the approvers.
func TestRescuePassesNoRuleBy(t *testing.T) {
	f := build(t)
	f.governed()
	cert := strings.Repeat("ab", 32)
	ask := authority.RescueAsk{Code: authority.RescueCode(f.ledger.View().Cluster().ID, "eve", cert), Name: "eve", Cert: cert}
	s, err := f.service.Peer(f.ledger.NodeID(), "").Rescue(ctx, ask)
	code(t, err, "approval_required")
	if s.Done || f.ledger.View().Principal("eve") != nil {
		t.Errorf("she is an admin: %+v", s)
	}
}

func TestRescueDropsConfirmationOfQuarantinedVoter(t *testing.T) {
	f := build(t)
	third := ledgertest.Join(t, f.ledger, "node3")
	for _, id := range []lifecycle.NodeID{f.node2, third} {
		f.ledger.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	}
	cert := strings.Repeat("ab", 32)
	ask := authority.RescueAsk{Code: authority.RescueCode(f.ledger.View().Cluster().ID, "eve", cert), Name: "eve", Cert: cert}
	if _, err := f.service.Peer(f.node2, "").Rescue(ctx, ask); err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.SetNodeStatus{ID: f.node2, Status: lifecycle.Quarantined})
	if s, err := f.service.Peer(third, "").Rescue(ctx, ask); err != nil || s.Done || len(s.By) != 1 {
		t.Errorf("got %+v, %v; want one confirmation and no admin", s, err)
	}
}

func TestRescueCountsAgainWhenNodeChanges(t *testing.T) {
	for _, quarantine := range []bool{false, true} {
		f := build(t)
		third := ledgertest.Join(t, f.ledger, "node3")
		for _, id := range []lifecycle.NodeID{f.node2, third} {
			f.ledger.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
		}
		cert := strings.Repeat("ab", 32)
		ask := authority.RescueAsk{Code: authority.RescueCode(f.ledger.View().Cluster().ID, "eve", cert), Name: "eve", Cert: cert}
		if _, err := f.service.Peer(f.node2, "").Rescue(ctx, ask); err != nil {
			t.Fatal(err)
		}
		f.race.before = func() {
			f.race.before = nil
			if quarantine {
				f.ledger.Must(t, &command.SetNodeStatus{ID: f.node2, Status: lifecycle.Quarantined, Reason: "test"})
			} else {
				f.ledger.Must(t, &command.SetNodeRoles{ID: f.node2, Voter: true})
			}
		}
		got, err := f.service.Peer(third, "").Rescue(ctx, authority.RescueAsk{Code: ask.Code})
		if created := f.ledger.View().Principal("eve") != nil; err != nil || got.Done != created || created == quarantine {
			t.Errorf("quarantine %v: got %+v, %v; admin created: %v", quarantine, got, err, created)
		}
	}
}
