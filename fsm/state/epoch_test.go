package state_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestBeginEpochRaisesFormat: a cluster that was upgraded lately can be recovered too.
func TestBeginEpochRaisesFormat(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format4-1)
	f.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true})
	if c := f.l.View().Cluster(); c.Format != command.Format4 || c.Epoch != 2 || !f.l.View().AwaitsConfirmation() {
		t.Errorf("format %d, epoch %d", c.Format, c.Epoch)
	}
}

// TestBeginEpoch: one node of three goes on.
func TestBeginEpoch(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.token("token-0001", ledgertest.Admin))
	f.ok(&command.AddJoinToken{ID: "join-0001", MACKey: make([]byte, 32), ExpiresAt: f.l.View().Clock().Add(lifecycle.Day)})
	before := f.l.View()
	var gone []lifecycle.NodeID
	for _, n := range before.Nodes()[1:] {
		gone = append(gone, n.ID)
	}
	me := before.Nodes()[0]
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: gone, Held: true, Statement: "s"}
	skip := *begin
	skip.Epoch = 3
	f.no(state.Conflict, &skip)
	f.no(state.Conflict, &command.ConfirmRecovery{Epoch: 1})

	index := f.ok(begin).Index
	v := f.l.View()
	if !v.AwaitsConfirmation() || v.Position().Epoch != 2 || v.Cluster().Format < command.Format4 {
		t.Errorf("held %t, position %+v, format %d", v.AwaitsConfirmation(), v.Position(), v.Cluster().Format)
	}
	if v.Fence(index) == nil {
		t.Error("nobody waits for the leases of the nodes that are gone")
	}
	for _, n := range v.Nodes() {
		if n.ID == me.ID && (!n.Voter || n.Status != lifecycle.Member || n.Incarnation != begin.Incarnation) {
			t.Errorf("the node that goes on: %+v", n)
		}
		if n.ID != me.ID && (n.Voter || n.Status != lifecycle.Quarantined || n.QuarantineIndex != index) {
			t.Errorf("a node that is gone: %+v", n)
		}
	}
	if v.JoinToken("join-0001") != nil || v.Token("token-0001") == nil {
		t.Error("join tokens end with the epoch, and API tokens do not")
	}
	f.no(state.Conflict, &command.ConfirmRecovery{Epoch: 1})
	f.ok(&command.ConfirmRecovery{Epoch: 2})
	if f.l.View().AwaitsConfirmation() {
		t.Error("keys are still held")
	}
	f.no(state.IllegalTransition, &command.ConfirmRecovery{Epoch: 2})
}

// TestLostVersions: versions that the log has lost are named in as many entries as they need,
// and in format 4 only after a recovery.
func TestLostVersions(t *testing.T) {
	f := newFixture(t).active(1)
	name := func(versions ...uint64) *command.RecordLostVersions {
		c := new(command.RecordLostVersions)
		for _, n := range versions {
			c.Versions = append(c.Versions, lifecycle.LostVersion{Key: ci, Version: n})
		}
		return c
	}
	newFixtureWithFormat(t, command.Format4).no(state.Conflict, name(2))
	f.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	f.ok(name(1, 2))
	f.ok(name(4, 2))
	f.ok(&command.BeginEpoch{Epoch: 3, Incarnation: "0011223344556678"})
	for n, want := range []bool{false, false, true, false, true} { // version 1 is there
		if lost, err := f.l.View().LostVersion(ci, uint64(n)); err != nil || lost != want {
			t.Errorf("version %d: %t, %v", n, lost, err)
		}
	}
	old := newFixtureWithFormat(t, command.Format4-1)
	old.no(state.FormatTooLow, name(2))
}

// TestAfterRecovery: the owner of a key lets it sign before anybody has looked.
func TestAfterRecovery(t *testing.T) {
	f := signingFixture(t)
	f.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true})
	sign := &command.RecordSignatures{Node: f.nodes[0], Groups: []command.SignatureGroup{f.group(1)}}
	if o := f.ok(sign); o.Groups[0].Code != state.NotAvailable {
		t.Errorf("a key that waits: %+v", o.Groups)
	}
	if held, all := f.l.View().HeldKeys(); held != all || !f.l.View().KeyAwaitsConfirmation(ci) {
		t.Errorf("%d of %d keys wait", held, all)
	}
	p := f.l.View().Key(ci).Policy
	p.AfterRecovery = lifecycle.SignAfterRecovery
	f.ok(&command.SetPolicy{Key: ci, Policy: p})
	if o := f.ok(sign); o.Groups[0].Code != "" {
		t.Errorf("a key that does not: %+v", o.Groups)
	}
	if v := f.l.View(); v.KeyAwaitsConfirmation(ci) || !v.KeyAwaitsConfirmation("unknown") || !v.AwaitsConfirmation() {
		t.Error("what is held does not depend on the key")
	}
	p.AfterRecovery = ""
	if o := f.ok(&command.SetPolicy{Key: ci, Policy: p}); f.l.View().Fence(o.Index) == nil {
		t.Error("nobody waits until the key has stopped signing")
	}
	f.ok(&command.ConfirmRecovery{Epoch: 2})
	if o := f.ok(sign); o.Groups[0].Code != "" || f.l.View().KeyAwaitsConfirmation(ci) {
		t.Errorf("after the answer: %+v", o.Groups)
	}
	p.AfterRecovery = lifecycle.SignAfterRecovery
	f.ok(&command.SetPolicy{Key: ci, Policy: p})
	f.ok(&command.BeginEpoch{Epoch: 3, Incarnation: "0011223344556677", Held: true, HoldsAll: true})
	if o := f.ok(sign); o.Groups[0].Code != state.NotAvailable || !f.l.View().KeyAwaitsConfirmation(ci) {
		t.Errorf("after a restore from a backup: %+v", o.Groups)
	}
	old := newFixtureWithFormat(t, command.Format4-1).active(1)
	p = old.l.View().Key(ci).Policy
	p.AfterRecovery = lifecycle.SignAfterRecovery
	old.no(state.FormatTooLow, &command.SetPolicy{Key: ci, Policy: p})
}

