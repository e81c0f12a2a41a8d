package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// unsigned proposes a step as the cluster itself, and checks its outcome.
func (f *fixture) unsigned(want state.Code, body command.Body) {
	f.Helper()
	cmd := f.l.Command(body)
	cmd.Header.Actor = "system"
	o, err := f.l.Propose(f.Context(), cmd)
	if err != nil || o.Code != want {
		f.Fatalf("%s: outcome %q (%s), error %v; want %q", body.Kind(), o.Code, o.Detail, err, want)
	}
}

// requireSignaturesWithClock first makes a node with a key the only voter, so that pass can sign the time.
func (f *fixture) requireSignaturesWithClock() {
	f.Helper()
	const name = "timekeeper"
	id := ledgertest.KeyedNodeID(name)
	f.ok(&command.AddJoinToken{ID: name, MACKey: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour)})
	f.ok(&command.JoinNode{TokenID: name, Node: ledgertest.Record(id, name)})
	f.ok(&command.SetNodeRoles{ID: id, Voter: true})
	f.ok(&command.SetNodeRoles{ID: f.nodes[0], Signer: true})
	f.l.RequireSignatures(f)
}

func TestUnsignedRotationMustBeDue(t *testing.T) {
	f := newFixture(t).active(1)
	f.requireSignaturesWithClock()
	next := func(nodes ...lifecycle.NodeID) *command.PrepareVersion {
		return &command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, nodes...)}
	}
	f.pass(policy().RotateEvery - policy().Lead - 1)
	f.unsigned(state.SignatureRequired, next(f.nodes...))
	f.pass(1)
	shared := next(f.nodes...)
	shared.Sharing = &command.Sharing{Provenance: lifecycle.Dealt}
	f.unsigned(state.SignatureRequired, shared)
	f.unsigned(state.Conflict, next(f.nodes[0]))
	f.ok(&command.PauseRotation{Key: ci, Reason: "a verifier is down"})
	f.unsigned(state.RotationPaused, next(f.nodes...))
	f.signed(&command.ResumeRotation{Key: ci})
	f.unsigned(state.OK, next(f.nodes...))

	f.ok(&command.SuspendVersion{Key: ci, Version: 2})
	third := &command.PrepareVersion{Key: ci, Version: 3, Instances: intents(ci, 3, f.nodes...)}
	f.unsigned(state.RotationOpen, third)
	f.ok(revoke(lifecycle.KeyCompromise))
	f.unsigned(state.SignatureRequired, third)
}

func TestUnsignedRotationNeedsASchedule(t *testing.T) {
	f, manual := newFixture(t).active(1), policy()
	manual.RotateEvery = 0
	f.ok(&command.SetPolicy{Key: ci, Policy: manual})
	f.requireSignaturesWithClock()
	f.pass(policy().RotateEvery)
	f.unsigned(state.SignatureRequired, &command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, f.nodes...)})
}

func TestUnsignedStepsFollowThePolicy(t *testing.T) {
	f := newFixture(t).active(1).bound(2)
	f.requireSignaturesWithClock()
	activate, withdraw := &command.ActivateVersion{Key: ci, Version: 2}, &command.WithdrawVersion{Key: ci, Version: 1}
	destroy := func(wait lifecycle.Milliseconds) command.Body {
		return &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: f.l.Clock().At().Add(wait)}
	}
	f.unsigned(state.NotPublished, activate)
	f.unsigned(state.OK, &command.PublishVersion{Key: ci, Version: 2})
	f.unsigned(state.LeadNotPassed, activate)
	f.unsigned(state.SignatureRequired, &command.ActivateVersion{Key: ci, Version: 2, Early: true, Comment: "now"})
	f.pass(policy().Lead)
	f.unsigned(state.OK, activate)

	f.unsigned(state.WaitNotPassed, withdraw)
	f.unsigned(state.SignatureRequired, destroy(policy().DestroyWait))
	f.pass(policy().VerifyWindow)
	f.unsigned(state.OK, withdraw)
	erase := &command.BeginErasure{Key: ci, Version: 1}
	f.unsigned(state.IllegalTransition, erase)
	f.unsigned(state.WaitNotPassed, destroy(policy().DestroyWait-1))
	f.unsigned(state.OK, destroy(policy().DestroyWait))
	f.unsigned(state.WaitNotPassed, erase)
	f.pass(policy().DestroyWait)
	f.unsigned(state.OK, erase)
}

func TestUnsignedDestructionNeedsARetiredVersion(t *testing.T) {
	keep := policy()
	keep.DestroyRetired = false
	for name, change := range map[string][]command.Body{
		"revoked":         {revoke(lifecycle.KeyCompromise, 1)},
		"paused":          {&command.PauseRotation{Key: ci, Reason: "audit"}},
		"destroy_retired": {&command.SetPolicy{Key: ci, Policy: keep}},
		"cancelled":       {&command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: command.MaxInstant}, &command.ScheduleDestroy{Key: ci, Version: 1, Cancel: true}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t).deactivated(1)
			f.pass(policy().VerifyWindow)
			f.ok(&command.WithdrawVersion{Key: ci, Version: 1})
			for _, body := range change {
				f.ok(body)
			}
			f.l.RequireSignatures(t)
			f.unsigned(state.SignatureRequired, &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: command.MaxInstant})
		})
	}
}

