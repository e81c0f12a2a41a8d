package state_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestTwoOfThree is a proposal's whole life.
func TestTwoOfThree(t *testing.T) {
	f := governed(t)
	f.no(state.ApprovalRequired, resume(1))
	cmd := f.request(uuid(f.l.Clock().At(), 1), "resume", f.opening(1, resume(1)))
	if o := f.propose(cmd); !o.OK() || o.Proposal != pid(1) {
		t.Fatalf("opened: %+v", o)
	}
	p := f.status(1, lifecycle.ProposalOpen)
	if p.Subject != "ci/1" || p.Key != ci || p.RequestedBy != ledgertest.Admin || p.Needs != 2 || len(p.Approvers) != 3 || p.Verb != lifecycle.ApproveResume {
		t.Errorf("proposal %+v", p)
	}
	f.refused(state.NotApproved, "system", f.execution(1, resume(1)))
	f.approvedBy(1, "alice")
	f.status(1, lifecycle.ProposalOpen)
	f.refused(state.NotApproved, "system", f.execution(1, resume(1)))
	f.approvedBy(1, "bob")
	f.status(1, lifecycle.ProposalApproved)
	f.refused(state.IntentMismatch, "system", f.execution(1, early(1)))
	f.refused(state.IntentMismatch, "system", f.execution(1, &command.ResumeVersion{Key: ci, Version: 1, Comment: "other"}))
	size := f.l.View().Position().LogSize
	o := f.as("system", f.execution(1, resume(1)))
	if !o.OK() || o.Proposal != pid(1) || o.Subject != "ci/1" {
		t.Fatalf("executed: %+v", o)
	}
	f.state(1, lifecycle.Active)
	p = f.status(1, lifecycle.ProposalExecuted)
	if p.EndedBy != "system" || p.EndedIndex != o.Index || !slices.Equal(p.Versions, []uint64{1}) {
		t.Errorf("ended %+v", p)
	}
	var kinds []string
	if err := f.l.View().Leaves(size, func(_ uint64, l *state.Leaf, _ []byte) bool {
		kinds = append(kinds, l.Kind+" by "+l.Actor)
		if l.Proposal != pid(1) || l.Index != o.Index {
			t.Errorf("leaf %+v does not say which proposal it came of", l)
		}
		return true
	}); err != nil {
		t.Fatal(err)
	}
	if want := []string{"proposal.executed by system", "key.resumed by admin"}; !slices.Equal(kinds, want) {
		t.Errorf("leaves %q, want %q", kinds, want)
	}
	f.refused(state.ProposalNotOpen, "system", f.execution(1, resume(1))) // once
	f.no(state.AlreadyExists, f.opening(1, resume(1)))                    // its id is used for ever
	if again := f.propose(cmd); !again.Replayed || again.Proposal != pid(1) {
		t.Errorf("a repeat of the request: %+v", again)
	}
	if len(f.l.View().Proposals()) != 0 {
		t.Error("it still waits")
	}
	seen := 0
	f.l.View().EndedProposals("", func(*lifecycle.Proposal) bool { seen++; return true })
	if seen != 1 {
		t.Errorf("%d ended proposals", seen)
	}
}

// TestWhoMayApprove walks the signatures that must not count.
func TestWhoMayApprove(t *testing.T) {
	f := governed(t)
	alice := ed25519Key("alice")
	f.ok(f.opening(1, resume(1)))
	f.ok(f.opening(2, resume(1)))
	text := string(f.statement(1))
	for what, signed := range map[string][]byte{
		"another proposal":    alice.sign(f.statement(2)),
		"another cluster":     alice.sign([]byte(strings.Replace(text, "cluster: ", "cluster: f", 1))),
		"another epoch":       alice.sign([]byte(strings.Replace(text, "epoch: 1", "epoch: 2", 1))),
		"another intent":      alice.sign([]byte(strings.Replace(text, "version: 1", "version: 2", 1))),
		"another end":         alice.sign([]byte(strings.Replace(text, "not-after: 2", "not-after: 3", 1))),
		"another reason":      alice.sign([]byte(strings.Replace(text, "because", "Because", 1))),
		"no line break":       alice.sign([]byte(strings.TrimSuffix(text, "\n"))),
		"another namespace":   alice.signFor("chancery-login", []byte(text)),
		"a stranger":          ed25519Key("mallory").sign([]byte(text)),
		"nothing of the sort": []byte("-----BEGIN SSH SIGNATURE-----\n-----END SSH SIGNATURE-----\n"),
	} {
		if o := f.l.Do(f, &command.Approve{Proposal: pid(1), Signature: signed}); o.Code != state.ApprovalInvalid {
			t.Errorf("%s: %q (%s)", what, o.Code, o.Detail)
		}
	}
	f.no(state.ProposalNotFound, &command.Approve{Proposal: pid(9), Signature: alice.sign([]byte(text))})
	f.approvedBy(1, "alice")
	f.no(state.AlreadyApproved, f.approval(1, alice))
	f.status(1, lifecycle.ProposalOpen)

	// Who asks does not approve, under whatever name.
	f.as("bob", f.opening(3, resume(1)))
	f.no(state.OwnProposal, f.approval(3, ed25519Key("bob")))
	f.approvedBy(3, "alice", "carol")
	f.status(3, lifecycle.ProposalApproved)

	f.refused(state.NotAnApprover, ledgertest.Admin, &command.RejectProposal{Proposal: pid(1)})
	f.refused(state.NotTheRequester, "alice", &command.WithdrawProposal{Proposal: pid(1)})
	if o := f.as("carol", &command.RejectProposal{Proposal: pid(1), Comment: "no"}); !o.OK() {
		t.Fatalf("rejected: %+v", o)
	}
	if p := f.status(1, lifecycle.ProposalRejected); p.EndedBy != "carol" || p.Comment != "no" {
		t.Errorf("rejected %+v", p)
	}
	f.no(state.ProposalNotOpen, f.approval(1, ed25519Key("bob")))
	f.ok(&command.WithdrawProposal{Proposal: pid(2)})
	f.no(state.ProposalNotOpen, f.approval(2, alice))
	f.status(2, lifecycle.ProposalWithdrawn)
}

