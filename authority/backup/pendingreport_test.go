package backup

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRestoreNamesLostCompromiseProposal(t *testing.T) {
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti"
	stolen := strings.Repeat("ab", 32)
	l := pkitest.NewPKIWithFormat(t, command.Format9, 2).Ledger
	dana := command.PrincipalRecord{Name: "dana", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "*"}}, Certs: []string{stolen}}
	l.Must(t, &command.AddPrincipal{Principal: dana})
	l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ann", Kind: lifecycle.Person,
		SSHKeys: []string{key}, Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
	settings := l.View().Cluster().Settings
	for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
		settings.Approvals = append(settings.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ann"}})
	}
	l.Must(t, &command.SetSettings{Settings: settings})
	backup := l.View()

	const id = "p-000000000001"
	dana.Certs = nil
	removal := &command.AddPrincipal{Principal: dana, Replace: true, Compromised: []lifecycle.Source{lifecycle.ClientCertSource(stolen)}}
	l.Must(t, &command.OpenProposal{ID: id, Plan: command.PlanOf(removal), Reason: "stolen", ExpiresAt: backup.Clock().Add(lifecycle.Day)})
	open := l.View()
	l.Must(t, &command.WithdrawProposal{Proposal: id})
	withdrawn := l.View()
	l.Must(t, &command.RevokePrincipal{Name: "dana"})

	for name, tc := range map[string]struct {
		restored, planned *state.View
		others            []*state.View
		want              int
	}{
		"lost":          {backup, backup, []*state.View{open, open}, 1},
		"in the backup": {open, open, []*state.View{open}, 0},
		"withdrawn":     {backup, backup, []*state.View{open, withdrawn}, 0},
		"revoked again": {backup, l.View(), []*state.View{open}, 0},
	} {
		var e Evidence
		for _, other := range tc.others {
			if err := e.AddState(tc.restored, other, "data", ""); err != nil {
				t.Fatal(err)
			}
		}
		if got := e.LostReports(tc.planned); len(got) != tc.want || (tc.want > 0 && !strings.Contains(got[0], id)) {
			t.Errorf("%s: got %q, want %d", name, got, tc.want)
		}
	}
}
