package nodesign_test

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// cluster has a faulty leader, which proposes without a dry run, and a correct node.
type cluster struct {
	*ledgertest.Ledger
	t *testing.T
}

var (
	leaderKey, nodeKey = ledgertest.NodeKey("leader"), ledgertest.NodeKey("node")
	node               = ledgertest.KeyedNodeID("node")
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newKey(name lifecycle.KeyID) *command.CreateKey {
	policy := lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)
	policy.DestroyWait = 0
	return &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "owner", Reason: "test",
		Policy: policy, Instances: []command.Intent{{Node: node, CKAID: ledgertest.CKAID(string(name))}}}
}

func kid(name lifecycle.KeyID) string {
	sum := sha256.Sum256([]byte(name))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func binding(name lifecycle.KeyID) *command.BindInstance {
	return &command.BindInstance{Key: name, Version: 1, Node: node, CKAID: ledgertest.CKAID(string(name)), SPKI: []byte(name), KID: kid(name), Driver: "soft"}
}

// newCluster returns a cluster that requires signatures, and commands that the correct node may send.
func newCluster(t *testing.T) (cluster, []command.Body) {
	l, _ := ledgertest.NewKeyed(t, "leader", "node")
	for _, name := range []lifecycle.KeyID{"pending", "ready", "erasing"} {
		l.Must(t, newKey(name))
	}
	l.Must(t, binding("ready"))
	l.Must(t, &command.Revoke{Key: "erasing", Reason: lifecycle.Superseded})
	l.Must(t, &command.ScheduleDestroy{Key: "erasing", Version: 1, DestroyAt: l.Clock().At()})
	l.Must(t, &command.BeginErasure{Key: "erasing", Version: 1})
	transfer := func(name lifecycle.KeyID) command.TransferRef {
		c := newKey(name)
		c.Custody, c.Sharing = lifecycle.Shared, &command.Sharing{Provenance: lifecycle.Dealt}
		l.Must(t, c)
		return command.RefOf(l.View().OpenTransfer(name, 1, node))
	}
	opened, announced, closed := transfer("opened"), transfer("announced"), transfer("closed")
	l.Must(t, &command.AnnounceTransportKey{TransferRef: announced, SPKI: []byte("transport key")})
	l.Must(t, &command.CloseTransfer{TransferRef: closed, Reason: "test"})
	l.RequireSignatures(t)
	return cluster{l, t}, []command.Body{
		update("v2"),
		&command.AnnounceResponder{Node: node, SPKI: []byte("responder key")},
		binding("pending"),
		&command.ReportCondition{Key: "ready", Version: 1, Node: node, Condition: lifecycle.Lost},
		&command.ConfirmErased{Key: "erasing", Version: 1, Node: node, Evidence: "test"},
		&command.AnnounceTransportKey{TransferRef: opened, SPKI: []byte("transport key")},
		&command.DealKey{Key: "announced", Version: 1, Dealer: node, SPKI: []byte("dealt"), KID: kid("dealt"),
			Envelopes: []command.KeyEnvelope{{Node: node, Transfer: announced.ID, Data: []byte("envelope")}}},
		&command.ConfirmCleanup{TransferRef: closed},
		&command.RegisterTransportKey{Node: node, Obstacle: "test"},
	}
}

func update(version string) *command.UpdateNode {
	return &command.UpdateNode{ID: node, Addrs: ledgertest.Record(node, "node").Addrs, MaxFormat: command.MaxFormat, Version: version}
}

func (c cluster) expect(what string, want state.Code, body command.Body, signature []byte) {
	c.t.Helper()
	cmd := c.Command(body)
	cmd.Header.Actor = "node:node"
	if signature != nil {
		cmd.Header.Signatures = [][]byte{signature}
	}
	if o := must(c.Propose(c.t.Context(), cmd)); o.Code != want {
		c.t.Errorf("%s, %s: got %q (%s), want %q", body.Kind(), what, o.Code, o.Detail, want)
	}
}

func TestApplyAcceptsOnlyTheNodesCurrentStatement(t *testing.T) {
	c, bodies := newCluster(t)
	for _, body := range bodies {
		v := c.View()
		id := v.Cluster().ID
		base, _, _ := v.StatementBase(body)
		otherEpoch, otherRevision := base, base
		otherEpoch.Epoch++
		otherRevision.Revision--
		for what, signature := range map[string][]byte{
			"unsigned":             nil,
			"signed by the leader": must(nodesign.Sign(leaderKey, v, body)),
			"signed by a stranger": must(nodesign.Sign(ledgertest.NodeKey("stranger"), v, body)),
			"another command":      must(nodesign.SignBase(nodeKey, id, base, update("v3"))),
			"another cluster":      must(nodesign.SignBase(nodeKey, "ff"+id[2:], base, body)),
			"another epoch":        must(nodesign.SignBase(nodeKey, id, otherEpoch, body)),
			"another revision":     must(nodesign.SignBase(nodeKey, id, otherRevision, body)),
			"another namespace":    must(sshsign.SignWith(nodeKey, command.ChangeNamespace, command.NodeStatement(id, base, body))),
		} {
			c.expect(what, state.SignatureRequired, body, signature)
		}
		signature := must(nodesign.Sign(nodeKey, v, body))
		c.expect("signed", state.OK, body, signature)
		c.expect("replayed", state.SignatureRequired, body, signature)
	}
}

func TestDelayedStatementIsRejected(t *testing.T) {
	c, _ := newCluster(t)
	delayed := must(nodesign.Sign(nodeKey, c.View(), update("v2")))
	c.expect("newer", state.OK, update("v3"), must(nodesign.Sign(nodeKey, c.View(), update("v3"))))
	c.expect("delayed", state.SignatureRequired, update("v2"), delayed)
}

func TestSignReturnsNothingWithoutAStatement(t *testing.T) {
	old := ledgertest.New(t)
	ledgertest.GenesisIn(t, old, command.Format4)
	c, _ := newCluster(t)
	if must(nodesign.Sign(nodeKey, old.View(), update("v2"))) != nil || must(nodesign.Sign(nodeKey, c.View(), &command.ReportTally{Node: node})) != nil {
		t.Error("got a signature at format 4, or for a command that needs none")
	}
}

func TestJoinNeedsTheTokensSignature(t *testing.T) {
	l, _ := ledgertest.NewKeyed(t, "leader")
	c, expires := cluster{l, t}, l.Clock().At().Add(lifecycle.Hour)
	macKey := bytes.Repeat([]byte{1}, sha256.Size)
	tokenKey := ed25519.NewKeyFromSeed(macKey)
	l.Must(t, &command.AddJoinToken{ID: "mac-token", MACKey: macKey, ExpiresAt: expires})
	l.Must(t, &command.AddJoinToken{ID: "signing-token", PublicKey: tokenKey.Public().(ed25519.PublicKey), ExpiresAt: expires})
	l.RequireSignatures(t)
	id, record := l.View().Cluster().ID, ledgertest.Record(node, "node")
	sign := func(key crypto.Signer, cluster string) []byte {
		return must(sshsign.SignWith(key, command.NodeNamespace, command.JoinStatement(cluster, record)))
	}
	join, intruder := &command.JoinNode{TokenID: "signing-token", Node: record}, record
	intruder.ID = ledgertest.KeyedNodeID("intruder")
	c.expect("unsigned", state.SignatureRequired, join, nil)
	c.expect("signed by the leader", state.SignatureRequired, join, sign(leaderKey, id))
	c.expect("another cluster", state.SignatureRequired, join, sign(tokenKey, "ff"+id[2:]))
	c.expect("another node", state.SignatureRequired, &command.JoinNode{TokenID: "signing-token", Node: intruder}, sign(tokenKey, id))
	c.expect("token without a public key", state.SignatureRequired, &command.JoinNode{TokenID: "mac-token", Node: record}, sign(tokenKey, id))
	c.expect("signed", state.OK, join, sign(tokenKey, id))
	c.expect("replayed", state.TokenSpent, join, sign(tokenKey, id))
}

func TestSampleNeedsItsHoldersSignature(t *testing.T) {
	c, _ := newCluster(t)
	body := &command.RecordSamples{Node: node, Samples: []command.Sample{{KID: kid("ready"), Signature: []byte("sample")}}}
	c.expect("unsigned", state.SignatureRequired, body, nil)
	c.expect("signed by the leader", state.SignatureRequired, body, must(nodesign.Sign(leaderKey, c.View(), body)))
	c.expect("signed", state.OK, body, must(nodesign.Sign(nodeKey, c.View(), body)))

	old := cluster{ledgertest.New(t), t}
	ledgertest.GenesisIn(t, old.Ledger, command.Format7)
	old.RequireSignatures(t)
	old.expect("unsigned at format 7", state.OK, body, nil)
}
