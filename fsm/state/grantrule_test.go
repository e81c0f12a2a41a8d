package state_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// exemptKinds has every kind that needs the approvals of neither principal.write nor cluster.write, by reason.
var exemptKinds = map[string]string{
	"it withdraws trust": `SuspendVersion DeactivateVersion WithdrawVersion Revoke Replace RollBack CloseTransfer RevokePrincipal RevokeToken
		RevokeSources RemoveIDP ReportSeal RetireConsumer LapseConfirmations ReapplyWithdrawals ImportCRL ImportParentCRL RevokeCertificates
		GatherRevocations RevokeUnrecorded RevokeTestCertificates AbandonIntents RotateGossipKey RotateACMESecret RevokeVaultLogin`,
	"it is about a key, a CA, a profile or a certificate, whose own rules apply": `CreateKey PrepareVersion ActivateVersion ResumeVersion
		ScheduleDestroy SetPolicy ConfirmPurpose ShareKey DealKey PauseRotation ResumeRotation SkipGate WaiveConsumer ConfirmRecovery BindCACert
		SetProfile DropProfile CrossSignRoot MoveIssuer AuthorizeImport ImportCertificates ReleaseCertificates`,
	"it uses a role or a secret that was approved": `JoinNode EnrolConsumer AddAccount ChangeAccount RecordAuthorization RecordLogin RenewVaultLogin
		RecordConfirmations RecordSamples IssueIntents RecordIssued GatherIssuance IssueCertificates ReserveUnstored OfferTestCertificates`,
	"it stops a member or lets it continue, and adds none": `SetNodeStatus LiftSeal`,
	"nodes do it by themselves, or it only records something": `AdvanceClock RaiseFormat Migrate RequireSignatures MarkCheckpoint RecordCheckpoint NoteDelivered
		UpdateNode PlanInstances BindInstance ReportCondition PublishVersion AdmitInstance BeginErasure ConfirmErased AnnounceTransportKey RegisterTransportKey
		ConfirmCleanup RecordIDPKeys RecordFenced RecordSettled RecordSignatures ReportTally NoteWaiting RecordLostVersions PruneRevoked
		WarnExpiring AllocateCRL BindResponder AnnounceResponder AcknowledgeJournalLoss ArchiveHistory ReleaseArchive DeleteArchive CollectTokens`,
	"no cluster exists that could approve it": `Init BeginEpoch`,
	"it is a step of an approval":             `OpenProposal OpenChangeSet Approve RejectProposal WithdrawProposal ExecuteProposal ExpireProposals BreakGlass`,
}

// underGrantRules returns a cluster that has only the two rules that every cluster with rules has.
func underGrantRules(t *testing.T, format uint64) *fixture {
	f := newFixtureWithFormat(t, format).active(1)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(serviceWith("release", lifecycle.Signer))
	f.ok(serviceWith("monitor", lifecycle.Auditor))
	f.ok(&command.RegisterConsumer{Consumer: advisoryConsumer("web")})
	f.ok(&command.SetNodeRoles{ID: f.nodes[2]})
	f.ok(f.settings(setGrantRules))
	return f
}

func setGrantRules(s *lifecycle.Settings) {
	s.Approvals = []lifecycle.ApprovalRule{
		{Verb: lifecycle.ApprovePrincipals, Needs: 1, Approvers: []string{"alice"}},
		{Verb: lifecycle.ApproveCluster, Needs: 1, Approvers: []string{"bob"}},
	}
}

func serviceWith(name string, role lifecycle.Role) *command.AddPrincipal {
	return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: role, Keys: "*"}}}}
}

func advisoryConsumer(name string) command.ConsumerRecord {
	return command.ConsumerRecord{Name: name, Owner: "web", Class: lifecycle.Advisory, Expect: 1, Keys: []lifecycle.KeyID{ci}, Lifetime: lifecycle.Day}
}

