package state_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// voterCluster has the voters node1 to node3 and the non-voters "soon", "spare" and "idle", under
// signed_changes=required.
type voterCluster struct {
	*ledgertest.Ledger
	t *testing.T
}

func newVoterCluster(t *testing.T) voterCluster {
	l, _ := ledgertest.NewKeyed(t, "node1", "node2", "node3", "soon", "spare", "idle")
	for name, vote := range map[string]lifecycle.Vote{"soon": lifecycle.VoteSoon, "spare": lifecycle.VoteSpare, "idle": ""} {
		l.Must(t, &command.SetNodeRoles{ID: ledgertest.KeyedNodeID(name), Vote: vote})
	}
	l.RequireSignatures(t)
	return voterCluster{l, t}
}

func (c voterCluster) node(name string) *lifecycle.Node { return c.View().NodeByName(name) }

func (c voterCluster) sign(statement []byte, nodes ...string) (signatures [][]byte) {
	c.t.Helper()
	for _, name := range nodes {
		signature, err := sshsign.SignWith(ledgertest.NodeKey(name), command.NodeNamespace, statement)
		if err != nil {
			c.t.Fatal(err)
		}
		signatures = append(signatures, signature)
	}
	return signatures
}

func (c voterCluster) expect(what string, want state.Code, head command.Header, body command.Body) {
	c.t.Helper()
	if o, err := c.Propose(c.t.Context(), &command.Command{Header: head, Body: body}); err != nil || o.Code != want {
		c.t.Fatalf("%s: got %q (%s), %v; want %q", what, o.Code, o.Detail, err, want)
	}
}

func (c voterCluster) header(signatures [][]byte) command.Header {
	return command.Header{At: c.Clock().At(), Actor: "system", Node: c.NodeID(), Signatures: signatures}
}

func TestAdvanceClockRequiresSignedReadings(t *testing.T) {
	c := newVoterCluster(t)
	start, cluster := c.View().Clock(), c.View().Cluster()
	later := start.Add(100 * lifecycle.Day)
	reading := func(name string, at lifecycle.Instant) command.ClockReading {
		return command.ClockReading{Node: c.node(name).ID, At: at}
	}
	advance := &command.AdvanceClock{Readings: []command.ClockReading{reading("node1", later), reading("node2", later)}}
	own, nextEpoch := c.sign(advance.Readings[0].Statement(cluster), "node1")[0], *cluster
	nextEpoch.Epoch++
	for name, second := range map[string][][]byte{
		"one signature":   nil,
		"signed by other": c.sign(advance.Readings[1].Statement(cluster), "node1"),
		"other time":      c.sign(reading("node2", start).Statement(cluster), "node2"),
		"other epoch":     c.sign(advance.Readings[1].Statement(&nextEpoch), "node2"),
	} {
		head := c.header(append([][]byte{own}, second...))
		head.At = later
		if c.expect(name, state.SignatureRequired, head, advance); c.View().Clock() != start {
			t.Fatalf("%s: the rejected entry moved the clock to %s", name, c.View().Clock())
		}
	}
	c.expect("signed", state.OK, c.header(append([][]byte{own}, c.sign(advance.Readings[1].Statement(cluster), "node2")...)), advance)
	if got := c.View().Clock(); got != later {
		t.Errorf("the clock is at %s, want %s", got, later)
	}
}

