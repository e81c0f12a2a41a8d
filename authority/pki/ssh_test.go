package pki

import (
	"maps"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestVendorExtensionSyntax(t *testing.T) {
	for _, list := range [][]string{
		{"login"}, {"login@"}, {"@github.com"}, {"login@github"}, {"login@github.com="}, {"login@github.com = ann"},
		{"login@github.com={user}"}, {"permit-pty=yes"}, {"force-command=a@b.test"}, {"login@github.com=a", "login@github.com=b"},
	} {
		if checkSSHExtensions(list) == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}

func TestVendorExtensionValues(t *testing.T) {
	terms := lifecycle.ProfileTerms{ExtendedUsage: []string{"permit-pty", "flag@corp.test", "team@corp.test=a=b", "id@corp.test=u-{requester}", "login@github.com={claim:actor}"}}
	if err := checkSSHExtensions(terms.ExtendedUsage); err != nil {
		t.Fatalf("the profile must be valid: %v", err)
	}
	extensions := func(actor ...string) (map[string]string, error) {
		o := SSHOrder{Profile: &Profile{Terms: terms}, Requester: Requester{Name: "ann", Claim: func(string) []string { return actor }}}
		return o.extensions()
	}
	want := map[string]string{"permit-pty": "", "flag@corp.test": "", "team@corp.test": "a=b", "id@corp.test": "u-ann", "login@github.com": "octocat"}
	if got, err := extensions("octocat"); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for _, actor := range [][]string{nil, {""}, {"a", "b"}, {"a\nb"}} {
		if got, err := extensions(actor...); err == nil {
			t.Errorf("the claim %q gave %v", actor, got)
		}
	}
}