func TestUnsignedInstancesFollowCustody(t *testing.T) {
	f := newFixture(t)
	f.ok(newKey(ci, f.nodes[0]))
	f.ok(bind(ci, 1, f.nodes[0]))
	f.ok(&command.ActivateVersion{Key: ci, Version: 1})
	f.pass(lifecycle.Day)
	f.ok(&command.PlanInstances{Key: ci, Version: 1, Instances: intents(ci, 1, f.nodes[1])})
	f.ok(bind(ci, 1, f.nodes[1]))
	single := newKey("single", f.nodes[0])
	single.Custody, single.Node = lifecycle.Singleton, f.nodes[0]
	f.ok(single)
	f.l.RequireSignatures(t)

	f.unsigned(state.NotReady, &command.PublishVersion{Key: "single", Version: 1})
	f.unsigned(state.SignatureRequired, &command.PlanInstances{Key: "single", Version: 1, Instances: intents("single", 1, f.nodes[1])})
	f.unsigned(state.OK, &command.PlanInstances{Key: ci, Version: 1, Instances: intents(ci, 1, f.nodes[2])})
	admit := &command.AdmitInstance{Key: ci, Version: 1, Node: f.nodes[1]}
	f.unsigned(state.LeadNotPassed, admit)
	f.pass(policy().Lead)
	f.unsigned(state.OK, admit)
}

func TestUnsignedReleaseEndsOnlyADrain(t *testing.T) {
	f := newFixture(t)
	f.requireSignaturesWithClock()
	release := &command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Member}
	drain := func() command.Body {
		return &command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Quarantined, Until: f.l.Clock().At().Add(lifecycle.Hour)}
	}
	f.ok(drain())
	f.pass(lifecycle.Hour - 1)
	f.unsigned(state.SignatureRequired, release)
	f.pass(1)
	f.unsigned(state.OK, release)

	f.ok(&command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Quarantined})
	f.unsigned(state.IllegalTransition, drain())
	f.pass(lifecycle.Day)
	f.unsigned(state.SignatureRequired, release)
}

func TestUnsignedRemovalNeedsAnOpenJoinToken(t *testing.T) {
	f := newFixture(t)
	token := func(id string, replaces lifecycle.NodeID) *command.AddJoinToken {
		return &command.AddJoinToken{ID: id, PublicKey: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour), Place: lifecycle.Place{Replaces: replaces}}
	}
	remove := func(node int) command.Body {
		return &command.SetNodeStatus{ID: f.nodes[node], Status: lifecycle.Removed}
	}
	f.ok(&command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Quarantined})
	f.ok(&command.SetNodeStatus{ID: f.nodes[2], Status: lifecycle.Quarantined})
	f.l.RequireSignatures(t)
	f.unsigned(state.SignatureRequired, remove(2))
	f.signed(token("first-token", f.nodes[2]))
	f.unsigned(state.SignatureRequired, remove(1))
	f.pass(2 * lifecycle.Hour)
	f.unsigned(state.TokenExpired, remove(2))
	f.signed(token("second-token", f.nodes[2]))
	f.unsigned(state.OK, remove(2))
}

func TestUnsignedRotationReplacesLostHolders(t *testing.T) {
	p := newPKI(t)
	intermediate := newIssuer(ci, lifecycle.IssuingIssuer, root, p.nodes...)
	intermediate.Key.Custody, intermediate.Key.Sharing = lifecycle.Shared, escrowed()
	p.ok(intermediate)
	p.completeTransfers(1)
	p.ok(&command.ActivateVersion{Key: ci, Version: 1})
	p.l.RequireSignatures(t)
	next := &command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, p.nodes...)}
	p.unsigned(state.SignatureRequired, next)
	p.ok(&command.Revoke{Key: ci, Node: p.nodes[2], Reason: lifecycle.CessationOfOperation})
	p.unsigned(state.OK, next)
}

func TestUnsignedRotationKeepsOtherSharedKeys(t *testing.T) {
	f := newFixture(t)
	f.ok(newDealtKey(ci, f.nodes...))
	f.completeTransfers(1)
	f.ok(&command.ActivateVersion{Key: ci, Version: 1})
	f.l.RequireSignatures(t)
	f.ok(&command.Revoke{Key: ci, Node: f.nodes[2], Reason: lifecycle.CessationOfOperation})
	f.unsigned(state.SignatureRequired, &command.PrepareVersion{Key: ci, Version: 2, Instances: intents(ci, 2, f.nodes...)})
}

