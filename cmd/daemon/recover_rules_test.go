package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRecoveryFindsApprovalRules(t *testing.T) {
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti"
	l := pkitest.NewPKIWithFormat(t, command.Format9, 2).Ledger
	if hasApprovalRules(l.View(), nil) {
		t.Error("found rules in a new cluster")
	}
	later := &backup.Evidence{Proven: []backup.Withdrawal{{Record: &lifecycle.Withdrawal{Kind: lifecycle.ApprovalsChanged}}}}
	if !hasApprovalRules(l.View(), later) {
		t.Error("missed the rules in the evidence")
	}
	l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ann", Kind: lifecycle.Person,
		SSHKeys: []string{key}, Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
	settings := l.View().Cluster().Settings
	for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
		settings.Approvals = append(settings.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ann"}})
	}
	l.Must(t, &command.SetSettings{Settings: settings})
	if !hasApprovalRules(l.View(), nil) {
		t.Error("missed the cluster's rules")
	}
}
