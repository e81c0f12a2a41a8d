package backup

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestPlanKeepsCompromisesOfSharedKeys(t *testing.T) {
	n, node2 := newNode(t), ledgertest.NodeID("node2")
	adopt := func(name lifecycle.KeyID) string {
		sum := sha256.Sum256([]byte(name))
		s := &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:id=%07", SPKI: []byte(name), KID: base64.RawURLEncoding.EncodeToString(sum[:])}
		n.ledger.Must(t, &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Sharing: s,
			Owner: "o", Reason: "r", Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: n.intents(name, 1)})
		for _, in := range n.intents(name, 1) {
			n.ledger.Must(t, &command.BindInstance{Key: name, Version: 1, Node: in.Node, CKAID: in.CKAID, SPKI: s.SPKI, KID: s.KID, Driver: "soft"})
		}
		return s.KID
	}
	write := func() {
		if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
			t.Fatal(err)
		}
	}
	adopt("exposed")
	write()
	restored := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithState(n.ledger.Rows()))
	lost := adopt("lost")
	n.ledger.Must(t, &command.Revoke{Key: "lost", Reason: lifecycle.KeyCompromise})
	n.ledger.Must(t, &command.Revoke{Key: "exposed", Node: node2, Reason: lifecycle.KeyCompromise, KeepShared: true})
	write()

	plan := planOn(t, n.evidence(restored.View()), restored.View())
	for _, c := range plan.Commands {
		restored.Must(t, c)
	}
	v := restored.View()
	if !slices.Contains(v.Version("exposed", 1).Shared.Exposed, node2) || len(v.Holders("exposed", 1)) != 1 || len(plan.Manual) != 0 {
		t.Errorf("the exposed copy was not stopped again: %+v", plan)
	}
	if !slices.Equal(plan.Compromised, []string{lost}) {
		t.Errorf("got compromised kids %v, want %s", plan.Compromised, lost)
	}
}

func TestRestoreKeepsImportedKIDReserved(t *testing.T) {
	for name, c := range map[string]struct {
		format     uint64 // of the backup
		reason     lifecycle.Reason
		originalIs state.Code // the outcome of importing the same key pair again
		oldNode    bool       // the backup predates the node's upgrade, so the restore cannot raise the format
	}{
		"compromised":         {command.Format6, lifecycle.KeyCompromise, state.KeyCompromised, false},
		"superseded":          {command.Format6, lifecycle.Superseded, state.OK, false},
		"backup in format 5":  {command.Format5, lifecycle.Superseded, state.OK, false},
		"backup of a release": {command.Format5, lifecycle.KeyCompromise, state.KeyCompromised, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, c.format, 1)
			node := p.Nodes[0]
			install := func(format uint64) {
				n := p.Ledger.View().Node(node)
				p.Ledger.Must(t, &command.UpdateNode{ID: node, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
			}
			if c.oldNode {
				install(command.Format5)
			}
			backup := p.Ledger.View()
			install(command.Format6)
			adopt := func(name lifecycle.KeyID) *command.CreateKey {
				sum := sha256.Sum256([]byte(name))
				s := &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:id=%07", SPKI: []byte(name), KID: base64.RawURLEncoding.EncodeToString(sum[:]), ImportedKID: "2024-01"}
				return &command.CreateKey{Name: name, Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Sharing: s,
					Owner: "o", Reason: "r", Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: node, CKAID: ledgertest.CKAID(string(name))}}}
			}
			if c.format < command.Format6 {
				p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format6})
			}
			lost := adopt("lost")
			p.Ledger.Must(t, lost)
			p.Ledger.Must(t, &command.BindInstance{Key: "lost", Version: 1, Node: node, CKAID: lost.Instances[0].CKAID, SPKI: lost.Sharing.SPKI, KID: lost.Sharing.KID, Driver: "soft"})
			p.Ledger.Must(t, &command.Revoke{Key: "lost", Reason: c.reason})

			trial, err := state.NewTrial(backup)
			if err != nil {
				t.Fatal(err)
			}
			head := command.Header{At: backup.Clock(), Actor: "restore", Node: node}
			migrate(t, trial, head)
			if plan, err := historyOf(t, backup, p.Ledger.View(), node).Plan(trial, head); err != nil || len(plan.Manual) > 0 {
				t.Fatalf("plan %+v, %v", plan, err)
			}
			if c.oldNode {
				hash := sha256.Sum256(lost.Sharing.SPKI)
				if because, err := trial.View().Compromised(hash[:]); err != nil || because == "" {
					t.Errorf("the key pair is not marked as compromised (%v)", err)
				}
				return
			}
			if o := trial.DryRun(&command.Command{Header: head, Body: adopt("other")}); o.Code != state.AlreadyExists {
				t.Errorf("another key pair with the kid: %+v", o)
			}
			if o := trial.DryRun(&command.Command{Header: head, Body: adopt("lost")}); o.Code != c.originalIs {
				t.Errorf("the original key pair: %+v, want %q", o, c.originalIs)
			}
		})
	}
}
