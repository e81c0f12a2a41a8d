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

// An exact rule and an extended one with the same text are different credentials.
func TestRecoveryTellsExactFromExtendedRules(t *testing.T) {
	for _, restoredIsExtended := range []bool{false, true} {
		f := newFixture(t)
		f.ok(github(idpKey("k1")))
		add := job(t, "ci", "github ref=v*", "github repo=1")
		add.Principal.Identities[0].Extended = restoredIsExtended
		f.ok(add)

		narrowed := job(t, "ci", "github ref=v*", "github repo=1")
		narrowed.Principal.Identities[0].Extended, narrowed.Replace = !restoredIsExtended, true
		before := f.l.View().Position().Index
		if !f.opensFence(narrowed) {
			t.Error("replacing the rule opened no fence")
		}
		var records []lifecycle.Withdrawal
		if err := f.l.View().Withdrawals(before, func(_ uint64, w *lifecycle.Withdrawal) bool {
			records = append(records, *w)
			return true
		}); err != nil {
			t.Fatal(err)
		}

		add.Replace = true
		f.ok(add) // as in a restored backup
		f.ok(&command.ReapplyWithdrawals{Records: records})
		if got := f.l.View().Principal("ci").Identities; len(got) != 1 || got[0].String() != "github repo=1" {
			t.Errorf("restored rule is extended: %t; rules after the recovery = %+v, want only repo=1", restoredIsExtended, got)
		}
	}
}
