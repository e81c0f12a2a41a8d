package reminder

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCertificateOwnersIncludeTeamLead(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l)
	grants := []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "pay-*"}, {Role: lifecycle.Admin, Keys: "pay-*"}}
	lead := command.PrincipalRecord{Name: "pat", Kind: lifecycle.Person, Grants: grants}
	l.Must(t, &command.AddPrincipal{Principal: lead})
	for name, creator := range map[string]string{"pay-api": "pat", "pay-batch": ledgertest.Admin} {
		add := l.Command(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: grants[:1]}})
		add.Header.Actor = creator
		if o, err := l.Propose(t.Context(), add); err != nil || !o.OK() {
			t.Fatalf("add %s: %+v, %v", name, o, err)
		}
	}
	check := func(requester string, want ...string) {
		t.Helper()
		if got := CertificateOwners(l.View(), &lifecycle.Certificate{Requester: requester}); !slices.Equal(got, want) {
			t.Errorf("a certificate of %s has the owners %q, want %q", requester, got, want)
		}
	}
	check("pay-api", "pay-api", "pat")
	check("pay-batch", "pay-batch")
	check(ledgertest.Admin, ledgertest.Admin)

	lead.Grants = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "web-*"}}
	l.Must(t, &command.AddPrincipal{Principal: lead, Replace: true})
	check("pay-api", "pay-api")
}
