//go:build linux

package daemon

import (
	"bytes"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/rafttest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

// raftFixture is a cluster of which only n1 still runs, without a quorum, so that nothing but
// the test's RPCs changes it. The drained and the quarantined node are voters.
type raftFixture struct {
	*authzCluster
	nodes            map[callerSet]authzNode
	beforeRevocation []byte // a snapshot in which the principal "revoked" is still valid
	term             uint64
}

func newRaftFixture(t *testing.T) *raftFixture {
	f := &raftFixture{authzCluster: newAuthzCluster(t), nodes: map[callerSet]authzNode{}}
	for c := range (allNodes &^ asAnonymous).each {
		f.nodes[c] = f.join(t, callerNames[c])
	}
	f.setup(t, "/v1/principals", `{"name":"revoked","roles":["admin:*"]}`)
	f.beforeRevocation = f.snapshot(t)
	f.setup(t, "/v1/principals/revoked/revoke?wait=committed", `{}`)
	f.nodes[asRemovedNode].shutdown()
	f.setup(t, "/v1/nodes/removed/remove?wait=committed&within=60s", `{"reason":"test"}`)

	// From here on there may be elections, which the SDK waits for.
	for c := range (asVoter | asDrained | asQuarantined).each {
		must(f.admin.Promote(t.Context(), callerNames[c], wire.Promote{Voter: true}))(t)
	}
	must(f.admin.Quarantine(t.Context(), "drained", wire.Quarantine{Reason: "test", Drain: lifecycle.Day}))(t)
	suspect := f.nodes[asQuarantined]
	pollUntil(t, "the node to quarantine leads", func() bool {
		if _, err := f.admin.TransferLeader(t.Context(), wire.TransferLeader{Target: "quarantined"}); err != nil {
			t.Logf("transfer leadership: %v", err)
		}
		return suspect.leading()
	})
	must(f.admin.Quarantine(t.Context(), "quarantined", wire.Quarantine{Reason: "test"}))(t)
	pollUntil(t, "the quarantined leader has been replaced", func() bool {
		leader := f.n1.node.Leadership().Leader
		return f.view().Node(suspect.id()).Status == lifecycle.Quarantined && leader != "" && leader != suspect.id()
	})
	var stopping sync.WaitGroup
	for _, n := range f.nodes {
		stopping.Go(n.shutdown)
	}
	stopping.Wait()
	return f
}

func (f *raftFixture) matrix() matrix {
	type rpc func(*testing.T, *rafttest.Client) error
	message := func(send func(*rafttest.Client) error) rpc {
		return func(_ *testing.T, c *rafttest.Client) error { return send(c) }
	}
	install := func(build func(*testing.T) []byte) rpc {
		return func(t *testing.T, c *rafttest.Client) error {
			data := build(t)
			index := max(f.view().Position().Index, must(snapshot.NewReader(bytes.NewReader(data)))(t).Header.Index)
			return c.InstallSnapshot(index+1, f.view().Nodes(), data) // it ends with the no-op of the sender's new term
		}
	}
	m := matrix{entryPoints: rafttest.RPCs(), rejections: expect{disconnected: asAnonymous | asRemovedNode}}
	leaders := expect{allowed: asVoter | asDrained}
	for _, row := range []struct {
		name    string
		callers callerSet
		want    expect
		send    rpc
	}{
		{"AppendEntries", allNodes, leaders, message((*rafttest.Client).AppendEntries)},
		{"RequestVote", allNodes, leaders, message((*rafttest.Client).RequestVote)},
		{"RequestPreVote", allNodes, leaders, message((*rafttest.Client).RequestPreVote)},
		{"TimeoutNow", allNodes, leaders, message((*rafttest.Client).TimeoutNow)},
		{"InstallSnapshot", allNodes, leaders, install(f.snapshot)},
		{"InstallSnapshot: truncated lifecycle log", asVoter, expect{"forked log": asVoter}, install(func(*testing.T) []byte { return f.beforeRevocation })},
		{"InstallSnapshot: revocation undone", asVoter, expect{"revocation undone": asVoter}, install(f.snapshotWithoutRevocation)},
	} {
		impersonate := func(t *testing.T, c callerSet) response {
			from := f.connect(t, c)
			from.Sender = f.view().Node(f.n1.id())
			return f.result(t, row.send(t, from))
		}
		send := func(t *testing.T, c callerSet) response { return f.result(t, row.send(t, f.connect(t, c))) }
		m.rows = append(m.rows, matrixRow{row.name + ": in another node's name", row.callers, nil, impersonate}, matrixRow{row.name, row.callers, row.want, send})
	}
	return m
}

// connect returns a client with the caller's identity. An unknown node claims to be the voter.
func (f *raftFixture) connect(t *testing.T, c callerSet) *rafttest.Client {
	n, mux := f.nodes[c], muxAs(t, f.nodes[c])
	if c == asAnonymous {
		n = f.nodes[asVoter]
	}
	dial := func(address string, id lifecycle.NodeID, _ time.Duration) (net.Conn, error) {
		return mux.Dial(t.Context(), address, tlsmux.Raft, id)
	}
	from := rafttest.NewClient(t, cluster.Streams{Listener: mux.Listener(tlsmux.Raft), Dial: dial}, f.view().Node(n.id()), f.view().Node(f.n1.id()))
	f.term += 1000 // later than any term that n1 has reached
	from.Term = f.term
	return from
}

func (f *raftFixture) result(t *testing.T, err error) response {
	if f.view().Principal("revoked").RevokedAt == 0 {
		t.Error("n1 has lost a revocation")
	}
	if err == nil {
		return response{outcome: allowed}
	}
	return errorMessages{
		denied:              {"not eligible to lead", "speaks as"},
		disconnected:        {"bad certificate"},
		"forked log":        {"does not extend"},
		"revocation undone": {"undoes the revocation"},
	}.classify(err.Error())
}

func (f *raftFixture) snapshot(t *testing.T) []byte {
	var b bytes.Buffer
	noError(t, f.n1.node.WriteSnapshot(t.Context(), &b))
	return b.Bytes()
}

// snapshotWithoutRevocation is n1's state at a later index, with the whole log but one outdated row.
func (f *raftFixture) snapshotWithoutRevocation(t *testing.T) []byte {
	load := func(data []byte) *ledgertest.Memory {
		rows := ledgertest.NewMemory()
		noError(t, must(snapshot.NewReader(bytes.NewReader(data)))(t).Rows(func(table state.Table, key string, row []byte) error {
			rows.Put(table, key, bytes.Clone(row))
			return nil
		}))
		return rows
	}
	rows := load(f.snapshot(t))
	oldSum, _ := state.Scan(rows)
	rows.Put(state.TablePrincipals, "revoked", load(f.beforeRevocation).Get(state.TablePrincipals, "revoked"))
	newSum, _ := state.Scan(rows)
	meta := bytes.Replace(rows.Get(state.TableMeta, "meta"), oldSum[:], newSum[:], 1)
	index := must(state.ParseMeta(meta))(t).Index
	rows.Put(state.TableMeta, "meta", bytes.Replace(meta, command.Marshal(index), command.Marshal(index+100), 1))
	var b bytes.Buffer
	if got := must(snapshot.Write(&b, rows))(t).Index; got != index+100 {
		t.Fatalf("the forged snapshot has index %d, want %d", got, index+100)
	}
	return b.Bytes()
}
