package api

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func TestOlderClientKeepsTestIdentity(t *testing.T) {
	n, path := start(t), wire.Path(wire.PathConsumer, "app")
	node := n.ledger.NodeID()
	for _, key := range []string{"web", "other"} {
		n.ledger.Must(t, &command.CreateKey{Key: lifecycle.KeyID(key), Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "test",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: node, CKAID: ledgertest.CKAID(key)}}})
	}
	older := wire.RegisterConsumer{Owner: "o", Keys: []string{"web"}}
	record := translate.Consumer("app", &older)
	read := compose.ReadDigest(&command.UpdateConsumer{Consumer: record})
	record.TestIdentity, record.ClientsOnly = &command.TestIdentity{Name: "probe", Audience: "api"}, true
	n.ledger.Must(t, &command.RegisterConsumer{Consumer: record})
	put := func(format string, headers ...string) []string {
		return append(headers, wire.HeaderFormat, format, "If-Match", wire.ETag(n.ledger.View().Consumer("app").Rev))
	}

	for _, wider := range []wire.RegisterConsumer{{Owner: "o", Keys: []string{"web", "other"}}, {Owner: "o", Keys: []string{"web"}, Enrol: true}} {
		_ = refused(t, n.ask("admin", "PUT", path, wider, put("8")...), wire.Invalid)
	}

	older.Expect = 2
	_ = refused(t, n.ask("admin", "PUT", path, older, put("9", wire.HeaderRead, read)...), wire.PreconditionFailed)
	get[wire.ConsumerRegistration](t, n.ask("admin", "PUT", path, older, put("8", wire.HeaderRead, read)...))
	if c := n.ledger.View().Consumer("app"); c.Expect != 2 || c.TestIdentity == nil || !c.ClientsOnly {
		t.Errorf("an older client stored %+v", c)
	}
	get[wire.ConsumerRegistration](t, n.ask("admin", "PUT", path, older, put("9")...))
	if c := n.ledger.View().Consumer("app"); c.TestIdentity != nil || c.ClientsOnly {
		t.Errorf("a current client stored %+v", c)
	}
}
