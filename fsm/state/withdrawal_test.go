package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Every command is in one of these lists. Before adding one to mayWithdraw, make sure that
// detectWithdrawals sees its rows and that reapply handles its records.
var (
	mayWithdraw = strings.Fields(`
		SetSettings JoinNode SetNodeRoles SetNodeStatus ReportSeal LiftSeal BeginEpoch ReapplyWithdrawals
		BindInstance ActivateVersion SuspendVersion ResumeVersion DeactivateVersion WithdrawVersion
		Revoke Replace RollBack SkipGate BeginErasure SetPolicy CloseTransfer
		AddPrincipal RevokePrincipal RevokeToken AddIDP RemoveIDP RecordIDPKeys
		ChangeAccount RecordAuthorization RotateACMESecret
		Approve RejectProposal WithdrawProposal ExecuteProposal BreakGlass
		UpdateConsumer RetireConsumer EnrolConsumer
		SetIssuer SetProfile DropProfile ImportCRL RecordIssued IssueCertificates GatherIssuance
		RevokeCertificates ReleaseCertificates GatherRevocations AbandonIntents RevokeUnrecorded`)
	neverWithdraws = strings.Fields(`
		Init AdvanceClock RaiseFormat MarkCheckpoint RecordCheckpoint NoteDelivered AddJoinToken UpdateNode
		CreateKey PrepareVersion PlanInstances ReportCondition PublishVersion AdmitInstance
		ScheduleDestroy ConfirmErased ConfirmPurpose ShareKey AnnounceTransportKey DealKey ConfirmCleanup
		AddToken AddAccount RecordFenced RecordSettled RecordSignatures ReportTally AcknowledgeJournalLoss
		OpenProposal ExpireProposals RegisterConsumer RecordConfirmations LapseConfirmations WaiveConsumer
		PauseRotation ResumeRotation NoteWaiting RotateGossipKey ConfirmRecovery RecordLostVersions
		CreateIssuer BindCACert CrossSignRoot MoveIssuer AuthorizeImport ImportCertificates IssueIntents PruneRevoked WarnExpiring
		ReserveUnstored AllocateCRL BindResponder AnnounceResponder
		ArchiveHistory ReleaseArchive DeleteArchive CollectTokens`)
)

func TestEveryCommandIsClassified(t *testing.T) {
	for n := range 1 << 16 {
		kind := command.Kind(n)
		if command.New(kind) != nil && slices.Contains(mayWithdraw, kind.String()) == slices.Contains(neverWithdraws, kind.String()) {
			t.Errorf("add %s to either mayWithdraw or neverWithdraws", kind)
		}
	}
}

// checkWithdrawals verifies the classification against every command that a fixture applies.
func (f *fixture) checkWithdrawals(body command.Body, index uint64) {
	f.Helper()
	v, records := f.l.View(), 0
	withdrew := v.LastWithdrawal() == index
	if withdrew && !slices.Contains(mayWithdraw, body.Kind().String()) {
		f.Errorf("%s withdrew trust but is not in mayWithdraw", body.Kind())
	}
	err := v.Withdrawals(index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
		if err := command.CheckWithdrawal(w); err != nil {
			f.Errorf("%s: invalid record %s: %v", body.Kind(), w, err)
		}
		records++
		return true
	})
	if err != nil || v.Cluster().Format >= command.Format5 && withdrew != (records > 0) {
		f.Errorf("%s: withdrew = %t, but got %d records, %v", body.Kind(), withdrew, records, err)
	}
	for _, fence := range v.OpenFences() {
		// These may open a fence only to expire leases or cached authentications.
		refreshes := []string{state.EventClusterSettingsChanged, state.EventEpochChanged, state.EventIDPAdded,
			state.EventIDPChanged, state.EventPrincipalAdded, state.EventPrincipalChanged}
		nothingLeft := fence.Cause == state.EventKeyReplaced && len(fence.Versions) == 0
		if fence.Index == index && !withdrew && !nothingLeft && !slices.Contains(refreshes, fence.Cause) {
			f.Errorf("%s opened a fence for %s without a withdrawal record", body.Kind(), fence.Cause)
		}
	}
}

func TestEveryWithdrawalKindIsHandled(t *testing.T) {
	f := newFixture(t)
	for _, kind := range lifecycle.WithdrawalKinds {
		if state.EventFor(kind) == "" {
			t.Errorf("no event reports %s", kind)
		}
		w := lifecycle.Withdrawal{Kind: kind, Key: "missing", Version: 1, Reason: lifecycle.Superseded}
		if kind == lifecycle.CertificateRevoked || kind == lifecycle.CertificateReleased {
			w.Certificate = &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{Serial: "02"}}
		}
		o := state.DryRun(f.l.View(), f.l.Command(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{w}}))
		if o.OK() == kind.Lifts() || o.OK() && o.Groups[0].Code == state.Unsupported {
			t.Errorf("reapply %s: %+v", kind, o)
		}
	}
}

func TestWithdrawalsAcrossFormats(t *testing.T) {
	f := newFixtureWithFormat(t, 3)
	start := f.l.View().Position().Index
	for i, name := range []string{"three", "four", "five"} {
		if i > 0 {
			f.l.Rows().Ascend(state.TableWithdrawals, "", func(string, []byte) bool {
				t.Fatal("a frozen format stores a record")
				return false
			})
			f.ok(&command.RaiseFormat{Format: uint64(3 + i)})
		}
		f.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
		if o := f.ok(&command.RevokePrincipal{Name: name}); f.l.View().LastWithdrawal() != o.Index {
			t.Errorf("format %s: LastWithdrawal missed the revocation", name)
		}
	}
	var got []string
	err := f.l.View().Withdrawals(start, func(_ uint64, w *lifecycle.Withdrawal) bool {
		got = append(got, w.Name)
		return true
	})
	if want := []string{"three", "four", "five"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