func (f *fixture) hourTokenFor(principal string) *command.AddToken {
	return &command.AddToken{ID: "token-of-" + principal, Principal: principal, Hash: bytes.Repeat([]byte(principal), 32)[:32], ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)}
}

func (f *fixture) voterJoinToken() *command.AddJoinToken {
	return &command.AddJoinToken{ID: "join-token", PublicKey: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(10 * lifecycle.Minute),
		Place: lifecycle.Place{Vote: lifecycle.VoteSoon, Signer: true}}
}

// grants returns commands that give access, by the rule that they need from format 10 on.
func (f *fixture) grants() map[lifecycle.ApprovalVerb][]command.Body {
	soon := f.l.Clock().At().Add(lifecycle.Hour)
	enrolment := command.Enrolment{Hash: make([]byte, 32), ExpiresAt: soon}
	withKey := serviceWith("monitor", lifecycle.Auditor)
	withKey.Replace, withKey.Principal.SSHKeys = true, []string{ed25519Key("monitor").line()}
	challenges := lifecycle.IssuerTerms{ACMEChallenges: &lifecycle.ACMEChallenges{Types: []string{"dns-01"}, Principal: "release"}}
	return map[lifecycle.ApprovalVerb][]command.Body{
		lifecycle.ApprovePrincipals: {
			f.hourTokenFor("release"), f.hourTokenFor("monitor"), f.hourTokenFor("alice"), withKey, serviceWith("new", lifecycle.Auditor), github(idpKey("a")),
			&command.RegisterConsumer{Consumer: advisoryConsumer("new"), Enrolment: enrolment},
			&command.UpdateConsumer{Consumer: advisoryConsumer("web"), Enrolment: &enrolment},
			&command.AuthorizeBinding{Principal: "release", Issuer: "corp", ExpiresAt: soon},
			&command.CreateIssuer{Of: lifecycle.RootIssuer, Key: command.CreateKey{Name: "corp"}, Terms: challenges},
			&command.SetIssuer{Issuer: "corp", Terms: challenges},
		},
		lifecycle.ApproveCluster: {
			f.voterJoinToken(),
			&command.SetNodeRoles{ID: f.nodes[2], Voter: true},
			&command.SetNodeRoles{ID: f.nodes[2], Signer: true},
			&command.SetNodeRoles{ID: f.nodes[2], Vote: lifecycle.VoteSpare},
			f.settings(func(s *lifecycle.Settings) { s.MaxTokenTTL = lifecycle.Day }),
		},
	}
}

// A new kind fails here until it needs approval, or has a reason why it needs none.
func TestEveryKindIsGovernedOrExempt(t *testing.T) {
	f, released := underGrantRules(t, command.MaxFormat), underGrantRules(t, command.Format9)
	decided := map[string]bool{}
	for verb, bodies := range f.grants() {
		for _, body := range bodies {
			decided[body.Kind().String()] = true
			if rule := f.l.View().RuleFor(body); rule == nil || rule.Verb != verb {
				t.Errorf("%s %+v has the rule %+v, want that for %s", body.Kind(), body, rule, verb)
			}
			if _, _, _, ok := command.IntentOf(body); !ok {
				t.Errorf("%s needs approval, and cannot be proposed", body.Kind())
			}
			if rule := released.l.View().RuleFor(body); rule != nil {
				t.Errorf("%s needs the approvals of %s in a released format", body.Kind(), rule.Verb)
			}
		}
	}
	for reason, names := range exemptKinds {
		for _, name := range strings.Fields(names) {
			if decided[name] {
				t.Errorf("%s is listed twice: %s", name, reason)
			}
			decided[name] = true
		}
	}
	for kind := range command.Kind(math.MaxUint16) {
		if command.New(kind) != nil && !decided[kind.String()] {
			t.Errorf("%s: give it an approval rule and add it to grants, or add it to exemptKinds", kind)
		}
	}
}

