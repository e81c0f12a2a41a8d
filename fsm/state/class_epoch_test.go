package state_test

import (
	"crypto"
	"crypto/x509"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestBeginEpochRequiresAdminSignature(t *testing.T) {
	l, nodes := ledgertest.NewSigned(t, "node1", "node2", "node3")
	auditor, admin := ledgertest.PrincipalKey("auditor"), ledgertest.PrincipalKey(ledgertest.Admin)
	if o := l.Signed(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "auditor", Kind: lifecycle.Person,
		Certs: []string{ledgertest.KeyHash(auditor)}, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}}); !o.OK() {
		t.Fatal(o.Err())
	}
	v := l.View()
	restore := func(cluster string, key crypto.Signer) (*command.Command, *command.BeginEpoch) {
		node := ledgertest.Record(ledgertest.NodeID("restored"), "node1")
		begin := &command.BeginEpoch{Epoch: 2, Incarnation: node.Incarnation, Base: v.Position().Index - 1, Gone: nodes,
			Held: true, HoldsAll: true, Node: &node, Replaces: nodes[0]}
		begin.Statement = begin.StatementFor(cluster, node.ID, "2026-01-02T12:00:00Z")
		var err error
		if begin.SPKI, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
			t.Fatal(err)
		}
		if begin.Signature, err = sshsign.SignWith(key, command.EpochNamespace, []byte(begin.Statement)); err != nil {
			t.Fatal(err)
		}
		return &command.Command{Header: command.Header{At: v.Clock(), Actor: ledgertest.Admin, Node: node.ID}, Body: begin}, begin
	}
	rejected := func(what string, v *state.View, cmd *command.Command) {
		t.Helper()
		if o := state.DryRun(v, cmd); o.Code != state.SignatureRequired {
			t.Errorf("%s: got %q (%s), want %q", what, o.Code, o.Detail, state.SignatureRequired)
		}
	}

	for name, edit := range map[string]func(*command.Header, *command.BeginEpoch){
		"no signature": func(_ *command.Header, b *command.BeginEpoch) { b.Signature = nil },
		"key":          func(_ *command.Header, b *command.BeginEpoch) { b.SPKI = []byte("other") },
		"actor":        func(h *command.Header, _ *command.BeginEpoch) { h.Actor = "auditor" },
		"survivor":     func(h *command.Header, _ *command.BeginEpoch) { h.Node = nodes[1] },
		"epoch":        func(_ *command.Header, b *command.BeginEpoch) { b.Epoch, b.Skipped = 3, 1 },
		"incarnation":  func(_ *command.Header, b *command.BeginEpoch) { b.Incarnation = "0011223344556677" },
		"gone":         func(_ *command.Header, b *command.BeginEpoch) { b.Gone = nodes[:2] },
		"held":         func(_ *command.Header, b *command.BeginEpoch) { b.Held = false },
		"holds all":    func(_ *command.Header, b *command.BeginEpoch) { b.HoldsAll = false },
		"node":         func(_ *command.Header, b *command.BeginEpoch) { b.Node.CACert = []byte("other") },
		"replaces":     func(_ *command.Header, b *command.BeginEpoch) { b.Replaces = nodes[1] },
		"statement": func(h *command.Header, b *command.BeginEpoch) {
			b.Held = false
			b.Statement = b.StatementFor(v.Cluster().ID, h.Node, "2026-01-02T12:00:00Z")
		},
	} {
		cmd, begin := restore(v.Cluster().ID, admin)
		edit(&cmd.Header, begin)
		rejected("altered "+name, v, cmd)
	}
	cmd, _ := restore("other", admin)
	rejected("other cluster", v, cmd)
	cmd, _ = restore(v.Cluster().ID, auditor)
	cmd.Header.Actor = "auditor"
	rejected("signed by an auditor", v, cmd)

	cmd, _ = restore(v.Cluster().ID, admin)
	if o := state.DryRun(v, cmd); !o.OK() {
		t.Errorf("the signed entry: %v", o.Err())
	}
	l.Must(t, &command.MarkCheckpoint{})
	rejected("replay at a later index", l.View(), cmd)
}
