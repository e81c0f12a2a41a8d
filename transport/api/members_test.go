package api

import (
	"context"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

// echoMembers returns the nonce as its only statement.
type echoMembers struct{}

func (echoMembers) Digest() []string { return []string{"digest"} }

func (echoMembers) Collect(_ context.Context, nonce string) (wire.MemberStatements, error) {
	return wire.MemberStatements{Statements: []wire.MemberStatement{{CA: []byte{1}, Claims: []byte(nonce), Signature: []byte{1}}}}, nil
}

func TestMembersRoute(t *testing.T) {
	n := start(t, func(c *Config) { c.Members = echoMembers{} })
	if got := get[wire.MemberStatements](t, n.ask("", "GET", wire.PathMembers+"?nonce=abc", nil)); string(got.Statements[0].Claims) != "abc" {
		t.Errorf("got %+v", got)
	}
	if r := n.ask("", "GET", wire.PathWhoAmI, nil); r.header.Get(wire.HeaderMembers) != "digest" {
		t.Errorf("an error response lacks %s", wire.HeaderMembers)
	}
	for range maxCollecting {
		n.api.collecting <- struct{}{}
	}
	_ = refused(t, n.ask("", "GET", wire.PathMembers+"?nonce=abc", nil), wire.Busy)
}
