//go:build linux

package daemon

import (
	"bytes"
	"errors"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster"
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

// raftCall is one RPC to n1.
type raftCall struct {
	*cluster.Transport
	to     raft.ServerID
	header raft.RPCHeader
	term   uint64 // later than any that n1 knows
}

func (f *raftFixture) matrix() matrix {
	const leaders = asVoter | asDrained
	install := func(build func(*testing.T) []byte) func(*testing.T, raftCall) error {
		return func(t *testing.T, c raftCall) error { return f.installSnapshot(t, c, build(t)) }
	}
	m := matrix{rejections: expect{disconnected: asAnonymous | asRemovedNode}}
	for _, row := range []struct {
		name string
		want expect
		send func(*testing.T, raftCall) error
	}{
		{"AppendEntries", expect{allowed: leaders}, func(_ *testing.T, c raftCall) error {
			return c.AppendEntries(c.to, "", &raft.AppendEntriesRequest{RPCHeader: c.header, Term: c.term}, new(raft.AppendEntriesResponse))
		}},
		{"RequestVote", expect{allowed: leaders}, func(_ *testing.T, c raftCall) error {
			return c.RequestVote(c.to, "", &raft.RequestVoteRequest{RPCHeader: c.header, Term: c.term}, new(raft.RequestVoteResponse))
		}},
		{"RequestPreVote", expect{allowed: leaders}, func(_ *testing.T, c raftCall) error {
			return c.RequestPreVote(c.to, "", &raft.RequestPreVoteRequest{RPCHeader: c.header, Term: c.term}, new(raft.RequestPreVoteResponse))
		}},
		{"InstallSnapshot: truncated lifecycle log", expect{"forked log": leaders}, install(func(*testing.T) []byte { return f.beforeRevocation })},
		{"InstallSnapshot: revocation undone", expect{"revocation undone": leaders}, install(f.snapshotWithoutRevocation)},
		{"InstallSnapshot", expect{allowed: leaders}, install(f.snapshot)},
		{"TimeoutNow", expect{allowed: leaders}, func(_ *testing.T, c raftCall) error {
			return c.TimeoutNow(c.to, "", &raft.TimeoutNowRequest{RPCHeader: c.header}, new(raft.TimeoutNowResponse))
		}},
	} {
		m.rows = append(m.rows,
			matrixRow{row.name + ": in another node's name", allNodes, nil, func(t *testing.T, c callerSet) response {
				call := f.connect(t, c)
				call.header.ID = []byte(call.to)
				return f.result(t, row.send(t, call))
			}},
			matrixRow{row.name, allNodes, row.want, func(t *testing.T, c callerSet) response { return f.result(t, row.send(t, f.connect(t, c))) }})
	}
	// An RPC is a method of the transport that takes a message.
	for method := range reflect.TypeFor[*cluster.Transport]().Methods() {
		if slices.ContainsFunc(slices.Collect(method.Type.Ins()), func(in reflect.Type) bool { return in.Implements(reflect.TypeFor[raft.WithRPCHeader]()) }) {
			m.entryPoints = append(m.entryPoints, method.Name)
		}
	}
	return m
}

func (f *raftFixture) serverID(n authzNode) raft.ServerID {
	return raft.ServerID(f.view().Node(n.id()).ServerID())
}

// connect returns a transport with the caller's identity. An unknown node claims to be the voter.
func (f *raftFixture) connect(t *testing.T, c callerSet) raftCall {
	n, mux := f.nodes[c], muxAs(t, f.nodes[c])
	if c == asAnonymous {
		n = f.nodes[asVoter]
	}
	transport := cluster.StartTransport(cluster.TransportConfig{Local: f.serverID(n), Listener: mux.Listener(tlsmux.Raft), Timeout: authzTimeout,
		Resolve: func(raft.ServerID) (string, bool) { return f.n1.config.Advertise.Node, true },
		Dial: func(address string, id lifecycle.NodeID, _ time.Duration) (net.Conn, error) {
			conn, err := mux.Dial(t.Context(), address, tlsmux.Raft, id)
			return writeTolerantConn{conn}, err
		}})
	t.Cleanup(func() { noError(t, transport.Close()) })
	f.term += 1000
	return raftCall{transport, f.serverID(f.n1),
		raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(f.serverID(n)), Addr: []byte(n.config.Advertise.Node)}, f.term}
}

// writeTolerantConn lets the caller read why n1 closed the connection in the middle of a request.
type writeTolerantConn struct{ net.Conn }

func (c writeTolerantConn) Write(p []byte) (int, error) {
	_, _ = c.Conn.Write(p) // the next read fails too
	return len(p), nil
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

func (f *raftFixture) installSnapshot(t *testing.T, c raftCall, data []byte) error {
	var members raft.Configuration
	for id, votes := range must(f.n1.node.Servers())(t) {
		server := raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id), Suffrage: raft.Nonvoter}
		if votes {
			server.Suffrage = raft.Voter
		}
		members.Servers = append(members.Servers, server)
	}
	index := f.view().Position().Index
	var resp raft.InstallSnapshotResponse
	err := c.InstallSnapshot(c.to, "", &raft.InstallSnapshotRequest{RPCHeader: c.header, SnapshotVersion: raft.SnapshotVersionMax, Term: c.term,
		LastLogIndex: index, LastLogTerm: c.term, Configuration: raft.EncodeConfiguration(members), ConfigurationIndex: index, Size: int64(len(data))},
		&resp, bytes.NewReader(data))
	if err == nil && !resp.Success {
		return errors.New("the snapshot was ignored")
	}
	return err
}

func (f *raftFixture) snapshot(t *testing.T) []byte {
	var b bytes.Buffer
	noError(t, f.n1.node.WriteSnapshot(t.Context(), &b))
	return b.Bytes()
}

// snapshotWithoutRevocation is n1's state, with its whole log, in which one row is outdated.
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
	rows.Put(state.TableMeta, "meta", bytes.Replace(rows.Get(state.TableMeta, "meta"), oldSum[:], newSum[:], 1))
	var b bytes.Buffer
	must(snapshot.Write(&b, rows))(t)
	return b.Bytes()
}
