package archiver

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	certsPerEntry = 100
	certCount     = 3 * certsPerEntry // two entries of ArchiveHistory
)

// testCluster is three voters that share one state, in which all certificates expired ten days ago.
type testCluster struct {
	*testing.T
	log   *ledgertest.Ledger
	nodes []*testNode

	// step is called before each proposal and each step of writing a file. An error makes it fail.
	step func(node *testNode, name string) error
}

type testNode struct {
	ledger.Ledger
	*Service
	cluster *testCluster
	id      lifecycle.NodeID
	name    string // of its key, which does not match the id of the first node
	path    string

	down, full bool
	backupErr  error
}

func (n *testNode) NodeID() lifecycle.NodeID { return n.id }
func (n *testNode) View() *state.View        { return n.Ledger.View().WithArchive(n.Dir) }

func (n *testNode) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	if err := n.cluster.step(n, cmd.Body.Kind().String()); err != nil {
		return state.Outcome{}, err
	}
	return n.Ledger.Propose(ctx, cmd)
}

// start discards everything that the node had in memory.
func (n *testNode) start() {
	dir := archive.NewDir(n.path)
	dir.Crash = func(step string) error { return n.cluster.step(n, step) }
	n.Service = New(Config{Ledger: n, Key: ledgertest.NodeKey(n.name), Dir: dir, Peers: n.cluster, Clock: n.cluster.log.Clock().Now, Log: slog.New(slog.DiscardHandler),
		Full: func() bool { return n.full }, BackUp: func(context.Context, *lifecycle.Archive) error { return n.backupErr }})
}

func newCluster(t *testing.T) *testCluster {
	t.Helper()
	c := &testCluster{T: t, log: ledgertest.New(t, ledgertest.WithNode(fsmtest.NodeID)), step: func(*testNode, string) error { return nil }}
	entries := append([][]byte{fsmtest.Genesis()}, fsmtest.PKI()...)
	for first := 0; first < certCount; first += certsPerEntry {
		intents, record := fsmtest.Issue(first, certsPerEntry)
		entries = append(entries, intents, record)
	}
	for _, entry := range append(entries, fsmtest.RaiseFormat(4000)) {
		cmd, err := command.Decode(entry)
		if err != nil {
			t.Fatal(err)
		}
		if o, err := c.log.Propose(t.Context(), cmd); err != nil || !o.OK() {
			t.Fatalf("%s: %+v, %v", cmd.Body.Kind(), o, err)
		}
	}
	c.log.Pass(t, time.Duration(fsmtest.Start.Add(100*lifecycle.Day)-c.log.Clock().At())*time.Millisecond)
	for i, name := range []string{"alpha", "beta", "gamma"} {
		id := fsmtest.NodeID
		if i > 0 {
			id = ledgertest.KeyedNodeID(name)
			c.log.Must(t, &command.AddJoinToken{ID: "join-" + name, MACKey: make([]byte, 32), ExpiresAt: c.log.Clock().At().Add(lifecycle.Hour)})
			c.log.Must(t, &command.JoinNode{TokenID: "join-" + name, Node: ledgertest.Record(id, name)})
			c.log.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
		}
		n := &testNode{Ledger: c.log, cluster: c, id: id, name: name, path: filepath.Join(t.TempDir(), "archive"), backupErr: errors.New("no backup directory")}
		n.start()
		c.nodes = append(c.nodes, n)
	}
	return c
}

func (c *testCluster) peer(id lifecycle.NodeID) (*Service, error) {
	for _, n := range c.nodes {
		if n.id == id && !n.down {
			return n.Service, nil
		}
	}
	return nil, errors.New("connection refused")
}

func (c *testCluster) Write(ctx context.Context, id lifecycle.NodeID, req WriteRequest) (WriteResponse, error) {
	s, err := c.peer(id)
	if err != nil {
		return WriteResponse{}, err
	}
	return s.ServeWrite(ctx, req)
}

func (c *testCluster) BackUp(ctx context.Context, id lifecycle.NodeID, file FileRef) error {
	s, err := c.peer(id)
	if err != nil {
		return err
	}
	return s.ServeBackUp(ctx, file)
}

func (c *testCluster) Read(_ context.Context, id lifecycle.NodeID, req ReadRequest) (ReadResponse, error) {
	s, err := c.peer(id)
	if err != nil {
		return ReadResponse{}, err
	}
	return s.ServeRead(req)
}

func (c *testCluster) archive() {
	c.Helper()
	if err := c.nodes[0].Archive(c.Context()); err != nil {
		c.Fatal(err)
	}
}

// maintain runs Maintain on every node, late enough for failed attempts to be retried.
func (c *testCluster) maintain() {
	c.log.Clock().Advance(retryInterval)
	for _, n := range c.nodes {
		n.Maintain(c.Context())
	}
}

func (c *testCluster) file() *lifecycle.Archive {
	c.Helper()
	a, err := c.log.View().NewestArchive(lifecycle.CertificateArchive)
	if a == nil {
		c.Fatalf("there is no archive file: %v", err)
	}
	return a
}

// readable returns how many certificates a node finds, in the state or the archive.
func (n *testNode) readable() (count int) {
	for _, err := range n.View().AllCertificates(state.CertQuery{Archived: true, Profile: "server"}) {
		if err == nil {
			count++
		}
	}
	return count
}

func (n *testNode) has(a *lifecycle.Archive) bool {
	_, err := os.Stat(n.Dir.Path(a))
	return err == nil
}
