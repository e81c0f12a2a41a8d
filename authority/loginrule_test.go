package authority_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestUpgradeDoesNotWidenRules(t *testing.T) {
	f, provider := buildWithFormat(t, command.Format4), idptest.New(t)
	f.knows(provider)
	record := func(rules ...string) command.PrincipalRecord {
		r := command.PrincipalRecord{Name: "ci"}
		for _, text := range rules {
			rule, err := lifecycle.ParseRule("github " + text)
			if err != nil {
				t.Fatal(err)
			}
			r.Identities = append(r.Identities, rule)
		}
		return r
	}
	now := f.ledger.Clock().Now().Unix()
	token := provider.Token("chancery", "iat", now, "exp", now+3600, "ref", "refs/tags/v1", "roles", []string{"Signer"}, "runner_id", 7)
	check := func(step string, err error, wantLogin bool) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", step, err)
		}
		if err := f.authenticate(token); (err == nil) != wantLogin {
			t.Fatalf("after %s: login error = %v, want a login: %t", step, err, wantLogin)
		}
	}

	old := record("exact ref=refs/tags/v*", "exact id=", "exact roles=Signer", "exact runner_id=7")
	old.Kind = lifecycle.Service
	f.ledger.Must(t, &command.AddPrincipal{Principal: old, Replace: true})
	stored := f.ledger.View().Principal("ci").Identities
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	check("the upgrade", nil, false)

	same := record("ref=refs/tags/v*", "id=", "roles=Signer", "runner_id=7")
	_, err := f.service.AddPrincipal(ctx, as("admin"), same, true)
	check("reapplying the rules", err, false)
	result, err := f.service.GrantPrincipal(ctx, as("admin"), same)
	check("granting them again", err, false)
	if got := f.ledger.View().Principal("ci").Identities; !slices.EqualFunc(got, stored, lifecycle.Identity.Same) || len(result.Warnings) != len(stored) {
		t.Errorf("rules = %v, warnings = %q, want the stored rules and a warning for each", got, result.Warnings)
	}

	_, err = f.service.UngrantPrincipal(ctx, as("admin"), same)
	check("removing them", err, false)
	_, err = f.service.GrantPrincipal(ctx, as("admin"), record("roles=Signer"))
	check("granting a new rule", err, true)
	_, err = f.service.UngrantPrincipal(ctx, as("admin"), record("roles=Signer"))
	check("removing the new rule", err, false)
}
