package pki

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestAllowsClient(t *testing.T) {
	admin := Requester{Name: "ada", Roles: []lifecycle.Role{lifecycle.Admin, lifecycle.Signer}}
	signer := Requester{Name: "lead", Roles: []lifecycle.Role{lifecycle.Signer}}
	changed := func(change func(*lifecycle.ProfileTerms)) *Profile {
		terms := Builtin("client").Terms
		change(&terms)
		return NewProfile("client", 1, terms)
	}
	forServers := changed(func(terms *lifecycle.ProfileTerms) { terms.ExtendedUsage = []string{"serverAuth"} })
	firstDNSName := changed(func(terms *lifecycle.ProfileTerms) { terms.CommonName = "first" })
	oneDomain := changed(func(terms *lifecycle.ProfileTerms) {
		terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"*.pay.test"}}}
	})
	for _, c := range []struct {
		name      string
		profile   *Profile
		requester Requester
		cn        string
		dns       []string
		allowed   bool
	}{
		{"an admin chooses the common name", Builtin("client"), admin, "probe", nil, true},
		{"a signer does not", Builtin("client"), signer, "probe", nil, false},
		{"a profile for servers", forServers, admin, "probe", nil, false},
		{"a profile that sets another common name", firstDNSName, admin, "probe", []string{"probe.test"}, false},
		{"a name in the rule", oneDomain, signer, "probe.pay.test", []string{"probe.pay.test"}, true},
		{"a name outside the rule", oneDomain, admin, "probe", []string{"probe.shop.test"}, false},
	} {
		if err := c.profile.AllowsClient(c.requester, c.cn, Names{DNS: c.dns}); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want allowed = %t", c.name, err, c.allowed)
		}
	}
}
