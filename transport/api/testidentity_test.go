package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func (n *node) createTokenKey(name string) {
	n.ledger.Must(n.t, &command.CreateKey{Name: lifecycle.KeyID(name), Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "test",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(name)}}})
}

func TestOlderClientKeepsTestIdentity(t *testing.T) {
	n, path := start(t), wire.Path(wire.PathConsumer, "app")
	n.createTokenKey("web")
	n.createTokenKey("other")
	older := wire.RegisterConsumer{Owner: "o", Keys: []string{"web"}}
	record := translate.Consumer("app", &older)
	read := compose.ReadDigest(&command.UpdateConsumer{Consumer: record})
	record.TestIdentity, record.ClientsOnly = &command.TestIdentity{Name: "probe", Audience: "api"}, true
	n.ledger.Must(t, &command.RegisterConsumer{Consumer: record})
	put := func(format string, headers ...string) []string {
		return append(headers, wire.HeaderFormat, format, "If-Match", wire.ETag(n.ledger.View().Consumer("app").Rev))
	}

	again := wire.RegisterConsumer{Owner: "o", Keys: []string{"web"}, Enrol: true}
	_ = refused(t, n.ask("admin", "PUT", path, again, put("8")...), wire.Invalid)

	older.Expect = 2
	_ = refused(t, n.ask("admin", "PUT", path, older, put("9", wire.HeaderRead, read)...), wire.PreconditionFailed)
	get[wire.ConsumerRegistration](t, n.ask("admin", "PUT", path, older, put("8", wire.HeaderRead, read)...))
	if c := n.ledger.View().Consumer("app"); c.Expect != 2 || c.TestIdentity == nil || !c.ClientsOnly {
		t.Errorf("an older client stored %+v", c)
	}
	older.Keys = []string{"web", "other"}
	get[wire.ConsumerRegistration](t, n.ask("admin", "PUT", path, older, put("8")...))
	if c := n.ledger.View().Consumer("app"); !c.TestsWith("web") || c.TestsWith("other") {
		t.Errorf("after an older client added a key, the identity is %+v", c.TestIdentity)
	}
	get[wire.ConsumerRegistration](t, n.ask("admin", "PUT", path, older, put("9")...))
	if c := n.ledger.View().Consumer("app"); c.TestIdentity != nil || c.ClientsOnly {
		t.Errorf("a current client stored %+v", c)
	}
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
