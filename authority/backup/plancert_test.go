package backup

import (
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRestoreDoesNotWidenCompromise(t *testing.T) {
	for _, tc := range []struct {
		format           uint64 // of the backup
		scope, wantScope lifecycle.CompromiseScope
		wantReason       lifecycle.Reason
	}{
		{command.Format5, lifecycle.ScopeRequester, lifecycle.ScopeRequester, lifecycle.KeyCompromise},
		{command.Format5, lifecycle.ScopeCluster, lifecycle.ScopeCluster, lifecycle.KeyCompromise},
		{command.Format4, lifecycle.ScopeRequester, lifecycle.ScopeUnset, lifecycle.Unspecified},
		{command.Format4, lifecycle.ScopeCluster, lifecycle.ScopeUnset, lifecycle.KeyCompromise},
	} {
		p := pkitest.NewPKIWithFormat(t, tc.format, 1)
		revoke := &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: p.Issue(0, "a.test").Serial(), Reason: lifecycle.KeyCompromise, Scope: tc.scope}}}
		backup := p.Ledger.View()
		if tc.format < command.Format5 {
			if o := p.Ledger.Do(t, revoke); o.Code != state.FormatTooLow {
				t.Fatalf("a scope at format 4: %+v", o)
			}
			p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format5})
		}
		p.Ledger.Must(t, revoke)
		found, _, err := collect(p.Ledger.View(), backup.Position().LogSize, readLeaves)
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := state.ParseLeaf([]byte(found.leaves[0]))
		if err != nil {
			t.Fatal(err)
		}
		plan := planOn(t, &Evidence{Proven: []Withdrawal{{Leaf: leaf, Epoch: 1, Certificates: found.certificates}}}, backup)
		if len(plan.Commands) != 1 {
			t.Fatalf("%+v: planned %+v", tc, plan)
		}
		if got := plan.Commands[0].(*command.RevokeCertificates).Items[0]; got.Scope != tc.wantScope || got.Reason != tc.wantReason {
			t.Errorf("%+v: planned %+v", tc, got)
		}
	}
}
