package permission

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestAdviseChangesOnlyTheRemedy(t *testing.T) {
	lead := &lifecycle.Principal{Name: "lead", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}
	for _, verb := range Verbs {
		for _, key := range []lifecycle.KeyID{"", "tls", "pay-ca"} {
			if Advise(lead, verb, key).Allowed != Decide(lead, verb, key).Allowed {
				t.Errorf("%s on %q: Advise and Decide disagree", verb, key)
			}
		}
	}
	for _, c := range []struct {
		got  Decision
		want string
	}{
		{Advise(lead, ConsumerEdit, "tls"), "lead has none of the roles [admin operator] on key \"tls\": ask an admin or operator of that key to make this change"},
		{Decide(lead, KeySign, "tls"), "lead has none of the roles [signer] on key \"tls\": an admin can grant one with `chancery principal grant lead --role ROLE:tls`"},
		{Advise(lead, KeySign, "tls"), "lead has none of the roles [signer] on key \"tls\": an admin can grant one with `chancery principal grant lead --role signer:tls`"},
		{Advise(lead, CertRevoke, "tls"), `lead has none of the roles [admin operator] on key "tls": ask an admin to revoke it, or log in as the principal or person that requested the certificate`},
	} {
		if c.got.Why != c.want {
			t.Errorf("got %q, want %q", c.got.Why, c.want)
		}
	}
}
