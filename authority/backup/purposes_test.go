package backup

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
)

func TestRestoreInFormat6NarrowsIssuerWithPurposes(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format6, 2)
	backup := p.Ledger.View()
	p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format7})
	terms := backup.Issuer(pkitest.CorpName).IssuerTerms
	terms.ExtendedUsage, terms.StrictIssuance = []string{"serverAuth"}, true
	p.Ledger.Must(t, &command.SetIssuer{Issuer: pkitest.CorpName, Terms: terms})

	plan, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
	if !v.Issuer(pkitest.CorpName).StrictIssuance || v.Cluster().Format != command.Format6 {
		t.Errorf("format %d with %+v, want format 6 with strict issuance", v.Cluster().Format, v.Issuer(pkitest.CorpName).IssuerTerms)
	}
	if len(plan.Manual) != 1 || !strings.Contains(plan.Manual[0].Why, "purposes") {
		t.Errorf("the manual steps are %+v, want one for the purposes", plan.Manual)
	}
}
