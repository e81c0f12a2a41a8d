package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// governedWithTokens returns a cluster with approval rules, whose admin has three tokens.
func governedWithTokens(t *testing.T, format uint64) *fixture {
	f := newFixtureWithFormat(t, format)
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.token("spare-token", ledgertest.Admin))
	f.ok(f.token("stolen-token", ledgertest.Admin))
	f.ok(f.token("safe-token", ledgertest.Admin))
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals = allRules() }))
	return f
}

// openWith opens proposal n, which adds a principal.
func (f *fixture) openWith(source lifecycle.Source, n int) *command.AddPrincipal {
	f.Helper()
	plan := approver(pid(n), ed25519Key(pid(n)))
	cmd := f.l.Command(f.opening(n, plan))
	cmd.Header.Source = source
	if o := f.propose(cmd); !o.OK() {
		f.Fatal(o.Err())
	}
	return plan
}

func TestProposalEndsWithItsCredential(t *testing.T) {
	f := governedWithTokens(t, command.MaxFormat)
	stolen := f.openWith("token:stolen-token", 1)
	safe := f.openWith("token:safe-token", 2)
	f.approvedBy(1, "alice", "bob")
	f.ok(revokeSources("token:stolen-token"))
	f.status(1, lifecycle.ProposalRejected)
	f.no(state.ProposalNotOpen, f.execution(1, stolen))

	f.approvedBy(2, "alice", "bob")
	f.ok(f.execution(2, safe))
	if got := f.l.View().Principal(pid(2)).Registered; len(got) != 1 || got[0].Source != "token:safe-token" {
		t.Errorf("the executed proposal has recorded %+v", got)
	}
}

func TestEarlierProposalEndsFromFormat10(t *testing.T) {
	f := governedWithTokens(t, command.Format9)
	f.openWith("token:stolen-token", 1)
	f.ok(revokeSources("token:stolen-token"))
	f.openWith("token:safe-token", 2)
	f.status(1, lifecycle.ProposalOpen)
	if got := f.l.View().ProposalsOfEarlierReports(); len(got) != 1 || got[0].ID != pid(1) {
		t.Errorf("status would report %+v", got)
	}
	f.ok(&command.RaiseFormat{Format: command.Format10})
	f.status(1, lifecycle.ProposalRejected)
	f.status(2, lifecycle.ProposalOpen)

	// It does not record its credential, so any of its requester's ends it.
	f.ok(revokeSources("token:safe-token"))
	f.status(2, lifecycle.ProposalRejected)
}
