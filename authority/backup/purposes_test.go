package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
)

func TestRestoreOfFormat6BackupWithLostPurposes(t *testing.T) {
	for _, test := range []struct {
		name      string
		maxFormat uint64 // of the restoring node
		purposes  []string
		why, next string
	}{
		{"upgraded node", command.Format7, []string{"serverAuth"}, "next CA certificate", "chancery key rotate corp"},
		{"older node", command.Format6, nil, "raise-format", "chancery issuer set corp --extended-usage 'serverAuth'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, command.Format6, 2)
			support := func(format uint64) {
				n := p.Ledger.View().Nodes()[0]
				p.Ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: format, Version: n.Version, Driver: n.Driver})
			}
			support(test.maxFormat)
			backup := p.Ledger.View()
			support(command.Format7)
			p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format7})
			terms := backup.Issuer(pkitest.CorpName).IssuerTerms
			terms.ExtendedUsage, terms.StrictIssuance = []string{"serverAuth"}, true
			p.Ledger.Must(t, &command.SetIssuer{Issuer: pkitest.CorpName, Terms: terms})

			plan, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
			got := v.Issuer(pkitest.CorpName).IssuerTerms
			if !got.StrictIssuance || !slices.Equal(got.ExtendedUsage, test.purposes) || v.Cluster().Format != test.maxFormat {
				t.Errorf("format %d with %+v, want format %d with strict issuance and the purposes %q", v.Cluster().Format, got, test.maxFormat, test.purposes)
			}
			if len(plan.Manual) != 1 || !strings.Contains(plan.Manual[0].Why, test.why) || plan.Manual[0].Next != test.next {
				t.Errorf("manual steps %+v, want one with %q and %q", plan.Manual, test.why, test.next)
			}
		})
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
	if got := v.Issuer(pkitest.CorpName).IssuerTerms; !got.StrictIssuance || v.Cluster().Format != command.Format8 {
		t.Errorf("format %d with %+v, want format 8 with strict issuance", v.Cluster().Format, got)
	}
}
