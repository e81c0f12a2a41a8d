package backup

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestPlanListsUnprovenWithdrawals(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	issue := func() lifecycle.Serial { return p.Issue(0, "a.test").Serial() }
	escalated, held, heldBefore := issue(), issue(), issue()
	p.Revoke(heldBefore, lifecycle.CertificateHold)
	backup := p.Ledger.View()
	p.Revoke(escalated, lifecycle.Superseded)
	p.Revoke(escalated, lifecycle.KeyCompromise)
	p.Revoke(held, lifecycle.CertificateHold)
	p.Revoke(heldBefore, lifecycle.Superseded)
	p.Revoke(issue(), lifecycle.Superseded)
	p.Ledger.Must(t, &command.Revoke{Key: pkitest.RootName, Reason: lifecycle.CACompromise})

	plan, _ := restoreOn(t, historyOf(t, backup, p.Ledger.View(), ""), backup)
	var got []string
	for _, m := range plan.Unproven {
		got = append(got, m.Next)
	}
	want := []string{
		"chancery cert revoke " + escalated.String() + " --reason keyCompromise",
		"chancery cert release " + held.String() + " (only if the hold is not genuine)",
		"chancery cert revoke " + heldBefore.String() + " --reason superseded",
		"chancery cert revoke FILE --reason superseded",
		"chancery key revoke root --version 1 --reason cACompromise",
	}
	if !slices.Equal(got, want) {
		t.Errorf("commands:\n got %q\nwant %q", got, want)
	}
}

func TestPlanListsUnprovenWiderCompromise(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format6, 1)
	serial := p.Issue(0, "a.test").Serial()
	report := func(scope lifecycle.CompromiseScope) {
		p.Ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.KeyCompromise, Scope: scope}}})
	}
	report(lifecycle.ScopeRequester)
	backup := p.Ledger.View()
	report(lifecycle.ScopeCluster)

	plan, _ := restoreOn(t, historyOf(t, backup, p.Ledger.View(), ""), backup)
	if want := "chancery cert revoke " + serial.String() + " --reason keyCompromise"; len(plan.Unproven) != 1 || plan.Unproven[0].Next != want {
		t.Errorf("got %+v, want the command %q", plan.Unproven, want)
	}
}
