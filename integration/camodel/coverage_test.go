package camodel

import (
	"fmt"
	"go/parser"
	"go/token"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
)

// modelledKinds are the commands that the fixed seeds must commit.
var modelledKinds = strings.Fields(`
	CreateIssuer SetIssuer BindCACert CrossSignRoot MoveIssuer ImportCRL ImportParentCRL SetProfile
	PrepareVersion PlanInstances BindInstance PublishVersion ActivateVersion AdmitInstance SkipGate RollBack
	SuspendVersion ResumeVersion DeactivateVersion WithdrawVersion Revoke Replace
	ScheduleDestroy BeginErasure ConfirmErased ShareKey AnnounceTransportKey DealKey
	IssueIntents RecordIssued IssueCertificates ReserveUnstored
	RevokeCertificates GatherRevocations ReleaseCertificates PruneRevoked
	AllocateCRL AnnounceResponder BindResponder RegisterConsumer RecordConfirmations
	RaiseFormat SetNodeStatus BeginEpoch RecordLostVersions ReapplyWithdrawals ConfirmRecovery`)

// otherKinds are the remaining commands, by the reason why the model needs no operation for them.
var otherKinds = map[string]string{
	"concerns the cluster or its log": `Init AdvanceClock MarkCheckpoint RecordCheckpoint SetSettings Migrate RequireSignatures
		NoteDelivered AddJoinToken JoinNode UpdateNode SetNodeRoles RecordFenced RecordSettled RecordSignatures
		ReportTally RotateGossipKey RotateACMESecret AcknowledgeJournalLoss ArchiveHistory ReleaseArchive DeleteArchive`,
	"concerns callers and their credentials": `AddPrincipal RevokePrincipal AddToken RevokeToken CollectTokens AddAccount AuthorizeBinding
		ChangeAccount AddIDP RemoveIDP RecordIDPKeys RecordAuthorization RevokeSources RecordLogin DropProfile
		RenewVaultLogin RevokeVaultLogin`,
	"delays or carries another command": `OpenProposal Approve RejectProposal WithdrawProposal ExecuteProposal
		ExpireProposals OpenChangeSet BreakGlass GatherIssuance SetPolicy PauseRotation ResumeRotation WaiveConsumer`,
	"is a note, or concerns one consumer": `ConfirmPurpose NoteWaiting WarnExpiring UpdateConsumer RetireConsumer
		EnrolConsumer LapseConfirmations RecordSamples OfferTestCertificates RevokeTestCertificates`,
	"reports on a key store, which the model replaces": `ReportCondition ReportSeal LiftSeal CloseTransfer ConfirmCleanup RegisterTransportKey`,
	"concerns certificates that no caller received":    `AbandonIntents RevokeUnrecorded`,
	"cannot create or certify a CA":                    `CreateKey AuthorizeImport ImportCertificates`,
}

// variants are the cases of operations that the fixed seeds must reach.
var variants = strings.Fields(`singleton distributed shared escrow imported adopted same-subject mutual
	import-root import-own-subordinate import-parent-later revoke-other-cert loaded
	outside-root-expires outside-root-expires-without-kit chain-ends-first late-leaf accepts-revoked accepts-leaked
	repeats-constraint widens move-with-inherited-limits renewal-forbidden status-warning uncertifiable
	settings-announced renewal-forbidden-by-settings revoke-by-node
	exact-count-for-set exact-count-for-move exact-count-for-cross-sign compromise-revokes-key keeps-root-version`)

// limitVerdicts must each be the cause of a refusal, of a warning about a cross-signer, and of a status.
var limitVerdicts = []verdict{badName, badPurpose, tooLong}

func checkCoverage(t *testing.T, done map[string]int) {
	want := slices.Concat(modelledKinds, variants)
	for _, op := range operations {
		want = append(want, op.name)
	}
	for _, scope := range revocationScopes {
		for _, how := range keyRevocations {
			want = append(want, fmt.Sprint(scope, " ", how))
		}
	}
	for _, v := range limitVerdicts {
		want = append(want, "refused: "+string(v), "cross-signer: "+string(v), "status: "+string(v))
	}
	want = append(want, "refused by settings: "+string(badName), "refused by settings: "+string(badPurpose))
	for _, name := range want {
		if done[name] == 0 {
			t.Errorf("no seed has executed %s", name)
		}
	}
}

func TestEveryCommandIsClassified(t *testing.T) {
	count := map[string]int{}
	for _, name := range modelledKinds {
		count[name]++
	}
	for _, names := range otherKinds {
		for name := range strings.FieldsSeq(names) {
			count[name]++
		}
	}
	for kind := range command.Kind(math.MaxUint16) {
		if command.New(kind) == nil {
			continue
		}
		if n := count[kind.String()]; n != 1 {
			t.Errorf("%s is listed %d times: if it concerns CAs, add an operation and list it in modelledKinds; otherwise list it in otherKinds", kind, n)
		}
		delete(count, kind.String())
	}
	for name := range count {
		t.Errorf("%s is listed, but is no command", name)
	}
}

func TestValidatorIsIndependent(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "validator_test.go", nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range file.Imports {
		if path := spec.Path.Value; strings.Contains(path, ".") && path != strconv.Quote("golang.org/x/crypto/ocsp") {
			t.Errorf("the validator imports %s", path)
		}
	}
}
