package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func (n *node) createTokenKey(name string) {
	n.ledger.Must(n.t, &command.CreateKey{Name: lifecycle.KeyID(name), Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "test",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(name)}}})
}

func TestStatusNamesATestIdentityBeforeItIsSuspended(t *testing.T) {
	n := startIn(t, command.Format9)
	n.createTokenKey("web")
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "olga", Kind: lifecycle.Service}})
	record := translate.Consumer("app", &wire.RegisterConsumer{Owner: "o", Keys: []string{"web"}, TestIdentity: &wire.TestIdentity{Name: "probe", Audience: "api"}})
	registration := n.ledger.Command(&command.RegisterConsumer{Consumer: record})
	registration.Header.Actor = "olga"
	if o, err := n.ledger.Propose(t.Context(), registration); err != nil || !o.OK() {
		t.Fatal(err, o.Err())
	}
	check := func(message, hint string, suspended int) {
		t.Helper()
		notices := get[wire.Status](t, n.ask("admin", "GET", wire.PathStatus, nil)).Notices
		if !slices.ContainsFunc(notices, func(p wire.Problem) bool { return strings.Contains(p.Message, message) && p.Hint == hint }) {
			t.Errorf("no notice has %q and the hint %q: %+v", message, hint, notices)
		}
		app := get[wire.ConsumerView](t, n.ask("admin", "GET", wire.Path(wire.PathConsumer, "app"), nil))
		if got := app.TestCredentials.SuspendedKeys; len(got) != suspended {
			t.Errorf("the identity is suspended for %v", got)
		}
	}

	const again = "chancery consumer register app --again --probe-as probe --probe-audience api"
	check("will be suspended", "chancery consumer register app --replace --probe-as '' && "+again, 0)
	n.ledger.Must(t, &command.RaiseFormat{Format: command.Format10})
	check("is suspended for web", again, 1)
}
