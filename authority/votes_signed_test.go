package authority_test

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newSignedVoters returns the voters node1 to node3 and a spare, under signed_changes=required.
func newSignedVoters(t *testing.T) (*ledgertest.Ledger, []*lifecycle.Node, *members, *authority.Service) {
	l, ids := ledgertest.NewKeyed(t, "node1", "node2", "node3", "spare")
	l.Must(t, &command.SetNodeRoles{ID: ids[3], Vote: lifecycle.VoteSpare})
	l.RequireSignatures(t)
	m := &members{servers: map[string]bool{}, heard: map[lifecycle.NodeID]ledger.Heard{}}
	var nodes []*lifecycle.Node
	for _, id := range ids {
		n := l.View().Node(id)
		m.servers[n.ServerID()], m.heard[id] = n.Voter, ledger.Heard{Verified: true, Steady: time.Hour}
		nodes = append(nodes, n)
	}
	return l, nodes, m, authority.New(authority.Config{Ledger: l, Members: m, Audit: &recorder{ledger: l}, Clock: l.Clock().Now, Logger: slog.New(slog.DiscardHandler)})
}

func TestSpareTakesVoteWithVotersSignatures(t *testing.T) {
	l, nodes, m, s := newSignedVoters(t)
	silent, spare := nodes[2], nodes[3]
	m.heard[silent.ID] = ledger.Heard{Silent: time.Hour}
	m.agree = []string{"node1", "spare"}
	authority.NewLeaderTasks(s).RunDue(ctx, l.View())
	if v := l.View(); len(m.calls) > 0 || !v.Node(silent.ID).Voter || v.Node(spare.ID).Voter {
		t.Fatalf("without a majority, Raft got %q, and the voters are %+v", m.calls, v.Voters())
	}

	m.agree = []string{"node1", "node2"}
	authority.NewLeaderTasks(s).RunDue(ctx, l.View())
	if want := []string{"voter " + spare.ServerID(), "demote " + silent.ServerID()}; !slices.Equal(m.calls, want) {
		t.Errorf("Raft got %q, want %q", m.calls, want)
	}
	if v := l.View(); v.Node(silent.ID).Voter || !v.Node(spare.ID).Voter || v.Cluster().Rejected != nil {
		t.Errorf("got the voters %+v and the rejected entries %+v", v.Voters(), v.Cluster().Rejected)
	}
}

func TestReplacementKeepsThreeVotersUnderSignedChanges(t *testing.T) {
	l, nodes, m, s := newSignedVoters(t)
	old, heir, seed := nodes[2], newcomer("node3"), [32]byte{1}
	token := &command.AddJoinToken{ID: "replacement", PublicKey: compose.JoinPublicKey(seed), ExpiresAt: s.Now().Add(lifecycle.Hour),
		Place: lifecycle.Place{Replaces: old.ID, Vote: lifecycle.VoteSoon}}
	l.Signed(t, token)
	if _, err := s.Join(ctx, token.ID, heir, authority.JoinProof(seed, l.View().Cluster().ID, heir), ""); err != nil {
		t.Fatal(err)
	}
	v := l.View()
	server := v.Node(heir.ID).ServerID()
	if len(v.Voters()) != 3 || v.Node(old.ID).Status != lifecycle.Removed || v.Cluster().Rejected != nil {
		t.Errorf("got the voters %+v and the rejected entries %+v", v.Voters(), v.Cluster().Rejected)
	}
	delete(m.servers, old.ServerID())
	m.servers[server], m.heard[heir.ID] = false, ledger.Heard{Verified: true}
	authority.NewLeaderTasks(s).RunDue(ctx, v)
	if want := []string{"remove " + old.ServerID(), "nonvoter " + server, "voter " + server}; !slices.Equal(m.calls, want) {
		t.Errorf("Raft got %q, want %q", m.calls, want)
	}
}

func TestRaftConfigurationFollowsNodeTable(t *testing.T) {
	l, nodes, m, s := newSignedVoters(t)
	demoted, promoted := nodes[1].ServerID(), nodes[3].ServerID()
	m.servers[demoted], m.servers[promoted] = false, true
	tasks, before := authority.NewLeaderTasks(s), l.View()
	tasks.RunDue(ctx, before)
	m.servers[demoted] = true // a listed vote is restored at once
	l.Clock().Advance(time.Minute)
	tasks.RunDue(ctx, before)
	slices.Sort(m.calls)
	if want := []string{"demote " + promoted, "voter " + demoted}; !slices.Equal(m.calls, want) {
		t.Errorf("Raft got %q, want %q", m.calls, want)
	}
	if got := l.View().Position().Index; got != before.Position().Index {
		t.Errorf("the leader proposed entries up to %d", got)
	}
}

func TestRescueCountsOnlySignedConfirmations(t *testing.T) {
	l, nodes, _, s := newSignedVoters(t)
	cert := ledgertest.KeyHash(ledgertest.PrincipalKey("saved"))
	rescueCode := authority.RescueCode(l.View().Cluster().ID, "saved", cert)
	for i, ask := range []authority.RescueAsk{{Code: rescueCode, Name: "saved", Cert: cert}, {Code: rescueCode}} {
		peer, key := s.Peer(nodes[i].ID, ""), ledgertest.NodeKey(nodes[i].Name)
		got, err := peer.Rescue(ctx, ask)
		if err != nil || got.Unsigned == nil || len(got.By) != i {
			t.Fatalf("unsigned confirmation: got %+v, %v", got, err)
		}
		otherKey, future := *got.Unsigned, *got.Unsigned
		otherKey.Cert, future.At = string(nodes[0].ID), s.Now().Add(lifecycle.Day)
		for _, altered := range []command.Rescue{otherKey, future} {
			_, err := authority.SignRescue(key, l.View(), rescueCode, altered, s.Now())
			code(t, err, "invalid")
		}
		if ask.Signature, err = authority.SignRescue(key, l.View(), rescueCode, *got.Unsigned, s.Now()); err != nil {
			t.Fatal(err)
		}
		l.Clock().Advance(time.Minute)
		if got, err = peer.Rescue(ctx, ask); err != nil || got.Done != (i == 1) || got.Unsigned != nil {
			t.Fatalf("signed confirmation %d: got %+v, %v", i+1, got, err)
		}
	}
	if p := l.View().PrincipalByCert(cert); p == nil || p.Name != "saved" {
		t.Errorf("the key belongs to %+v", p)
	}
}

func TestRemovalWithoutASigningKeyChangesNothing(t *testing.T) {
	l, nodes, _, s := newSignedVoters(t)
	l.Signed(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "keyless", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	spare := nodes[3]
	_, err := s.RemoveNode(ctx, as("keyless"), authority.RemoveSpec{Node: spare.Name})
	code(t, err, "signature_required")
	if status := l.View().Node(spare.ID).Status; status != lifecycle.Member {
		t.Errorf("the node is %s", status)
	}
}