// TestSharedKeys: a key that two approvers have is nobody's, and one that the requester
// has approves nothing, under any name.
func TestSharedKeys(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(suspend(1))
	own := &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: ledgertest.Admin, Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, SSHKeys: []string{ed25519Key("own").line()}}}
	f.ok(own)
	f.ok(approver("alias", ed25519Key("own")))
	f.ok(approver("one", ed25519Key("shared"), ed25519Key("first")))
	f.ok(approver("two", ed25519Key("shared")))
	set := func(names ...string) *command.SetSettings {
		return f.settings(func(s *lifecycle.Settings) {
			s.Approvals = nil
			for _, v := range []lifecycle.ApprovalVerb{lifecycle.ApproveResume, lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
				s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: v, Needs: 1, Approvers: names})
			}
		})
	}
	f.ok(set("alias", "one", "two"))
	f.ok(f.opening(1, resume(1)))
	f.no(state.OwnProposal, f.approval(1, ed25519Key("own")))
	f.no(state.ApprovalInvalid, f.approval(1, ed25519Key("shared")))
	f.ok(f.approval(1, ed25519Key("first")))
	f.ok(f.execution(1, resume(1)))
	f.ok(suspend(1))

	f.ok(f.opening(2, set("alias", "two")))
	f.ok(f.approval(2, ed25519Key("first")))
	f.ok(f.execution(2, set("alias", "two")))
	if o := f.as("two", f.opening(3, resume(1))); !o.OK() {
		t.Errorf("alias may approve what two asks: %+v", o)
	}
	f.ok(f.opening(4, set("alias")))
	f.ok(f.approval(4, ed25519Key("shared"))) // it is one approver's alone now
	f.ok(f.execution(4, set("alias")))
	f.no(state.NotEnoughApprovers, f.opening(5, resume(1)))
}

