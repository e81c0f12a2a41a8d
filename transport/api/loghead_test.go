package api

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLogHead(t *testing.T) {
	n := start(t, func(c *Config) {
		c.Service = authority.New(authority.Config{Ledger: c.Service.Ledger(), Audit: c.Journal, Clock: c.Clock, Key: ledgertest.NodeKey("n1")})
	})
	const path = wire.PathLogHead + "?size=2"
	head := get[wire.LogHead](t, n.ask("auditor", "GET", path, nil))
	if key, err := sshsig.Signer("chancery-log", []byte(head.Statement), []byte(head.Signature)); err != nil || key.String() != head.PublicKey {
		t.Errorf("%+v is signed by %s, %v", head, key, err)
	}
	for _, query := range []string{"", "?size=0", "?size=-1", "?size=x", "?size=1000000"} {
		_ = refused(t, n.ask("auditor", "GET", wire.PathLogHead+query, nil), wire.Invalid)
	}
	_ = refused(t, n.ask("signer", "GET", path, nil), wire.Denied)
	n.ledger.SetStale(true)
	_ = refused(t, n.ask("auditor", "GET", path, nil, wire.HeaderConsistency, wire.Stale), wire.IsStale)
}
