//go:build linux

package daemon

import (
	"bytes"
	"encoding/hex"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/rafttest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

const nodeProcessConfig = "TEST_NODE_PROCESS_CONFIG"

// TestNodeProcess is the body of a nodeProcess. It does nothing in an ordinary test run.
func TestNodeProcess(t *testing.T) {
	if path := os.Getenv(nodeProcessConfig); path != "" {
		noError(t, Run(t.Context(), must(LoadConfig(path, nil))(t), "test", func(*Daemon) {}))
	}
}

// nodeProcess is a node in a child process, because the node under test may call os.Exit.
type nodeProcess struct {
	config Config
	exited chan struct{}
	kill   func()
}

func (p *nodeProcess) start(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestNodeProcess$")
	cmd.Env = append(os.Environ(), nodeProcessConfig+"="+filepath.Join(filepath.Dir(p.config.DataDir), "chancery.toml"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	noError(t, cmd.Start())
	exited := make(chan struct{})
	p.exited = exited
	go func() {
		_ = cmd.Wait() // the test looks at what the node did, not at its exit code
		close(exited)
	}()
	p.kill = func() {
		_ = cmd.Process.Kill() // it may have exited
		<-exited
	}
	t.Cleanup(p.kill)
}

func (p *nodeProcess) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// storedSnapshot returns the snapshot at index from a node's disk, or nil.
func storedSnapshot(n authzNode, index uint64) []byte {
	paths, _ := filepath.Glob(filepath.Join(n.files.dir.Snapshots(), "*", "*[0-9]", "state.bin"))
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		if r, err := snapshot.NewReader(bytes.NewReader(data)); err == nil && r.Header.Index == index {
			return data
		}
	}
	return nil
}

// TestFaultyLeaderCannotBecomeTheOnlyVoter has the leader send one valid, signed snapshot several
// times, which must not stop a follower. An operator then rebuilds each follower anyway, as a faulty
// leader can lead them to do. Neither may sign away its vote.
func TestFaultyLeaderCannotBecomeTheOnlyVoter(t *testing.T) {
	f, ctx := newAuthzCluster(t), t.Context()
	f.changeSettings(t, func(s *lifecycle.Settings) { s.Timing = lifecycle.TimingWAN })
	settings := must(f.admin.Cluster(ctx))(t)
	settings.Settings.SignedChanges = lifecycle.SignaturesRequired
	must(f.admin.SetCluster(ctx, wire.SetCluster{Settings: settings.Settings}, client.IfMatch(settings.Revision)))(t)
	followers := map[string]*nodeProcess{}
	for _, name := range []string{"n2", "n3"} {
		followers[name] = &nodeProcess{config: configure(t, name)}
		enter(ctx, t, f.admin, followers[name].config)
		followers[name].start(t)
	}
	row := func(name string) *lifecycle.Node {
		for _, n := range f.view().Nodes() {
			if n.Name == name {
				return n
			}
		}
		return nil
	}
	hasRaftVote := func(name string) bool { return must(f.n1.node.Servers())(t)[row(name).ServerID()] }
	for name := range followers {
		pollUntil(t, name+" votes", func() bool {
			_, err := f.admin.Promote(ctx, name, wire.Promote{Voter: true, Signer: true})
			return err == nil || row(name).Voter
		})
	}

	// From here on n1 is faulty. It uses only its own key, and Raft messages that a leader may send.
	for name := range followers {
		noError(t, f.n1.node.DemoteVoter(ctx, row(name).ServerID())) // Raft's configuration only
	}
	var index uint64
	var signed []byte
	pollUntil(t, "the voters have signed a snapshot", func() bool {
		index = must(f.n1.node.Propose(ctx, &command.Command{Body: &command.MarkCheckpoint{Snapshot: true},
			Header: command.Header{At: f.n1.service.Now(), Actor: "system", Node: f.n1.id()}}))(t).Index
		for wait := time.Now().Add(5 * time.Second); signed == nil && time.Now().Before(wait); time.Sleep(50 * time.Millisecond) {
			signed = storedSnapshot(f.n1, index)
		}
		return signed != nil
	})
	for name, p := range followers {
		mux := muxAs(t, f.n1)
		dial := func(address string, id lifecycle.NodeID, _ time.Duration) (net.Conn, error) {
			return mux.Dial(ctx, address, tlsmux.Raft, id)
		}
		leader := rafttest.NewClient(t, cluster.Streams{Listener: mux.Listener(tlsmux.Raft), Dial: dial}, row("n1"), row(name))
		leader.Term = f.n1.node.Leadership().Term
		sent := 0
		for sent < 40 && leader.InstallSnapshot(index, f.view().Nodes(), signed) == nil {
			sent++
		}
		pollUntil(t, name+" has its Raft vote again", func() bool { return p.hasExited() || hasRaftVote(name) })
		if p.hasExited() {
			t.Fatalf("%s exited when it was sent the same snapshot %d times", name, sent+1)
		}
	}
	for name, p := range followers {
		before := row(name).Incarnation
		p.kill()
		must(Rebuild(p.config))(t)
		p.start(t)
		pollUntil(t, name+" has a new incarnation", func() bool { return row(name).Incarnation != before })
		if voters := len(f.view().Voters()); voters != 3 {
			t.Fatalf("the node table has %d voters after %s was rebuilt, want 3", voters, name)
		}
		pollUntil(t, name+" has caught up and votes", func() bool { return hasRaftVote(name) })
	}

	intruder := selfSignedTLS(t)
	rescue := command.Rescue{Name: "intruder", Cert: hex.EncodeToString(sha256Of(intruder.Leaf.RawSubjectPublicKeyInfo)), At: f.n1.service.Now()}
	signature := must(sshsign.SignWith(f.n1.files.key.Signer(), command.NodeNamespace, rescue.Statement(f.view().Cluster())))(t)
	o := must(f.n1.node.Propose(ctx, &command.Command{Body: rescue.Command(),
		Header: command.Header{At: rescue.At, Actor: "node:n1", Node: f.n1.id(), Signatures: [][]byte{signature}}}))(t)
	if o.Code != state.SignatureRequired {
		t.Errorf("a rescue that one of three voters signed got %q: %s", o.Code, o.Detail)
	}
	pollUntil(t, "n2 has applied the rescue and serves its API", func() bool {
		conn, err := net.Dial("tcp", row("n2").Addrs.API)
		return err == nil && conn.Close() == nil && f.n1.node.Heard(row("n2").ID).Behind == 0
	})
	if seen, _ := f.roundTrip(t, credential{cert: intruder}, "GET", "https://"+row("n2").Addrs.API+wire.PathWhoAmI, ""); seen.outcome == allowed {
		t.Errorf("one of three voters created an admin under signed_changes=required; n2 responds: %s", seen.body)
	}
}