// TestSignatureTwins: whoever sees an ECDSA signature can make another one of it.
func TestSignatureTwins(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(suspend(1))
	key := ecdsaKey(f)
	for _, name := range approverNames {
		k := ed25519Key(name)
		if name == "alice" {
			k = key
		}
		f.ok(approver(name, k))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	f.ok(f.opening(1, resume(1)))
	f.ok(f.approval(1, key))
	key.twin = true
	f.no(state.AlreadyApproved, f.approval(1, key))
	f.status(1, lifecycle.ProposalOpen)
	f.approvedBy(1, "bob")
	f.ok(f.execution(1, resume(1)))
}

// TestLateChanges: what happens between approval and execution.
func TestLateChanges(t *testing.T) {
	carry := func(f *fixture, n int, body command.Body) {
		f.Helper()
		f.ok(f.opening(n, body))
		f.approvedBy(n, "bob", "carol")
		f.ok(f.execution(n, body))
	}
	revoked := func(f *fixture, _ int, body command.Body) { f.ok(body) } // one person does
	for what, change := range map[string]struct {
		body command.Body
		do   func(*fixture, int, command.Body)
	}{
		"revoked":     {&command.RevokePrincipal{Name: "alice"}, revoked},
		"another key": {replace(approver("alice", ed25519Key("alice's new"))), carry},
		"no SSH key":  {replace(approver("alice")), carry},
	} {
		t.Run(what, func(t *testing.T) {
			f := governed(t)
			f.ok(f.opening(1, resume(1)))
			f.approvedBy(1, "alice", "bob")
			change.do(f, 2, change.body)
			f.status(1, lifecycle.ProposalApproved)
			if n := f.l.View().ApprovalCount(f.proposal(1)); n != 1 {
				t.Errorf("%d approvals count", n)
			}
			f.no(state.NotApproved, f.execution(1, resume(1)))
			f.approvedBy(1, "carol") // somebody else steps in
			f.ok(f.execution(1, resume(1)))
		})
	}
	t.Run("a stricter rule", func(t *testing.T) {
		f := governed(t)
		f.ok(f.opening(1, resume(1)))
		f.approvedBy(1, "alice", "bob")
		carry(f, 2, f.settings(func(s *lifecycle.Settings) { s.Approvals[0].Needs = 3 }))
		f.no(state.NotApproved, f.execution(1, resume(1)))
	})
	t.Run("the frozen approvers", func(t *testing.T) {
		f := governed(t)
		f.ok(f.opening(1, resume(1)))
		carry(f, 2, approver("dave", ed25519Key("dave")))
		carry(f, 3, f.settings(func(s *lifecycle.Settings) { s.Approvals[0].Approvers = append(s.Approvals[0].Approvers, "dave") }))
		f.no(state.ApprovalInvalid, f.approval(1, ed25519Key("dave")))
	})
	t.Run("the policy it replaces", func(t *testing.T) {
		f := governed(t)
		wider := f.change(func(p *lifecycle.Policy) { p.MaxTTL++ })
		f.ok(f.opening(1, wider))
		f.approvedBy(1, "alice", "bob")
		f.ok(f.change(func(p *lifecycle.Policy) { p.MaxTTL -= lifecycle.Minute })) // narrower: at once
		f.no(state.IntentMismatch, f.execution(1, wider))
	})
	t.Run("time", func(t *testing.T) {
		f := governed(t)
		f.ok(f.opening(1, resume(1)))
		f.ok(f.opening(2, resume(1)))
		f.approvedBy(1, "alice")
		f.approvedBy(2, "alice", "bob")
		f.no(state.ProposalNotOpen, &command.ExpireProposals{IDs: []string{pid(1), pid(2), pid(7)}})
		f.pass(lifecycle.DefaultProposalLife)
		f.ok(&command.MarkCheckpoint{})
		f.pass(1)
		f.no(state.ProposalExpired, f.approval(1, ed25519Key("bob")))
		f.no(state.ProposalExpired, f.execution(2, resume(1)))
		if o := f.as("system", &command.ExpireProposals{IDs: []string{pid(1), pid(2), pid(7)}}); !o.OK() {
			t.Errorf("expired: %+v", o)
		}
		f.status(1, lifecycle.ProposalExpired)
		f.status(2, lifecycle.ProposalExpired)
	})
}

// TestStatementBytes: people signed this text, and their signatures stand in rows.
func TestStatementBytes(t *testing.T) {
	c := &lifecycle.Cluster{ID: "00112233445566778899aabbccddeeff", Epoch: 2}
	p := &lifecycle.Proposal{ID: "p-00112233aabb", Intent: []string{"verb: key.resume", "command: ResumeVersion", "key: ci", "version: 2"},
		RequestedBy: "ada", Reason: "the alarm was false", ExpiresAt: 1767355200123}
	const want = "chancery-approval/1\n" +
		"cluster: 00112233445566778899aabbccddeeff\n" +
		"epoch: 2\n" +
		"proposal: p-00112233aabb\n" +
		"intent: DIGEST\n" +
		"verb: key.resume\n" +
		"command: ResumeVersion\n" +
		"key: ci\n" +
		"version: 2\n" +
		"requested-by: ada\n" +
		"reason: the alarm was false\n" +
		"not-after: 2026-01-02T12:00:00.123Z\n"
	if got := string(state.Statement(c, p)); got != strings.Replace(want, "DIGEST", command.IntentDigest(p.Intent), 1) {
		t.Errorf("the statement is now\n%s", got)
	}
}

// TestOpenSSHApproves: a signature that the installed ssh-keygen makes.
func TestOpenSSHApproves(t *testing.T) {
	if os.Getenv("CHANCERY_TEST_NO_SSH") == "1" {
		t.Skip("CHANCERY_TEST_NO_SSH=1")
	}
	keygen := testenv.Tool(t, "ssh-keygen")
	file := filepath.Join(t.TempDir(), "key")
	if out, err := exec.Command(keygen, "-t", "ed25519", "-q", "-N", "", "-C", "alice", "-f", file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	public, err := os.ReadFile(file + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	f := newFixture(t).active(1)
	f.ok(suspend(1))
	alice := approver("alice")
	alice.Principal.SSHKeys = []string{strings.TrimSpace(string(public))}
	f.ok(alice)
	f.ok(f.settings(func(s *lifecycle.Settings) {
		s.Approvals = allRules()
		for i := range s.Approvals {
			s.Approvals[i].Needs, s.Approvals[i].Approvers = 1, []string{"alice"}
		}
	}))
	f.ok(f.opening(1, resume(1)))
	sign := exec.Command(keygen, "-q", "-Y", "sign", "-n", command.ApprovalNamespace, "-f", file)
	sign.Stdin = bytes.NewReader(f.statement(1))
	armored, err := sign.Output()
	if err != nil {
		t.Fatal(err)
	}
	f.ok(&command.Approve{Proposal: pid(1), Signature: armored})
	f.ok(f.execution(1, resume(1)))
	f.state(1, lifecycle.Active)
}