func TestRescueRequiresMajoritySignatures(t *testing.T) {
	c := newVoterCluster(t)
	rescue := command.Rescue{Name: "saved", Cert: ledgertest.KeyHash(ledgertest.PrincipalKey("saved")), At: c.Clock().At()}
	signedBy := func(nodes ...string) command.Header {
		head := c.header(c.sign(rescue.Statement(c.View().Cluster()), nodes...))
		head.Actor, head.At = "node:node1", rescue.At
		return head
	}
	c.expect("one voter twice", state.SignatureRequired, signedBy("node1", "node1"), rescue.Command())
	c.expect("non-voters", state.SignatureRequired, signedBy("node1", "spare", "soon"), rescue.Command())
	for name, edit := range map[string]func(*command.AddPrincipal){
		"other key": func(a *command.AddPrincipal) { a.Principal.Certs[0] = string(c.node("node1").ID) },
		"second key": func(a *command.AddPrincipal) {
			a.Principal.Certs = append(a.Principal.Certs, string(c.node("node1").ID))
		},
		"other name": func(a *command.AddPrincipal) { a.Principal.Name = "other" },
		"replace":    func(a *command.AddPrincipal) { a.Replace = true },
	} {
		altered := rescue.Command()
		edit(altered)
		c.expect(name, state.SignatureRequired, signedBy("node1", "node2"), altered)
	}

	c.Must(t, &command.SetNodeStatus{ID: c.node("node3").ID, Status: lifecycle.Quarantined})
	c.expect("quarantined voter", state.SignatureRequired, signedBy("node1", "node3"), rescue.Command())
	c.expect("majority", state.OK, signedBy("node1", "node2"), rescue.Command())
	c.Must(t, &command.RevokePrincipal{Name: rescue.Name})
	c.expect("replay", state.AlreadyExists, signedBy("node1", "node2"), rescue.Command())

	rescue.Name = "late"
	c.Clock().Advance(16 * time.Minute)
	c.Must(t, &command.MarkCheckpoint{})
	head := signedBy("node1", "node2")
	c.expect("delayed", state.TokenExpired, head, rescue.Command())
	head.At = c.Clock().At()
	c.expect("delayed with a new time", state.SignatureRequired, head, rescue.Command())
}

func TestVoteChangesWithoutCaller(t *testing.T) {
	c := newVoterCluster(t)
	id := func(name string) lifecycle.NodeID { return c.node(name).ID }
	for name, body := range map[string]*command.SetNodeRoles{
		"demote a voter":        {ID: id("node2"), Signer: true, Vote: lifecycle.VoteSpare},
		"vote without promise":  {ID: id("idle"), Voter: true},
		"promise a vote":        {ID: id("idle"), Vote: lifecycle.VoteSoon},
		"spare without a move":  {ID: id("spare"), Voter: true},
		"promise adds a signer": {ID: id("soon"), Voter: true, Signer: true},
		"promise takes a vote":  {ID: id("soon"), Voter: true, Replaces: id("node2")},
	} {
		c.expect(name, state.SignatureRequired, c.header(nil), body)
	}

	move := &command.SetNodeRoles{ID: id("spare"), Voter: true, Replaces: id("node3")}
	statement := command.VoteMoveStatement(c.View().Cluster(), c.node("node3"), c.node("spare"))
	if o := c.Signed(t, move); o.Code != state.SignatureRequired {
		t.Fatalf("a caller's signature, which does not cover Replaces: got %q", o.Code)
	}
	c.expect("minority", state.SignatureRequired, c.header(c.sign(statement, "node1", "spare")), move)
	majority := c.header(c.sign(statement, "node1", "node2"))
	c.expect("other voter", state.SignatureRequired, majority, &command.SetNodeRoles{ID: id("spare"), Voter: true, Replaces: id("node2")})
	c.expect("move", state.OK, majority, move)
	if old := c.node("node3"); old.Voter || old.Vote != lifecycle.VoteSpare || !old.Signer || !c.node("spare").Voter {
		t.Fatalf("after the move, node3 is %+v", old)
	}
	back := command.VoteMoveStatement(c.View().Cluster(), c.node("spare"), c.node("node3"))
	c.expect("move back", state.OK, c.header(c.sign(back, "node1", "node2")), &command.SetNodeRoles{ID: id("node3"), Voter: true, Signer: true, Replaces: id("spare")})
	c.expect("replay", state.SignatureRequired, majority, move)

	c.expect("promised vote", state.OK, c.header(nil), &command.SetNodeRoles{ID: id("soon"), Voter: true})
}
