package state_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func kitNamed(name string) *lifecycle.Kit {
	escrow := []byte("escrow key of " + name)
	return &lifecycle.Kit{RecoveryKeySHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(name))), BackupRecipient: "age1" + name,
		EscrowKey: escrow, EscrowKeySHA256: fmt.Sprintf("%x", sha256.Sum256(escrow))}
}

func hashesOnly(kit *lifecycle.Kit) *lifecycle.Kit {
	hashes := *kit
	hashes.EscrowKey = nil
	return &hashes
}

func (f *fixture) recording(kit *lifecycle.Kit) *command.SetSettings {
	return &command.SetSettings{Settings: f.l.View().Cluster().Settings, Kit: kit}
}

func TestKitEscrowKey(t *testing.T) {
	first, second := kitNamed("first"), kitNamed("second")
	f := newFixtureWithFormat(t, command.Format9)
	expect := func(after string, want []byte) {
		t.Helper()
		if got := f.l.View().Cluster().EscrowKey(); !bytes.Equal(got, want) {
			t.Errorf("after %s, the escrow key is %q, want %q", after, got, want)
		}
	}
	f.no(state.FormatTooLow, f.recording(first))
	f.ok(f.recording(hashesOnly(first)))
	f.ok(&command.RaiseFormat{Format: command.Format10})
	expect("the raise", nil)

	mismatched := hashesOnly(first)
	mismatched.EscrowKey = second.EscrowKey
	f.no(state.Invalid, f.recording(mismatched))
	f.ok(f.recording(first))
	expect("recording it", first.EscrowKey)
	f.ok(f.recording(nil))
	f.ok(f.recording(hashesOnly(first)))
	expect("recording the same hashes", first.EscrowKey)
	f.ok(f.recording(hashesOnly(second)))
	expect("recording another kit's hashes", nil)
}

func TestKitNeedsBothApprovals(t *testing.T) {
	withRules := func(format uint64, custody, cluster string) *fixture {
		f := newFixtureWithFormat(t, format)
		for _, name := range approverNames {
			f.ok(approver(name, ed25519Key(name)))
		}
		f.ok(f.settings(func(s *lifecycle.Settings) {
			s.Approvals = []lifecycle.ApprovalRule{
				{Verb: lifecycle.ApproveCluster, Needs: 1, Approvers: []string{cluster}},
				{Verb: lifecycle.ApprovePrincipals, Needs: 1, Approvers: []string{cluster}},
				{Verb: lifecycle.ApproveCustody, Needs: 1, Approvers: []string{custody}},
			}
		}))
		return f
	}
	for _, order := range [][]string{{"alice", "bob"}, {"bob", "alice"}} {
		f := withRules(command.Format10, "alice", "bob")
		record := f.recording(kitNamed("first"))
		f.no(state.ApprovalRequired, record)
		f.ok(f.opening(1, record))
		f.approvedBy(1, order[0])
		f.no(state.NotApproved, f.execution(1, record))
		f.approvedBy(1, order[1])
		f.ok(f.execution(1, record))
		if f.l.View().Cluster().EscrowKey() == nil {
			t.Error("the approved kit was not recorded")
		}
	}
	f := withRules(command.Format9, "alice", "bob")
	f.ok(f.recording(hashesOnly(kitNamed("first"))))
}

func TestInitWithKit(t *testing.T) {
	f := &fixture{TB: t, l: ledgertest.New(t)}
	first := genesis()
	first.Kit, first.Format = kitNamed("first"), command.Format9
	f.no(state.FormatTooLow, first)
	first.Format = command.Format10
	f.ok(first)
	v := f.l.View()
	if !bytes.Equal(v.Cluster().EscrowKey(), first.Kit.EscrowKey) || !slices.Contains(v.RestoreKeys(), first.Kit.RecoveryKeySHA256) {
		t.Errorf("kit %+v, keys that authorize a restore %q", v.Cluster().Kit, v.RestoreKeys())
	}

	revoke := &command.RevokePrincipal{Name: first.Admin.Name}
	if o := f.as(first.Admin.Name, revoke); o.Code != state.IllegalTransition {
		t.Errorf("revoking the last admin outside the kit: %+v", o)
	}
	if o := f.as(lifecycle.RecoveryAdminName, revoke); !o.OK() {
		t.Errorf("revoking it with the kit: %+v", o)
	}
}

func TestEarlierRecoveryAdminCountsAsAnAdmin(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format9)
	kit := hashesOnly(kitNamed("first"))
	f.ok(f.recording(kit))
	f.ok(&command.AddPrincipal{Principal: command.RecoveryAdmin(kit)})
	f.l.Clock().Advance(time.Second)
	f.ok(&command.RaiseFormat{Format: command.Format10})
	f.ok(&command.RevokePrincipal{Name: ledgertest.Admin})
}
