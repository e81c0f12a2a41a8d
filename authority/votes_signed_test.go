package authority_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// signingVoters is a membership in which the named voters sign the move of a vote.
type signingVoters struct {
	members
	agree []string
}

func (m *signingVoters) SignVoteMove(_ context.Context, v *state.View, silent, spare lifecycle.NodeID) (signatures [][]byte, err error) {
	if len(m.agree) == 0 {
		return nil, errors.New("too few voters agree")
	}
	for _, name := range m.agree {
		signature, err := sshsign.SignWith(ledgertest.NodeKey(name), command.NodeNamespace, command.VoteMoveStatement(v.Cluster(), v.Node(silent), v.Node(spare)))
		if err != nil {
			return nil, err
		}
		signatures = append(signatures, signature)
	}
	return signatures, nil
}

// newSignedVoters returns the voters node1 to node3 and a spare, under signed_changes=required.
func newSignedVoters(t *testing.T) (*ledgertest.Ledger, []*lifecycle.Node, *signingVoters, *authority.Service) {
	l, ids := ledgertest.NewKeyed(t, "node1", "node2", "node3", "spare")
	l.Must(t, &command.SetNodeRoles{ID: ids[3], Vote: lifecycle.VoteSpare})
	l.RequireSignatures(t)
	m := &signingVoters{members: members{servers: map[string]bool{}, heard: map[lifecycle.NodeID]ledger.Heard{}}}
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
	authority.NewLeaderTasks(s).RunDue(ctx, l.View())
	if len(m.calls) > 0 {
		t.Fatalf("without signatures, Raft got %q", m.calls)
	}
	m.agree = []string{"node1", "node2"}
	authority.NewLeaderTasks(s).RunDue(ctx, l.View())
	if want := []string{"voter " + spare.ServerID(), "demote " + silent.ServerID()}; !slices.Equal(m.calls, want) {
		t.Errorf("Raft got %q, want %q", m.calls, want)
	}
	if v := l.View(); v.Node(silent.ID).Voter || !v.Node(spare.ID).Voter {
		t.Errorf("the voters are %+v", v.Voters())
	}
}

func TestRaftConfigurationFollowsNodeTable(t *testing.T) {
	l, nodes, m, s := newSignedVoters(t)
	demoted, promoted := nodes[1].ServerID(), nodes[3].ServerID()
	m.servers[demoted], m.servers[promoted] = false, true
	tasks, before := authority.NewLeaderTasks(s), l.View()
	tasks.RunDue(ctx, before)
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
