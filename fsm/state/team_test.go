package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// An admin reserves the name of an account after a lead has created it.
func TestTeamAccountWithReservedName(t *testing.T) {
	signs, audits := lifecycle.Grant{Role: lifecycle.Signer, Keys: string(corp)}, lifecycle.Grant{Role: lifecycle.Auditor, Keys: "pay-*"}
	account := func(grants ...lifecycle.Grant) *command.AddPrincipal {
		return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "pay-api", Kind: lifecycle.Service, Grants: grants}}
	}
	callers := func(key lifecycle.KeyID) command.Body {
		policy := lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256)
		policy.AllowedCallers = []string{"*-api"}
		return &command.SetPolicy{Key: key, Policy: policy}
	}
	rules := func(requesters ...string) command.Body {
		terms := compose.BuiltinProfiles()["server"]
		terms.Names = nil
		for _, requester := range requesters {
			terms.Names = append(terms.Names, lifecycle.NameRule{Requester: requester, DNS: []string{"a.test"}})
		}
		return &command.SetProfile{Name: "web", Terms: terms}
	}
	for _, tc := range []struct {
		name           string
		reserve        command.Body
		token, ungrant bool // whether the lead may create a token, and remove the auditor role
	}{
		{"rule for the team", rules("pay-*"), true, true},
		{"rule for the name", rules("pay-api"), false, true},
		{"rule for the name after one for the role", rules("role:auditor", "pay-api"), false, false},
		{"key that the lead signs with", callers(corp), false, true},
		{"other key", callers(root), true, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := newPKI(t)
			p.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Grants: []lifecycle.Grant{signs, audits, {Role: lifecycle.Admin, Keys: "pay-*"}}}})
			if o := p.as("lead", account(signs, audits)); !o.OK() {
				t.Fatal(o.Detail)
			}
			p.ok(tc.reserve)
			v := p.l.View()
			for body, want := range map[command.Body]bool{
				p.token("token-pay-1", "pay-api"):         tc.token,
				replace(account(signs)):                   tc.ungrant,
				&command.RevokePrincipal{Name: "pay-api"}: true,
			} {
				if why := v.MissingReferencePermission(v.Principal("lead"), body); (why == "") != want {
					t.Errorf("%s: denial %q, want allowed = %t", body.Kind(), why, want)
				}
			}
		})
	}
}
