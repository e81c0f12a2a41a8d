package state_test

import (
	"crypto/ed25519"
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

func newVoterCluster(t *testing.T) voterCluster { return newVoterClusterIn(t, command.MaxFormat) }

func newVoterClusterIn(t *testing.T, format uint64) voterCluster {
	l := ledgertest.New(t, ledgertest.WithNode(ledgertest.KeyedNodeID("node1")))
	ledgertest.GenesisIn(t, l, format, "node1")
	for _, name := range []string{"node2", "node3", "soon", "spare", "idle"} {
		id, token := ledgertest.KeyedNodeID(name), "join-token-"+name
		l.Must(t, &command.AddJoinToken{ID: token, MACKey: make([]byte, 32), ExpiresAt: l.Clock().At().Add(lifecycle.Hour)})
		l.Must(t, &command.JoinNode{TokenID: token, Node: ledgertest.Record(id, name)})
		l.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	}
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

// Formats 5 and 10 accept a move that a majority has signed.
func TestVoteChangesWithoutCaller(t *testing.T) {
	t.Run("format 5", func(t *testing.T) { testVoteChangesWithoutCaller(t, command.Format5) })
	t.Run("format 10", func(t *testing.T) { testVoteChangesWithoutCaller(t, command.Format10) })
}

func testVoteChangesWithoutCaller(t *testing.T, format uint64) {
	c := newVoterClusterIn(t, format)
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

// addReplacementToken has an admin sign a token that replaces a node, and returns the entry with
// which "heir" joins.
func (c voterCluster) addReplacementToken(name string, vote lifecycle.Vote) (command.Header, *command.JoinNode) {
	c.t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	token := &command.AddJoinToken{ID: "replaces-" + name, PublicKey: key.Public().(ed25519.PublicKey), ExpiresAt: c.Clock().At().Add(lifecycle.Hour),
		Place: lifecycle.Place{Replaces: c.node(name).ID, Vote: vote}}
	join := &command.JoinNode{TokenID: token.ID, Node: ledgertest.Record(ledgertest.KeyedNodeID("heir"), "heir")}
	signature, err := sshsign.SignWith(key, command.NodeNamespace, command.JoinStatement(c.View().Cluster().ID, join.Node))
	if o := c.Signed(c.t, token); err != nil || !o.OK() {
		c.t.Fatal(err, o.Err())
	}
	return c.header([][]byte{signature}), join
}

func TestOnlyAnAdminTakesAVote(t *testing.T) {
	type result struct {
		dryRun, applied state.Code
		votes           bool // node3, afterwards
	}
	for _, tc := range []struct {
		name             string
		entry            func(voterCluster) (command.Header, command.Body)
		format5, format6 result
	}{
		{"rebuild", func(c voterCluster) (command.Header, command.Body) {
			n := c.node("node3")
			update := &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Incarnation: "00000000000000ff"}
			base, _, _ := c.View().StatementBase(update)
			return c.header(c.sign(command.NodeStatement(c.View().Cluster().ID, base, update), "node3")), update
		}, result{}, result{votes: true}},
		{"move to a spare", func(c voterCluster) (command.Header, command.Body) {
			return c.header(c.sign(command.VoteMoveStatement(c.View().Cluster(), c.node("node3"), c.node("spare")), "node1", "node2")),
				&command.SetNodeRoles{ID: c.node("spare").ID, Voter: true, Replaces: c.node("node3").ID}
		}, result{}, result{state.SignatureRequired, state.SignatureRequired, true}},
		{"removal before the join", func(c voterCluster) (command.Header, command.Body) {
			c.Must(c.t, &command.SetNodeStatus{ID: c.node("node3").ID, Status: lifecycle.Quarantined})
			c.addReplacementToken("node3", lifecycle.VoteSoon)
			return c.header(nil), &command.SetNodeStatus{ID: c.node("node3").ID, Status: lifecycle.Removed}
		}, result{}, result{state.SignatureRequired, state.SignatureRequired, true}},
		{"signed removal", func(c voterCluster) (command.Header, command.Body) {
			c.Must(c.t, &command.SetNodeStatus{ID: c.node("node3").ID, Status: lifecycle.Quarantined})
			cmd := c.SignedCommand(c.t, ledgertest.Admin, ledgertest.PrincipalKey(ledgertest.Admin), &command.SetNodeStatus{ID: c.node("node3").ID, Status: lifecycle.Removed})
			return cmd.Header, cmd.Body
		}, result{}, result{}},
	} {
		for format, want := range map[uint64]result{command.Format5: tc.format5, command.Format6: tc.format6, command.Format9: tc.format6} {
			c := newVoterClusterIn(t, format)
			head, body := tc.entry(c)
			if o := state.DryRun(c.View(), &command.Command{Header: head, Body: body}); o.Code != want.dryRun {
				t.Errorf("%s in format %d: the dry run got %q, want %q", tc.name, format, o.Code, want.dryRun)
			}
			c.expect(tc.name, want.applied, head, body)
			if got := c.View().Node(ledgertest.KeyedNodeID("node3")).Voter; got != want.votes {
				t.Errorf("%s in format %d: voter = %v", tc.name, format, got)
			}
		}
	}
}

func TestJoinReplacesVoterInOneEntry(t *testing.T) {
	for _, tc := range []struct {
		name       string
		vote       lifecycle.Vote
		twoVoters  bool
		wantVoters int
		wantVote   lifecycle.Vote
	}{
		{name: "by a voter", vote: lifecycle.VoteSoon, wantVoters: 3},
		{name: "by a spare", vote: lifecycle.VoteSpare, wantVoters: 2, wantVote: lifecycle.VoteSpare},
		{name: "one of two", vote: lifecycle.VoteSoon, twoVoters: true, wantVoters: 1, wantVote: lifecycle.VoteSoon},
	} {
		c := newVoterCluster(t)
		if tc.twoVoters {
			c.Signed(t, &command.SetNodeRoles{ID: c.node("node2").ID})
		}
		old := c.node("node3").ID
		head, join := c.addReplacementToken("node3", tc.vote)
		c.expect("before the quarantine", state.IllegalTransition, head, join)
		c.HoldFences(true)
		c.Must(t, &command.SetNodeStatus{ID: old, Status: lifecycle.Quarantined})
		c.expect("before the fence", state.IllegalTransition, head, join)
		c.HoldFences(false)
		c.expect(tc.name, state.OK, head, join)
		if v := c.View(); v.Node(old).Status != lifecycle.Removed || len(v.Voters()) != tc.wantVoters || c.node("heir").Vote != tc.wantVote {
			t.Errorf("%s: %d voters, the old node is %s, and the new one is %+v", tc.name, len(v.Voters()), v.Node(old).Status, c.node("heir"))
		}
	}
}

func TestDemotionRequiresAdminSignature(t *testing.T) {
	for _, format := range []uint64{command.Format8, command.MaxFormat} {
		c := newVoterClusterIn(t, format)
		demote := &command.SetNodeRoles{ID: c.node("node3").ID, Signer: true}
		signedFor := func(body command.Body) command.Header {
			return c.SignedCommand(t, ledgertest.Admin, ledgertest.PrincipalKey(ledgertest.Admin), body).Header
		}
		unsigned := signedFor(demote)
		unsigned.Signatures = nil
		c.expect("by the leader", state.SignatureRequired, c.header(nil), demote)
		c.expect("in an admin's name", state.SignatureRequired, unsigned, demote)
		c.expect("signed for a promotion", state.SignatureRequired, signedFor(&command.SetNodeRoles{ID: demote.ID, Voter: true, Signer: true}), demote)
		c.expect("signed for another node", state.SignatureRequired, signedFor(&command.SetNodeRoles{ID: c.node("node2").ID, Signer: true}), demote)
		withheld := signedFor(demote)
		c.expect("signed", state.OK, signedFor(demote), demote)
		if n := c.node("node3"); n.Voter || !n.Signer || n.Vote != "" || n.Status != lifecycle.Member {
			t.Errorf("the demoted node is %+v", n)
		}
		promote := &command.SetNodeRoles{ID: demote.ID, Voter: true, Signer: true}
		c.expect("the leader gives the vote back", state.SignatureRequired, c.header(nil), promote)
		c.expect("an admin gives the vote back", state.OK, signedFor(promote), promote)
		c.expect("signed before that", state.SignatureRequired, withheld, demote)
	}
}
