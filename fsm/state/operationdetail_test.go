package state_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func tablesContaining(r state.Reader, text string) (tables []state.Table) {
	for _, table := range state.Tables {
		r.Ascend(table, "", func(_ string, row []byte) bool {
			if bytes.Contains(row, []byte(text)) {
				tables = append(tables, table)
			}
			return true
		})
	}
	return tables
}

func TestErrorWordingIsOutsideDigestFromFormat5(t *testing.T) {
	for format, digested := range map[uint64]bool{command.Format4: true, command.Format5: false} {
		f := newFixtureWithFormat(t, format)
		cmd := f.request(uuid(f.l.Clock().At(), 1), "revoke", revoke(lifecycle.KeyCompromise))
		first := f.propose(cmd)
		tables := tablesContaining(f.l.Rows(), first.Detail)
		if len(tables) != 1 || slices.ContainsFunc(tables, state.Table.Digested) != digested {
			t.Errorf("format %d: %q is stored in %v", format, first.Detail, tables)
		}
		if retry := f.propose(cmd); !retry.Replayed || retry.Detail != first.Detail {
			t.Errorf("format %d: the retry got %+v, want %+v", format, retry, first)
		}
		if op, err := f.l.View().Operation(cmd.Header.Actor, cmd.Header.RequestID); err != nil || op.Outcome.Detail != first.Detail {
			t.Errorf("format %d: stored operation %+v, %v", format, op, err)
		}
		for _, key := range []lifecycle.KeyID{"one", "two"} {
			f.pass(13 * lifecycle.Hour)
			f.propose(f.request(uuid(f.l.Clock().At(), 2), "create", newKey(key, f.nodes...)))
		}
		if tables := tablesContaining(f.l.Rows(), first.Detail); tables != nil {
			t.Errorf("format %d: the wording outlived its operation in %v", format, tables)
		}
	}
}

func TestTokenRuleKeepsReleasedWording(t *testing.T) {
	for format, want := range map[uint64]string{
		3: "while a rule guards principal.write nobody makes a token for another admin, operator or approver: alice uses chancery login --ssh-key",
		4: "while a rule guards principal.write nobody makes a token for another admin, operator or approver, or for a signer with an SSH key: alice uses chancery login --ssh-key",
	} {
		f := newFixtureWithFormat(t, format)
		f.ok(approver("alice", ed25519Key("alice")))
		f.ok(f.settings(func(s *lifecycle.Settings) {
			for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
				s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"alice"}})
			}
		}))
		o := f.no(state.Denied, &command.AddToken{ID: "0123456789abcdef", Principal: "alice", Hash: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(lifecycle.Minute)})
		if o.Detail != want {
			t.Errorf("format %d: got %q, want %q", format, o.Detail, want)
		}
	}
}
