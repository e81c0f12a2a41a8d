package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func wantHints(t *testing.T, n *node, caller, code string, want ...string) {
	t.Helper()
	var got []string
	for _, p := range get[wire.Status](t, n.ask(caller, "GET", wire.PathStatus, nil)).Problems {
		if p.Code == code {
			got = append(got, p.Hint)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s as %s: got hints %q, want %q", code, caller, got, want)
	}
}

func addGitHubFromFile(t *testing.T, n *node) wire.AddIDP {
	t.Helper()
	add := wire.AddIDP{Name: "github", Issuer: "https://token.actions.githubusercontent.com", Audience: "chancery", JWKS: string(idptest.New(t).Keys())}
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIDPs, add))
	return add
}

func TestStatusListsRuleWithoutTenant(t *testing.T) {
	n := startIn(t, command.Format4)
	addGitHubFromFile(t, n)
	rule := lifecycle.Identity{IDP: "github", Claims: []lifecycle.Claim{{Name: "environment", Value: "ann's"}}}
	// An older leader accepted it, even twice.
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "job", Kind: lifecycle.Service, Identities: []lifecycle.Identity{rule, rule}}})
	n.raiseTo(command.Format9)
	if e := refused(t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "other", JWTs: []string{rule.String()}}), wire.Invalid); !strings.Contains(e.Message, "repository") {
		t.Errorf("the error does not name the missing claim: %s", e.Message)
	}
	wantHints(t, n, "admin", "jwt_rule_invalid",
		`chancery principal ungrant job --jwt 'github environment=ann'\''s' && chancery principal grant job --jwt 'github repository_id=<ID> environment=ann'\''s'`)
	wantHints(t, n, "signer", "jwt_rule_invalid")
	for _, change := range []wire.AddPrincipal{
		{Name: "job", Add: true, Roles: []string{"signer:ci"}},
		{Name: "job", Take: true, JWTs: []string{rule.String()}},
		{Name: "job", Add: true, JWTs: []string{"github repository_id=1 environment=ann's"}},
	} {
		get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, change))
	}
	wantHints(t, n, "admin", "jwt_rule_invalid")
}

func TestProfilePurposes(t *testing.T) {
	n := start(t)
	path := func(name string) string { return wire.PathProfiles + "/" + name }
	for _, tt := range []struct {
		name         string
		terms        lifecycle.ProfileTerms
		stored, show []string
	}{
		{"server", lifecycle.ProfileTerms{}, []string{"serverAuth"}, []string{"serverAuth"}},
		{"client", lifecycle.ProfileTerms{}, []string{"clientAuth"}, []string{"clientAuth"}},
		{"web", lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}}, []string{"serverAuth"}, []string{"serverAuth"}},
		{"ssh-host", lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}}, []string{"serverAuth"}, []string{"serverAuth"}},
		{"ssh-login", lifecycle.ProfileTerms{}, nil, nil},
		{"wide", lifecycle.ProfileTerms{ExtendedUsage: []string{"any"}}, nil, []string{"any"}},
	} {
		wantHints(t, n, "admin", "profile_any_purpose")
		get[wire.Operation](t, n.ask("admin", "PUT", path(tt.name), wire.SetProfile{Terms: tt.terms}))
		if got := n.ledger.View().Profile(tt.name).ExtendedUsage; !slices.Equal(got, tt.stored) {
			t.Errorf("%s: stored %q, want %q", tt.name, got, tt.stored)
		}
		shown := get[wire.Profile](t, n.ask("admin", "GET", path(tt.name), nil))
		if !slices.Equal(shown.Terms.ExtendedUsage, tt.show) {
			t.Errorf("%s: shown as %q, want %q", tt.name, shown.Terms.ExtendedUsage, tt.show)
		}
		get[wire.Operation](t, n.ask("admin", "PUT", path(tt.name), wire.SetProfile{Terms: shown.Terms}))
		if again := get[wire.Profile](t, n.ask("admin", "GET", path(tt.name), nil)); again.Hash != shown.Hash {
			t.Errorf("%s: setting the shown profile changed it to %+v", tt.name, again.Terms)
		}
	}
	wantHints(t, n, "admin", "profile_any_purpose", `list the purposes that its certificates need, for example: `+
		`chancery profile show wide -o json | jq '.terms.extended_usage = ["serverAuth"]' | chancery profile set wide --file -`)
}

func TestStatusListsProviderWithoutKeys(t *testing.T) {
	n := start(t)
	add := addGitHubFromFile(t, n)
	wantHints(t, n, "admin", "idp_no_keys")
	add.Replace, add.JWKS = true, `{"keys":[]}`
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIDPs, add))
	wantHints(t, n, "admin", "idp_no_keys", "check the source of its keys: chancery idp show github")
	if p := get[wire.IDP](t, n.ask("admin", "GET", wire.Path(wire.PathIDP, "github"), nil)); len(p.Keys) != 0 {
		t.Errorf("got keys %v, want none", p.Keys)
	}
}
