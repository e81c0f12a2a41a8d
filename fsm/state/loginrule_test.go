package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestExtendedIdentitiesRequireFormat5(t *testing.T) {
	extended, issuer, query := job(t, "ci", "github roles=Signer"), github(idpKey("k1")), github(idpKey("k1"))
	extended.Principal.Identities[0].Extended = true
	issuer.Name, issuer.Issuer, issuer.Source = "k8s", "kubernetes.default.svc", lifecycle.FixedKeys
	query.Name, query.Source = "entra", "https://127.0.0.1/keys?appid=1"
	for _, format := range []uint64{command.Format4, command.Format5} {
		l := ledgertest.New(t)
		ledgertest.GenesisIn(t, l, format)
		l.Must(t, github(idpKey("k1")))
		for _, c := range []command.Body{extended, issuer, query, job(t, "first.last")} {
			if o := l.Do(t, c); o.OK() != (format == command.Format5) {
				t.Errorf("format %d, %+v: outcome %+v", format, c, o)
			}
		}
	}
}