// proposingFixture has approval rules for everything, and an admin who can sign.
func proposingFixture(t *testing.T) *fixture {
	p := newPKI(t)
	p.deactivated(1)
	for _, name := range approverNames {
		p.ok(approver(name, ed25519Key(name)))
	}
	p.ok(operatorOf(string(ci)))
	p.l.RequireSignatures(t)
	p.fixture.signed(p.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	return p.fixture
}

func operatorOf(keys ...string) *command.AddPrincipal {
	c := &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "op", Kind: lifecycle.Person, Certs: []string{ledgertest.KeyHash(ledgertest.PrincipalKey("op"))},
		Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}}
	for _, glob := range keys {
		c.Principal.Grants = append(c.Principal.Grants, lifecycle.Grant{Role: lifecycle.Operator, Keys: glob})
	}
	return c
}

func TestExecutedProposalKeepsItsPlan(t *testing.T) {
	f := proposingFixture(t)
	issuer := func(nodes ...lifecycle.NodeID) *command.CreateIssuer {
		return newIssuer("edge", lifecycle.IssuingIssuer, root, nodes...)
	}
	f.signed(f.opening(1, issuer(f.nodes[:2]...)))
	f.unsigned(state.NotApproved, f.execution(1, issuer(f.nodes[:2]...)))
	f.approvedBy(1, approverNames[:2]...)
	f.unsigned(state.SignatureRequired, f.execution(1, issuer(f.nodes...)))
	otherID := issuer(f.nodes[:2]...)
	otherID.Key.Instances[0].CKAID = ledgertest.CKAID("another object")
	f.unsigned(state.SignatureRequired, f.execution(1, otherID))
	f.unsigned(state.SignatureRequired, f.execution(1, &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: command.MaxInstant}))
	f.unsigned(state.OK, f.execution(1, issuer(f.nodes[0])))
}

func TestExecutedProposalNeedsItsRequestersPermission(t *testing.T) {
	for want, keys := range map[state.Code][]string{state.OK: {string(ci)}, state.Denied: nil} {
		f := proposingFixture(t)
		destroy := func() command.Body {
			return &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: f.l.Clock().At().Add(policy().DestroyWait)}
		}
		if o := f.propose(f.l.SignedCommand(t, "op", ledgertest.PrincipalKey("op"), f.opening(1, destroy()))); !o.OK() {
			t.Fatal(o.Err())
		}
		f.approvedBy(1, approverNames[:2]...)
		roles := operatorOf(keys...)
		roles.Replace = true
		f.ok(roles)
		f.pass(lifecycle.Hour)
		f.unsigned(want, f.execution(1, destroy()))
	}
}

func TestUnsignedAccountNeedsACME(t *testing.T) {
	p := newPKI(t)
	p.active(1)
	p.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "all", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}})
	p.l.RequireSignatures(t)
	p.unsigned(state.IssuerNotFound, account("binding-1", "all"))
	p.fixture.signed(p.acme("server"))
	p.unsigned(state.Denied, account("binding-1", ledgertest.Admin))
	p.unsigned(state.OK, account("binding-1", "all"))
	for key, want := range map[lifecycle.KeyID]state.Lack{corp: 0, root: state.LacksToken, ci: state.LacksToken} {
		if got := p.l.View().RightToSign(state.SigningRequest{Node: p.nodes[0], Key: key, Principal: "all", TokenID: "binding-1"}).Lacks; got != want {
			t.Errorf("with %s the account lacks %b, want %b", key, got, want)
		}
	}
	rekey := &command.ChangeAccount{ID: "binding-1", SPKI: []byte("another key")}
	p.unsigned(state.OK, rekey)
	p.fixture.signed(p.acme())
	p.unsigned(state.IssuerNotFound, rekey)
}

func TestUnsignedCleanupWaitsForExpiry(t *testing.T) {
	p := withArchive(newPKI(t))
	old := p.issued("old.test", "web-01")
	p.pass(100 * lifecycle.Day)
	p.mustSystem(archiveCerts(true, old.serial))
	file := p.release(lifecycle.CertificateArchive)
	revoked := p.issued("new.test", "web-01")
	p.ok(revokeCert(lifecycle.Superseded, revoked.serial))
	p.requireSignaturesWithClock()

	p.unsigned(state.AlreadyExists, &command.PruneRevoked{Serials: []lifecycle.Serial{revoked.serial}})
	p.unsigned(state.AlreadyExists, archiveCerts(true, revoked.serial))
	remove := &command.DeleteArchive{Number: file.ID.Number, BackedUpBy: p.nodes[0]}
	p.unsigned(state.WaitNotPassed, remove)
	p.fixture.signed(p.settings(func(s *lifecycle.Settings) { s.CertificateRetention = 71 * lifecycle.Day }))
	p.unsigned(state.WaitNotPassed, remove)
	p.pass(2 * lifecycle.Day)
	p.unsigned(state.OK, remove)
}
