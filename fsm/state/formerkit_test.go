package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func newKitFixture(t *testing.T, kit *lifecycle.Kit) *fixture {
	f := &fixture{TB: t, l: ledgertest.New(t)}
	first := genesis()
	first.Kit, first.Format = kit, command.Format10
	first.Settings.Backup = &lifecycle.Backup{Recipients: []string{kit.BackupRecipient}}
	f.ok(first)
	return f
}

// replaceKit makes the changes of cluster set-kit, and returns the records of the last one.
func (f *fixture) replaceKit(next *lifecycle.Kit) []lifecycle.Withdrawal {
	f.ok(&command.AddPrincipal{Principal: command.RecoveryAdmin(next), Replace: true})
	set := f.recording(next)
	set.Settings.Backup = &lifecycle.Backup{Recipients: []string{next.BackupRecipient}}
	return f.recordsOfEntry(f.ok(set).Index)
}

func (f *fixture) recordsOfEntry(index uint64) (records []lifecycle.Withdrawal) {
	err := f.l.View().Withdrawals(index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
		records = append(records, *w)
		return true
	})
	if err != nil || len(records) != 1 {
		f.Fatalf("entry %d has the records %v, %v", index, records, err)
	}
	return records
}

func (f *fixture) recoverAs(admin string) {
	f.l.HoldFences(true) // restore and recover write their entries before the node runs
	if o := f.as(admin, &command.BeginEpoch{Epoch: 2, Incarnation: "0123456789abcdef", Held: true}); !o.OK() {
		f.Fatal(o.Err())
	}
}

func TestRecoveryRepeatsKitReplacement(t *testing.T) {
	first, second := kitNamed("first"), kitNamed("second")
	reapply := &command.ReapplyWithdrawals{Records: newKitFixture(t, first).replaceKit(second)}
	f := newKitFixture(t, first)
	expectAccess := func(when string, want bool) {
		t.Helper()
		v := f.l.View()
		backups, escrow, admin := v.Cluster().Settings.Backup != nil, v.Cluster().EscrowKey() != nil, slices.Contains(v.RestoreKeys(), first.RecoveryKeySHA256)
		if backups != want || escrow != want || admin != want {
			t.Errorf("%s: backups %t, escrow %t, admin %t", when, backups, escrow, admin)
		}
	}
	if g := f.ok(reapply).Groups[0]; g.Reapplied() || !g.NeedsReview() {
		t.Errorf("outside a recovery: %+v", g)
	}
	expectAccess("outside a recovery", true)

	f.recoverAs(ledgertest.Admin)
	if g := f.ok(reapply).Groups[0]; !g.Reapplied() || !g.NeedsReview() {
		t.Errorf("during a recovery: %+v", g)
	}
	expectAccess("during a recovery", false)
	if c := f.l.View().Cluster(); !c.KitIsReplaced() || !slices.Contains(c.FormerKitKeys, first.BackupRecipient) {
		t.Errorf("keys of former kits: %q", c.FormerKitKeys)
	}

	f.replaceKit(second)
	if g := f.ok(reapply).Groups[0]; g.Code != state.AlreadyExists {
		t.Errorf("after the change was repeated: %+v", g)
	}
}

