//go:build linux

package daemon

import (
	"net"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/rafttest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

// repeatSnapshots sends n2 two signed snapshots again and again, the newer one first. Package cluster
// has the tests that repeat and reorder entries.
func (f *faultyCluster) repeatSnapshots(t *testing.T) {
	type signed struct {
		index, term uint64
		data        []byte
	}
	var snapshots [2]signed
	for i := range snapshots {
		s := &snapshots[len(snapshots)-1-i]
		pollUntil(t, "the voters have signed a snapshot", func() bool {
			s.term = f.n1.node.Leadership().Term
			s.index = f.propose(t, "system", &command.MarkCheckpoint{Snapshot: true}).Index
			for retry := time.Now().Add(5 * time.Second); s.data == nil && time.Now().Before(retry); time.Sleep(10 * time.Millisecond) {
				s.data = storedSnapshot(f.n1, s.index)
			}
			if s.term != f.n1.node.Leadership().Term {
				s.data = nil
			}
			return s.data != nil
		})
	}
	mux := muxAs(t, f.n1)
	dial := func(address string, id lifecycle.NodeID, _ time.Duration) (net.Conn, error) {
		return mux.Dial(t.Context(), address, tlsmux.Raft, id)
	}
	leader := rafttest.NewClient(t, cluster.Streams{Listener: mux.Listener(tlsmux.Raft), Dial: dial}, f.view().Node(f.n1.id()), f.view().Node(f.n2.id()))
	for range 5 {
		for _, s := range snapshots {
			leader.Term = s.term
			if err := leader.InstallSnapshot(s.index, []*lifecycle.Node{f.view().Node(f.n1.id())}, s.data); err != nil {
				t.Logf("send the snapshot at entry %d: %v", s.index, err) // there was an election
			}
		}
	}
	if servers := must(f.n2.node.Servers())(t); len(servers) != 3 {
		t.Errorf("n2 took its membership from an old snapshot: %v", servers)
	}
}

// changeMembership has n1 take the others' votes in Raft, and try the same in the node table. It uses
// every signature that an honest node or admin could be led to give.
func (f *faultyCluster) changeMembership(t *testing.T) {
	ctx, n3 := t.Context(), f.n3.id()
	join := must(f.admin.CreateJoinToken(ctx, wire.CreateJoinToken{Spare: true}))(t)
	must(Join(ctx, authzConfig(t, "spare"), JoinRequest{TokenFile: writeTemp(t, join.Token), Version: "test"}))(t)
	must(f.admin.CreateJoinToken(ctx, wire.CreateJoinToken{Replace: "n3"}))(t)
	noError(t, f.propose(t, "system", &command.SetNodeStatus{ID: n3, Status: lifecycle.Quarantined}).Err())
	pollUntil(t, "n3 is fenced", func() bool { return f.view().Fence(f.view().Node(n3).QuarantineIndex).FencedAt != 0 })

	sign := func(statement []byte, nodes ...authzNode) (signatures [][]byte) {
		for _, n := range nodes {
			signatures = append(signatures, must(sshsign.SignWith(n.files.key.Signer(), command.NodeNamespace, statement))(t))
		}
		return signatures
	}
	try := func(what string, want state.Code, body command.Body, signatures [][]byte) {
		pollUntil(t, "n1 has demoted the others in Raft", func() bool {
			f.propose(t, "system", &command.MarkCheckpoint{}) // n1 leads afterwards
			return f.n1.node.DemoteVoter(ctx, f.view().Node(n3).ServerID()) == nil && f.n1.node.DemoteVoter(ctx, f.view().Node(f.n2.id()).ServerID()) == nil
		})
		o := f.proposeSigned(t, "system", body, signatures)
		pollUntil(t, "n2 has applied "+what, func() bool { return f.n2.node.View().Position().Index >= o.Index })
		if v := f.n2.node.View(); o.Code != want || len(v.Voters()) != 3 || !v.Node(n3).Voter {
			t.Fatalf("%s got %q, want %q; n2 has %d voters, and n3 is one: %v", what, o.Code, want, len(v.Voters()), v.Node(n3).Voter)
		}
	}
	try("a removal without the join", state.SignatureRequired, &command.SetNodeStatus{ID: n3, Status: lifecycle.Removed}, nil)

	v := f.view()
	old, spare := v.Node(n3), v.NodeByName("spare")
	if _, err := f.n1.node.SignVoteMove(ctx, v, n3, spare.ID); err == nil {
		t.Fatal("the voters signed away the vote of n3, which responds")
	}
	try("a move to the spare", state.SignatureRequired, &command.SetNodeRoles{ID: spare.ID, Voter: true, Replaces: n3},
		sign(command.VoteMoveStatement(v.Cluster(), old, spare), f.n1))

	update := &command.UpdateNode{ID: n3, Addrs: old.Addrs, MaxFormat: old.MaxFormat, Incarnation: "0123456789abcdef"}
	base, _, _ := v.StatementBase(update)
	try("a rebuild", state.OK, update, sign(command.NodeStatement(v.Cluster().ID, base, update), f.n3))
}