func TestReleasedFormatRefusesProposalsOfNewGrants(t *testing.T) {
	f := underGrantRules(t, command.Format9)
	f.no(state.FormatTooLow, f.opening(1, f.hourTokenFor("release")))
	f.no(state.FormatTooLow, f.opening(1, f.voterJoinToken()))
	f.ok(f.hourTokenFor("release"))
}

func TestOwnTokensAndAutomaticVotesNeedNoApproval(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	f.ok(f.hourTokenFor(ledgertest.Admin))
	vote := &command.SetNodeRoles{ID: f.nodes[2], Voter: true}
	f.no(state.ApprovalRequired, vote)
	if o := f.as("system", vote); !o.OK() {
		t.Errorf("the cluster cannot assign a vote: %v", o.Err())
	}
	f.ok(&command.SetNodeRoles{ID: f.nodes[2]})
	withoutRoles := serviceWith("release", lifecycle.Signer)
	withoutRoles.Replace, withoutRoles.Principal.Grants = true, nil
	f.ok(withoutRoles)
}

func TestLifetimeOfSecretBeginsWithApproval(t *testing.T) {
	f := newFixture(t)
	f.ok(approver("alice", ed25519Key("alice")))
	f.ok(approver("bob", ed25519Key("bob")))
	f.ok(serviceWith("release", lifecycle.Signer))
	f.l.RequireSignatures(t)
	f.signed(f.settings(setGrantRules))
	token, join := f.hourTokenFor("release"), f.voterJoinToken()
	f.signed(f.opening(1, token))
	f.signed(f.opening(2, join))
	if f.l.View().Token(token.ID) != nil || f.l.View().JoinToken(join.ID) != nil {
		t.Fatal("a secret works before its approval")
	}
	f.l.Clock().Advance(90 * time.Minute) // longer than their lifetime, and within state.ClockWindow
	f.approvedBy(1, "alice")
	f.approvedBy(2, "bob")
	f.ok(f.execution(1, token))
	f.ok(f.execution(2, join))
	if got := f.l.View().Token(token.ID); got.Unsigned || got.ExpiresAt != token.ExpiresAt.Add(90*lifecycle.Minute) {
		t.Errorf("the approved token is %+v", got)
	}
	if got := f.l.View().JoinToken(join.ID); got.ExpiresAt != join.ExpiresAt.Add(90*lifecycle.Minute) {
		t.Errorf("the approved join token expires at %s", got.ExpiresAt)
	}
}

func TestApprovedPromotionIsVoidAfterRolesChange(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	promotion := &command.SetNodeRoles{ID: f.nodes[2], Signer: true}
	f.ok(f.opening(1, promotion))
	f.approvedBy(1, "bob")
	f.as("system", &command.SetNodeRoles{ID: f.nodes[2], Voter: true})
	f.no(state.IntentMismatch, f.execution(1, promotion))
}

func TestRemovalsNeverHitTheLimit(t *testing.T) {
	f := underGrantRules(t, command.MaxFormat)
	for n := range command.MaxOpenOfOne {
		f.ok(f.opening(n, serviceWith(fmt.Sprintf("n%d", n), lifecycle.Signer)))
	}
	f.no(state.LimitReached, f.opening(100, serviceWith("one-more", lifecycle.Signer)))
	withoutKey := approver("carol")
	withoutKey.Replace = true
	withOtherKey := approver("carol", ed25519Key("other"))
	withOtherKey.Replace = true
	f.no(state.LimitReached, f.opening(100, withOtherKey))
	f.no(state.ApprovalRequired, withoutKey)
	for n := range 2 * command.MaxOpenRemovals {
		f.ok(f.opening(100+n, withoutKey))
	}
	removals := slices.DeleteFunc(f.l.View().Proposals(), func(p *lifecycle.Proposal) bool { return p.Subject != "carol" })
	if len(removals) != command.MaxOpenRemovals {
		t.Errorf("%d removals are open, want %d", len(removals), command.MaxOpenRemovals)
	}
	f.status(100, lifecycle.ProposalExpired)
}
