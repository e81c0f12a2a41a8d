package access

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// TestTable: nothing stands twice, every right is there and used, and what a rule can
// guard is named as rules name it.
func TestTable(t *testing.T) {
	routes, commands, rights, guarded := map[string]bool{}, map[string]bool{}, map[permission.Verb]bool{}, map[lifecycle.ApprovalVerb]bool{}
	for _, r := range Table {
		if r.Route == "" && len(r.Words) == 0 && r.Name == "" {
			t.Errorf("a row says nothing: %+v", r)
		}
		if r.Route != "" && routes[r.Route] {
			t.Errorf("route %s stands twice", r.Route)
		}
		routes[r.Route] = true
		for _, w := range r.Words {
			if commands[w] {
				t.Errorf("command %q stands twice", w)
			}
			commands[w] = true
		}
		for _, v := range []permission.Verb{r.Right, r.Own} {
			if v != "" && !slices.Contains(permission.Verbs, v) {
				t.Errorf("%s %v needs the unknown right %q", r.Route, r.Words, v)
			}
			rights[v] = true
		}
		if r.Governed {
			guarded[lifecycle.ApprovalVerb(cmp.Or(r.Rule, r.Right))] = true
		}
		if r.Ends != EndOf(r.Kind) {
			t.Errorf("%s ends otherwise than its command", r.Route)
		}
	}
	for _, v := range lifecycle.ApprovalVerbs {
		if !guarded[v] {
			t.Errorf("a rule for %s guards no row", v)
		}
		delete(guarded, v)
	}
	for v := range guarded {
		t.Errorf("rows that need %s are governed, and no rule can name it", v)
	}
	for _, v := range permission.Verbs {
		if !rights[v] {
			t.Errorf("no row needs the right %s", v)
		}
	}
}

func TestNamed(t *testing.T) {
	for said, want := range map[string]permission.Verb{
		"node remove": permission.NodeEdit, "key revoke": permission.KeyRevoke, "revoke": permission.KeyRevoke, "key.revoke": permission.KeyRevoke, "Key  Revoke": permission.KeyRevoke, "chancery key revoke": permission.KeyRevoke,
		"sign": permission.KeySign, "jwt sign": permission.KeySign, "policy set": permission.KeyPolicy, "unseal": permission.NodeUnseal, "node unseal": permission.NodeUnseal, "node write": permission.NodeEdit, "cert.revoke_own": permission.CertRevokeOwn,
		"read": permission.KeyRead, "skip": permission.KeySkip, "cluster transfer-leader": permission.NodeEdit, "dev": "", "issuer.create": permission.IssuerEdit,
	} {
		if r := Named(said); r == nil || r.Right != want {
			t.Errorf("%q = %+v, want the right %q", said, r, want)
		}
	}
	for said, near := range map[string]string{"node remov": "node remove", "key revok": "key revoke", "revole": "key revoke", "sing": "sign", "fly": "", "": "", "node": ""} {
		if r := Named(said); r != nil {
			t.Errorf("%q is taken for %+v", said, r)
		}
		if got := Nearest(said); got != near {
			t.Errorf("nearest to %q is %q, want %q", said, got, near)
		}
	}
}

// TestEmergenciesNeedOnePerson compares the Emergency rows with the verbs for which package
// lifecycle forbids approval rules. That list is frozen, so later emergencies are exceptions here.
func TestEmergenciesNeedOnePerson(t *testing.T) {
	exceptions := map[string]string{
		"cert.revoke-one":  "rules know it as cert.revoke",
		"idp.remove":       "no rule applies to it",
		"source.revoke":    "no rule applies to it",
		"node.remove":      "no rule applies to it",
		"principal.revoke": "it never waits, but revoking an approver whom a rule needs takes break glass",
	}
	onePerson := func(verb string) bool {
		err := lifecycle.ApprovalRule{Verb: lifecycle.ApprovalVerb(verb)}.Check()
		return err != nil && strings.Contains(err.Error(), "cannot need approvals")
	}
	for _, r := range Table {
		if want := onePerson(r.Route) || exceptions[r.Route] != ""; r.Emergency != want {
			t.Errorf("route %q: Emergency = %v, want %v by lifecycle's onePersonVerbs and the exceptions", r.Route, r.Emergency, want)
		}
		if onePerson(string(r.Right)) && !r.Emergency {
			t.Errorf("route %q needs %s, which no rule may delay, but is no emergency", r.Route, r.Right)
		}
		if r.Emergency && r.Governed && r.Route != "principal.revoke" {
			t.Errorf("route %q is an emergency, but can wait for approvals", r.Route)
		}
	}
}
