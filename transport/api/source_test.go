package api

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLabelDoesNotHideDerivedToken(t *testing.T) {
	n := start(t)
	for _, label := range []string{command.LoginLabel, authority.SessionLabel} {
		get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "admin", Label: label, TTL: 20 * lifecycle.Day}))
	}
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevokeToken, "token-admin")+"?plan=true", struct{}{}))
	if len(op.Derived.Tokens) != 2 {
		t.Errorf("derived tokens = %q, want both", op.Derived.Tokens)
	}
}

func TestFormerAdminCannotRevokeTokensOfOthers(t *testing.T) {
	n := start(t)
	setRole := func(role lifecycle.Role) {
		n.ledger.Must(t, &command.AddPrincipal{Replace: true,
			Principal: command.PrincipalRecord{Name: "auditor", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: role, Keys: "*"}}}})
	}
	setRole(lifecycle.Admin)
	get[wire.CreatedToken](t, n.ask("auditor", "POST", wire.PathTokens, wire.CreateToken{Principal: "signer"}))
	setRole(lifecycle.Auditor)

	revokeOwn := func(name string) reply {
		return n.ask(name, "POST", wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of("token-" + name)}})
	}
	_ = refused(t, revokeOwn("auditor"), wire.Denied)
	get[wire.Operation](t, revokeOwn("signer"))
}
