package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) rotationToShared() *command.PrepareVersion {
	return &command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, f.nodes...), Sharing: escrowed()}
}

func (f *fixture) completeTransfers(version uint64) {
	f.Helper()
	for range 3 {
		for _, t := range f.l.View().OpenTransfers(ci, version) {
			f.ok(nextTransferStep(f.l.View(), f.l.View().Transfer(command.RefOf(t))))
		}
	}
}

func TestRetiringPendingVersionRestoresCustody(t *testing.T) {
	for name, retire := range map[string]func(*fixture){
		"rollback": func(f *fixture) { f.ok(&command.RollBack{Key: ci, Version: 2, Comment: "wrong escrow key"}) },
		"revoke":   func(f *fixture) { f.ok(&command.Revoke{Key: ci, Versions: []uint64{2}, Reason: lifecycle.Superseded}) },
		"deactivate": func(f *fixture) {
			f.ok(suspend(2))
			f.ok(&command.DeactivateVersion{Key: ci, Version: 2})
		},
	} {
		t.Run(name, func(t *testing.T) { checkCustodyRestored(t, false, retire) })
	}
}

func TestRevokingAllVersionsRestoresCustodyExceptEscrow(t *testing.T) {
	checkCustodyRestored(t, true, func(f *fixture) { f.ok(&command.Revoke{Key: ci, Reason: lifecycle.Superseded}) })
	checkCustodyRestored(t, true, func(f *fixture) {
		f.ok(&command.Replace{Key: ci, Version: 3, Instances: intents(ci, 3, f.nodes[1]), Reason: lifecycle.Superseded})
	})
}

func checkCustodyRestored(t *testing.T, keepsNewEscrow bool, retire func(*fixture)) {
	t.Helper()
	for _, custody := range []lifecycle.Custody{lifecycle.Distributed, lifecycle.Singleton, lifecycle.Shared} {
		f := newFixture(t)
		c := newKey(ci, f.nodes[1])
		switch c.Custody = custody; custody {
		case lifecycle.Singleton:
			c.Node = f.nodes[1]
		case lifecycle.Shared:
			c.Sharing = escrowed()
			c.Sharing.EscrowKey = []byte("first escrow key")
		}
		f.ok(c)
		if f.completeTransfers(1); c.Sharing == nil {
			f.ok(bind(ci, 1, f.nodes[1]))
		}
		f.ok(&command.ActivateVersion{Key: ci, Version: 1})
		f.ok(f.rotationToShared())
		f.completeTransfers(2)
		retire(f)
		if keepsNewEscrow && c.Sharing != nil {
			c.Sharing = escrowed()
		}
		k := f.l.View().Key(ci)
		if k.Custody != custody || k.Node != c.Node || (k.Sharing == nil) != (c.Sharing == nil) || k.Sharing != nil && k.Sharing.EscrowKeyHash() != c.Sharing.EscrowKeyHash() {
			t.Errorf("%s key afterwards: custody %s, node %q, sharing %+v", custody, k.Custody, k.Node, k.Sharing)
		}
		f.ok(as(f.instance(2, 2), f.heir(2, "heir"))) // the key may have no Sharing now
	}
}

func TestFailedConversionDoesNotBlockNodeRevocation(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.rotationToShared())
	for _, transfer := range f.l.View().Transfers() {
		f.ok(&command.CloseTransfer{TransferRef: command.RefOf(transfer), Reason: "the token cannot wrap"})
	}
	f.ok(&command.Revoke{Key: ci, Node: f.nodes[1], Reason: lifecycle.KeyCompromise})
	if got := f.instance(1, 1).Condition; got != lifecycle.InstanceBad {
		t.Errorf("the compromised instance is %s", got)
	}
}

func TestConversionFallsBackToPolicyRule(t *testing.T) {
	f := newFixture(t).active(1)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) {
		for _, r := range allRules() {
			if r.Verb != lifecycle.ApproveCustody { // as in a cluster that was just upgraded
				s.Approvals = append(s.Approvals, r)
			}
		}
	}))
	c := f.rotationToShared()
	f.no(state.ApprovalRequired, c)
	f.ok(f.opening(1, c))
	f.approvedBy(1, "alice", "bob")
	f.ok(f.execution(1, c))
}

func TestContinuityAcceptsAdoptionOfResharedCopy(t *testing.T) {
	f := newFixture(t)
	f.ok(newDealtKey(ci, f.nodes...))
	f.completeTransfers(1)
	f.ok(&command.Revoke{Key: ci, Node: f.nodes[1], Reason: lifecycle.Superseded})
	lagging := f.l.View()
	f.ok(&command.ShareKey{Key: ci, Version: 1, Instance: intents(ci, 1, f.nodes[1])[0]})
	f.completeTransfers(1)
	f.ok(as(f.instance(1, 1), f.heir(1, "heir")))
	if err := checkContinuity(lagging, f.l.View(), f.l.Rows()); err != nil {
		t.Error(err)
	}
}

func TestNodeRevocationStopsTransferToNewHolder(t *testing.T) {
	for steps := range 3 { // requested, announced, delivered
		f := newFixture(t)
		f.ok(newDealtKey(ci, f.nodes[:2]...))
		f.completeTransfers(1)
		f.ok(&command.ActivateVersion{Key: ci, Version: 1})
		share := &command.ShareKey{Key: ci, Version: 1, Instance: intents(ci, 1, f.nodes[2])[0]}
		f.ok(share)
		for range steps {
			f.stepTransfers()
		}
		transfer := f.l.View().OpenTransfer(ci, 1, f.nodes[2])
		next := nextTransferStep(f.l.View(), transfer)
		if transfer.Envelope != nil { // the node may already have the key
			f.no(state.IllegalTransition, &command.Revoke{Key: ci, Node: f.nodes[2], Reason: lifecycle.KeyCompromise})
		}
		f.ok(&command.Revoke{Key: ci, Node: f.nodes[2], Reason: lifecycle.Superseded})
		f.no(state.IllegalTransition, next)
		f.ok(&command.CloseTransfer{TransferRef: command.RefOf(transfer), Reason: f.l.View().TransferObstacle(transfer)})
		f.signs(1, 0, 1)

		f.ok(share)
		f.completeTransfers(1)
		f.signs(1, 0, 1, 2)
	}
}
