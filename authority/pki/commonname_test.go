package pki

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestDefaultCommonName(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	rule := Builtin("server").Terms.Names[0]
	rule.Requester = "*"
	admin := Requester{Name: "admin", Roles: []lifecycle.Role{lifecycle.Admin}}
	for _, tt := range []struct {
		requester Requester
		names     Names
		want      string
	}{
		{admin, Names{Emails: []string{"user@corp.test"}}, "user@corp.test"},
		{admin, Names{Emails: []string{"user@corp.test"}, DNS: []string{"a.corp.test"}}, "user@corp.test"},
		{admin, Names{DNS: []string{"admin.corp.test"}}, "admin.corp.test"},
		{admin, Names{IPs: []string{"127.0.0.1"}}, ""},
		{admin, Names{DNS: []string{strings.Repeat("a", 60) + ".corp.test"}}, ""},
		{admin, Names{}, "admin"},
		{webSigner, Names{URIs: []string{"spiffe://corp.test/db"}}, "spiffe://corp.test/db"},
		{webSigner, Names{Emails: []string{"user@corp.test"}}, "user@corp.test"},
		{webSigner, Names{DNS: []string{"web-011.corp.test"}}, "web-011.corp.test"},
		{webSigner, Names{DNS: []string{"web-01.corp.test"}}, "web-01"},
	} {
		// A renewal requests the previous common name explicitly.
		for _, cn := range []string{"", tt.want} {
			d, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), cn, tt.names), Requester: tt.requester, Profile: clientProfile(rule), Serial: serial(t), Now: now})
			if err != nil {
				t.Fatalf("%s requests %v: %v", tt.requester.Name, tt.names, err)
			}
			if got := ca.sign(t, d).Subject.CommonName; got != tt.want {
				t.Errorf("%s requests %v: common name %q, want %q", tt.requester.Name, tt.names, got, tt.want)
			}
		}
	}
}

func TestDottedPrincipalIsNotAServerName(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	rule := lifecycle.NameRule{Requester: "*", DNS: []string{"*.b.test"}}
	for _, tt := range []struct {
		requester, usage string
		names            Names
		allowed          bool
	}{
		{"db.a.test", "serverAuth", Names{}, false},
		{"10.0.0.1", "serverAuth", Names{}, false},
		{"db.b.test", "serverAuth", Names{}, true},
		{"db", "serverAuth", Names{}, true},
		{"first.last", "serverAuth", Names{DNS: []string{"x.b.test"}}, true},
		{"first.last", "clientAuth", Names{}, true},
	} {
		terms := clientProfile(rule).Terms
		terms.ExtendedUsage = []string{tt.usage}
		for _, cn := range []string{"", tt.requester} {
			_, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), cn, tt.names), Requester: Requester{Name: tt.requester}, Profile: NewProfile("custom", 1, terms), Serial: serial(t), Now: now})
			if err == nil != tt.allowed {
				t.Errorf("%s, %s, %v, common name %q: %v", tt.requester, tt.usage, tt.names, cn, err)
			}
		}
	}
}

func TestCommonNameInAnotherSpelling(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	profile := clientProfile(Builtin("server").Terms.Names[0])
	profile.Terms.Names[0].Requester = "*"
	admin := Requester{Name: "admin", Roles: []lifecycle.Role{lifecycle.Admin}}
	for _, tt := range []struct {
		requester Requester
		cn        string
		names     Names
		want      string // "" if it is refused
	}{
		{webSigner, "WEB01.corp.test", Names{DNS: []string{"WEB01.corp.test"}}, "web01.corp.test"},
		{webSigner, "web01.corp.test.", Names{DNS: []string{"web01.corp.test"}}, "web01.corp.test"},
		{webSigner, "bücher.corp.test", Names{DNS: []string{"xn--bcher-kva.corp.test"}}, "xn--bcher-kva.corp.test"},
		{webSigner, "ann@CORP.test", Names{Emails: []string{"ann@CORP.test"}}, "ann@corp.test"},
		{webSigner, "WEB02.corp.test", Names{DNS: []string{"web01.corp.test"}}, ""},
		{webSigner, "127.0.0.1", Names{IPs: []string{"127.0.0.1"}}, ""},
		{admin, "WEB01.corp.test", Names{DNS: []string{"web01.corp.test"}}, "WEB01.corp.test"},
	} {
		var got string
		d, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), tt.cn, tt.names), Requester: tt.requester, Profile: profile, Serial: serial(t), Now: now})
		if err == nil {
			got = ca.sign(t, d).Subject.CommonName
		}
		if got != tt.want {
			t.Errorf("%s requests %q: got %q (%v), want %q", tt.requester.Name, tt.cn, got, err, tt.want)
		}
	}
}

func TestCommonNameWithoutAlternativeNames(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	for _, tt := range []struct {
		pattern, cn string
		want        string // "" if it is refused
	}{
		{"CN={requester}.corp.test", "WEB-01.corp.test", "web-01.corp.test"},
		{"CN={requester}.corp.test", "web-01.Corp.Test.", "web-01.corp.test"},
		{"CN={requester}.corp.test", "WEB-01", "web-01"},
		{"CN={requester}.corp.test", "WEB-02.corp.test", ""},
		{"CN={requester}.corp.test", "web-01.corp.test..", ""},
		{"CN={requester}.Corp.test", "WEB-01.corp.test", "web-01.Corp.test"},
		{"CN=web-*.corp.test", "WEB-7.corp.test.", "web-7.corp.test"},
		{"CN=*.corp.test", "WEB-7.corp.test", "WEB-7.corp.test"},
		{"CN=xn--bcher-kva.corp.test", "Bücher.corp.test", "xn--bcher-kva.corp.test"},
		{"CN=bücher.corp.test", "xn--bcher-kva.corp.test", "bücher.corp.test"},
		{"CN=2001:db8::1", "2001:DB8:0::1", "2001:db8::1"},
		{"CN=ann@corp.test", "ann@CORP.test", "ann@corp.test"},
		{"CN=ann@corp.test", "ANN@corp.test", ""},
		{"OU=web", "WEB-01.corp.test", ""}, // dns alone allows no common name
	} {
		profile := clientProfile(lifecycle.NameRule{Requester: "*", Variables: true, DNS: []string{"*.corp.test"}, Subject: []string{tt.pattern, "O=Corp"}})
		r := request(t, keyOf(t, KeyP256), tt.cn, Names{})
		r.Subject = append(r.Subject, Attribute{oidOrganization, "Corp"})
		d, err := ca.Draft(Order{Request: r, Requester: webSigner, Profile: profile, Serial: serial(t), Now: now})
		if (err == nil) != (tt.want != "") {
			t.Errorf("%s, %q: got %v, want %q", tt.pattern, tt.cn, err, tt.want)
		}
		if err != nil {
			continue
		}
		cert := ca.sign(t, d)
		renewed, err := ca.Draft(Order{Request: r.Renewing(cert, true), Requester: webSigner, Profile: profile, Serial: serial(t), Now: now})
		if err != nil {
			t.Fatalf("%s, %q: renew: %v", tt.pattern, tt.cn, err)
		}
		if want := "O=Corp,CN=" + tt.want; d.FullSubject() != want || renewed.FullSubject() != want {
			t.Errorf("%s, %q: got %s and then %s, want %s", tt.pattern, tt.cn, d.FullSubject(), renewed.FullSubject(), want)
		}
	}
}