// TestCRLAfterRecovery: the list of before stays the one that verifies, and the next number
// leaves room for one whose reservation was lost.
func TestCRLAfterRecovery(t *testing.T) {
	p := newPKI(t)
	p.ok(p.crlCommand(1, "before"))
	row := *p.l.View().CRLState(p.kid(corp, 1, 0), 0)
	p.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	if now := p.l.View().CRLState(row.KID, 0); now.Number != row.Number || string(now.TBSHash) != string(row.TBSHash) {
		t.Errorf("the list that is served does not fit %+v", now)
	}
	next := p.l.View().NextCRLNumber(&row)
	if next <= row.Number+1 {
		t.Errorf("the next number is %d", next)
	}
	p.no(state.Conflict, p.crlCommand(2, "after"))
	p.ok(p.crlCommand(next, "after"))
	p.ok(p.crlCommand(next+1, "later"))
}

// TestBeginEpochFromBackup: a new node with the key store of n1 goes on with the state of a
// backup. It takes over the key pairs of n1, and the others are given up.
func TestBeginEpochFromBackup(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(&command.RotateGossipKey{Digest: make([]byte, 32)})
	before := f.l.View()
	old := before.Node(f.nodes[0])
	restored := ledgertest.Record(ledgertest.NodeID("restored"), "restored")
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: restored.Incarnation, Gone: f.nodes[1:], Held: true, Statement: "s", Node: &restored, Replaces: old.ID}
	f.no(state.Conflict, begin) // it speaks for another node
	o, err := f.l.Propose(t.Context(), &command.Command{Header: command.Header{At: before.Clock(), Actor: ledgertest.Admin, Node: restored.ID}, Body: begin})
	if err != nil || !o.OK() {
		t.Fatalf("%v %v", o, err)
	}
	v := f.l.View()
	me, gone := v.Node(restored.ID), v.Node(old.ID)
	if me == nil || !me.Voter || !me.Signer || me.Status != lifecycle.Member || me.Predecessor != old.ID {
		t.Errorf("the restored node: %+v", me)
	}
	if gone.Status != lifecycle.Removed || gone.Voter || v.Node(f.nodes[1]).Status != lifecycle.Quarantined {
		t.Errorf("the node that it replaces: %+v", gone)
	}
	if v.Cluster().GossipKey != nil {
		t.Error("the log names a gossip key that nobody has")
	}
	pair := f.instance(1, 0)
	if !pair.Inheritable(v.Version(ci, 1)) {
		t.Fatalf("%+v cannot be taken over", pair)
	}
	f.ok(&command.BindInstance{Key: ci, Version: 1, Node: me.ID, CKAID: pair.CKAID, SPKI: pair.SPKI, KID: pair.KID, Driver: pair.Driver, Attributes: pair.Attributes})
	if taken := f.l.View().Instance(ci, 1, me.ID); taken == nil || taken.KID != pair.KID || taken.Condition != lifecycle.Ready {
		t.Errorf("taken over: %+v", taken)
	}
}

func TestBeginEpochSkipsLostEpochs(t *testing.T) {
	for _, format := range []uint64{3, command.Format4, command.Format5} {
		f := newFixtureWithFormat(t, format)
		f.no(state.Conflict, &command.BeginEpoch{Epoch: 4, Skipped: 1, Incarnation: "0011223344556677"})
		f.ok(&command.BeginEpoch{Epoch: 3, Skipped: 1, Base: 5, Incarnation: "0011223344556677"})
		c := f.l.View().Cluster()
		if c.Epoch != 3 || c.Format != command.Format5 {
			t.Errorf("from format %d: epoch %d, format %d", format, c.Epoch, c.Format)
		}
		if r := c.Recovery; !r.Includes(1, 5) || r.Includes(1, 6) || r.Includes(2, 5) {
			t.Errorf("%+v must include only epoch 1 up to entry 5", r)
		}
	}
}

func TestDropJoinTokensRequiresFormat5(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format4)
	f.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	f.no(state.FormatTooLow, &command.RecordLostVersions{DropJoinTokens: true})
}

func TestRecoverySignerIsSparedOnlyDuringRecovery(t *testing.T) {
	for _, held := range []bool{false, true} {
		f, spki := newFixture(t), []byte("public key")
		grants := []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
		certs := []string{fmt.Sprintf("%064x", 1), fmt.Sprintf("%x", sha256.Sum256(spki))}
		f.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "rescuer", Kind: lifecycle.Person, Grants: grants, Certs: certs}})
		reapply := func(when string, want int) {
			t.Helper()
			f.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.PrincipalNarrowed, Name: "rescuer",
				Remaining: &lifecycle.Remaining{Grants: grants, Certs: certs[:1]}}}})
			if got := len(f.l.View().Principal("rescuer").Certs); got != want {
				t.Errorf("held %t, %s: %d certificate keys, want %d", held, when, got, want)
			}
		}
		f.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: held, SPKI: spki})
		reapply("in the recovery", 2)
		f.pass(lifecycle.Second)
		if held {
			reapply("before the confirmation", 2)
			f.ok(&command.ConfirmRecovery{Epoch: 2})
		}
		reapply("after the recovery", 1)
	}
}