func TestBackupTermsSurviveRecovery(t *testing.T) {
	first, second := kitNamed("first"), kitNamed("second")
	reapply := &command.ReapplyWithdrawals{Records: newKitFixture(t, first).replaceKit(second)}
	const year = 365 * lifecycle.Day
	for name, c := range map[string]struct{ set, want lifecycle.Backup }{
		"omitted":     {want: lifecycle.Backup{Every: lifecycle.Day, Keep: year}},
		"changed":     {set: lifecycle.Backup{Keep: 2 * year}, want: lifecycle.Backup{Every: lifecycle.Day, Keep: 2 * year}},
		"conflicting": {set: lifecycle.Backup{Keep: lifecycle.Day}, want: lifecycle.Backup{Keep: lifecycle.Day}},
	} {
		f := newKitFixture(t, first)
		f.ok(f.settings(func(s *lifecycle.Settings) {
			s.Backup = &lifecycle.Backup{Every: lifecycle.Day, Keep: year, Recipients: []string{first.BackupRecipient}}
		}))
		f.recoverAs(ledgertest.Admin)
		f.ok(reapply)
		f.ok(f.settings(func(s *lifecycle.Settings) { s.PublicURL = "http://127.0.0.1" })) // backups stay off
		c.set.Recipients = []string{second.BackupRecipient}
		f.ok(f.settings(func(s *lifecycle.Settings) { s.Backup = &c.set }))
		row := f.l.View().Cluster()
		if got := row.Settings.Backup; got.Every != c.want.Every || got.Keep != c.want.Keep || row.PausedBackup != nil {
			t.Errorf("%s: got %+v, paused %+v", name, got, row.PausedBackup)
		}
	}
}

func TestRecoveryRemovesRecipientAfterBackupsWereOff(t *testing.T) {
	first := kitNamed("first")
	lost := newKitFixture(t, first)
	turnedOff := lost.recordsOfEntry(lost.ok(lost.settings(func(s *lifecycle.Settings) { s.Backup = nil })).Index)
	replaced := lost.replaceKit(kitNamed("second"))
	for _, records := range [][]lifecycle.Withdrawal{turnedOff, replaced} {
		f := newKitFixture(t, first)
		f.recoverAs(ledgertest.Admin)
		f.ok(&command.ReapplyWithdrawals{Records: records})
		if b := f.l.View().Cluster().Settings.Backup; b != nil {
			t.Errorf("after %s, backups are encrypted to %q", &records[0], b.Recipients)
		}
	}
}

func TestFormerKitKeys(t *testing.T) {
	first, second := kitNamed("first"), kitNamed("second")
	f := newKitFixture(t, first)
	for _, kits := range [][2]*lifecycle.Kit{{first, second}, {second, first}} {
		former, next := kits[0], kits[1]
		f.replaceKit(next)
		want := []string{former.RecoveryKeySHA256, former.BackupRecipient}
		slices.Sort(want)
		if got := f.l.View().Cluster().FormerKitKeys; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRecoverySignerStaysAdminUntilConfirmation(t *testing.T) {
	kit := kitNamed("first")
	lost, demoted := newKitFixture(t, kit), command.RecoveryAdmin(kit)
	demoted.Grants = []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}
	reapply := &command.ReapplyWithdrawals{Records: lost.recordsOfEntry(lost.ok(&command.AddPrincipal{Principal: demoted, Replace: true}).Index)}
	for signer, staysAdmin := range map[string]bool{lifecycle.RecoveryAdminName: true, ledgertest.Admin: false} {
		f := newKitFixture(t, kit)
		f.recoverAs(signer)
		g := f.ok(reapply).Groups[0]
		if isAdmin := slices.Contains(f.l.View().RestoreKeys(), kit.RecoveryKeySHA256); isAdmin != staysAdmin || g.NeedsReview() != staysAdmin {
			t.Errorf("after a recovery by %s: admin %t, %+v", signer, isAdmin, g)
		}
	}
}

func TestRevokedRecoverySignerLosesAdminRole(t *testing.T) {
	f := newKitFixture(t, kitNamed("first"))
	alice := approver("alice", ed25519Key("alice"))
	alice.Principal.Grants = append(alice.Principal.Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"})
	f.ok(alice)
	f.ok(f.settings(func(s *lifecycle.Settings) {
		s.Approvals = allRules()
		for i := range s.Approvals {
			s.Approvals[i].Approvers, s.Approvals[i].Needs = []string{"alice"}, 1
		}
	}))
	f.recoverAs("alice")
	f.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.PrincipalRevoked, Name: "alice"}}})
	if p := f.l.View().Principal("alice"); p.RevokedAt != 0 || len(p.Grants) != 1 || p.Grants[0].Role != lifecycle.Approver {
		t.Errorf("got %+v, want only an approver", p)
	}
}
