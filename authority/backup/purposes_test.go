package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
)

func TestRestoreOfFormat6BackupWithLostPurposes(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format6, 2)
	backup := p.Ledger.View()
	p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format7})
	terms := backup.Issuer(pkitest.CorpName).IssuerTerms
	terms.ExtendedUsage, terms.StrictIssuance = []string{"serverAuth"}, true
	p.Ledger.Must(t, &command.SetIssuer{Issuer: pkitest.CorpName, Terms: terms})

	plan, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
	if got := v.Issuer(pkitest.CorpName).IssuerTerms; !got.StrictIssuance || !slices.Equal(got.ExtendedUsage, terms.ExtendedUsage) {
		t.Errorf("got %+v, want strict issuance and the purposes %q", got, terms.ExtendedUsage)
	}
	if len(plan.Manual) != 1 || !strings.Contains(plan.Manual[0].Why, "next CA certificate") || plan.Manual[0].Next != "chancery key rotate corp" {
		t.Errorf("manual steps %+v, want one that renews the CA certificate", plan.Manual)
	}
}

func TestIssuerSubjectDoesNotBlockReapplying(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format8, 2)
	support := func(format uint64) {
		n := p.Ledger.View().Nodes()[0]
		p.Ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
	}
	support(command.Format8)
	backup := p.Ledger.View()
	support(command.Format9)
	p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	terms := backup.Issuer(pkitest.CorpName).IssuerTerms
	terms.Subject, terms.StrictIssuance = []string{"C=DE"}, true
	p.Ledger.Must(t, &command.SetIssuer{Issuer: pkitest.CorpName, Terms: terms})

	_, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
	if got := v.Issuer(pkitest.CorpName).IssuerTerms; !got.StrictIssuance {
		t.Errorf("got %+v, want strict issuance", got)
	}
}
