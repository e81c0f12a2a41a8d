package principalnames

import (
	"reflect"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var webNames = pki.Names{DNS: []string{"web.corp.test", "*.corp.test"}, IPs: []string{"10.0.0.1", "::1"}, URIs: []string{"spiffe://corp.test/web"}}

// storedProfile returns the profile of web as a node stores it.
func storedProfile() *wire.Profile {
	c := compose.SetProfile(ProfileName("web"), Terms("web", webNames))
	return &wire.Profile{Name: c.Name, Terms: c.Terms}
}

func TestProfileNamesAreValidAndDistinct(t *testing.T) {
	long := strings.Repeat("a", lifecycle.MaxNameBytes-1)
	imitation := strings.TrimPrefix(ProfileName("a.b"), prefix)
	owners := map[string]string{}
	for _, principal := range []string{"web", "a-b", "a.b", "a_b", imitation, long + "1", long + "2"} {
		name := ProfileName(principal)
		if err := lifecycle.CheckName("profile", name); err != nil {
			t.Errorf("%s: %v", principal, err)
		}
		if other, taken := owners[name]; taken {
			t.Errorf("%s and %s share the profile %s", principal, other, name)
		}
		owners[name] = principal
	}
	if owners["principal-web"] != "web" || owners["principal-a-b--2e7336dc8eba87ef"] != "a.b" {
		t.Errorf("the stored names have changed: %v", owners)
	}
}

func TestNormalizeRefusesPatterns(t *testing.T) {
	for _, names := range []pki.Names{
		{DNS: []string{"**.corp.test"}}, {DNS: []string{"web-*.corp.test"}}, {DNS: []string{"*.*.corp.test"}}, {DNS: []string{"*"}},
		{DNS: []string{"{requester}.corp.test"}}, {DNS: []string{"=web.corp.test"}}, {DNS: []string{"＊＊.corp.test"}}, {DNS: []string{"."}},
		{IPs: []string{"10.0.0.0/8"}}, {IPs: []string{"10.0.0.*"}},
		{URIs: []string{"https://corp.test/*"}}, {URIs: []string{"urn:corp:{requester}"}},
	} {
		if got, err := Normalize(names); err == nil {
			t.Errorf("%v was accepted as %v", All(names), All(got))
		}
	}
}

func TestProfilePermitsExactlyTheNames(t *testing.T) {
	stored := storedProfile()
	if err := pki.CheckProfile(&stored.Terms); err != nil {
		t.Fatal(err)
	}
	profile, web := pki.NewProfile(stored.Name, 1, stored.Terms), pki.Requester{Name: "web"}
	if err := profile.Allows(web, webNames); err != nil {
		t.Error(err)
	}
	if profile.Allows(pki.Requester{Name: "web2", Roles: []lifecycle.Role{lifecycle.Admin}}, webNames) == nil {
		t.Error("another principal may request the names")
	}
	for _, other := range []pki.Names{{DNS: []string{"pay.corp.test"}}, {IPs: []string{"10.0.0.2"}}, {URIs: []string{"spiffe://corp.test/web/x"}}} {
		if profile.Allows(web, other) == nil {
			t.Errorf("web may request %v", All(other))
		}
	}
}

func TestParseRejectsEditedProfiles(t *testing.T) {
	if principal, names, ok := Parse(storedProfile()); !ok || principal != "web" || !reflect.DeepEqual(All(names), All(webNames)) {
		t.Fatalf("got %q, %v, %v", principal, names, ok)
	}
	for name, edit := range map[string]func(*wire.Profile){
		"name":      func(p *wire.Profile) { p.Name = "web" },
		"lifetime":  func(p *wire.Profile) { p.Terms.MaxValidity = 60 * lifecycle.Day },
		"requester": func(p *wire.Profile) { p.Terms.Names[0].Requester = "web*" },
		"pattern":   func(p *wire.Profile) { p.Terms.Names[0].DNS[1] = "*.corp.test" },
		"network":   func(p *wire.Profile) { p.Terms.Names[0].IPs[0] = "10.0.0.0/8" },
		"email":     func(p *wire.Profile) { p.Terms.Names[0].Emails = []string{"web@corp.test"} },
		"two rules": func(p *wire.Profile) { p.Terms.Names = append(p.Terms.Names, p.Terms.Names[0]) },
	} {
		p := storedProfile()
		edit(p)
		if _, _, ok := Parse(p); ok {
			t.Errorf("%s: the edit was not noticed", name)
		}
	}
}
