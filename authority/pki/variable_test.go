package pki

import (
	"encoding/asn1"
	"errors"
	"maps"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestVariablesAreLiteral(t *testing.T) {
	for _, c := range []struct {
		kind                 patternKind
		pattern, value, name string
		want                 bool
	}{
		{dnsPattern, "{v}.corp.test", "web-01", "web-01.corp.test", true},
		{dnsPattern, "{v}.corp.test", "web-01", "web-02.corp.test", false},
		{dnsPattern, "{v}.corp.test", "*", "db.corp.test", false},
		{dnsPattern, "{v}.corp.test", "db.prod", "db.prod.corp.test", false},
		{dnsPattern, "{v}.corp.test", "=db", "db.corp.test", false},
		{dnsPattern, "db{v}.corp.test", "", "db.corp.test", false},
		{dnsPattern, "{v}", "bank.test", "bank.test", false},
		{dnsPattern, "={v}", "db.corp.test", "db.corp.test", true},
		{dnsPattern, "={v}", "*.corp.test", "*.corp.test", false},
		{dnsPattern, "=*.{v}.test", "a", "*.a.test", true},
		{uriPattern, "spiffe://corp.test/{v}", "first.last_1", "spiffe://corp.test/first.last_1", true},
		{uriPattern, "spiffe://corp.test/{v}", "ns/admin", "spiffe://corp.test/ns/admin", false},
		{uriPattern, "https://corp.test/a/{v}/b", "..", "https://corp.test/a/../b", false},
		{uriPattern, "https://corp.test/{v}", "a%2Fb", "https://corp.test/a%2Fb", false},
		{uriPattern, "https://{v}.corp.test/", "a.b", "https://a.b.corp.test/", false},
		{uriPattern, "urn:user:{v}", "a:admin", "urn:user:a:admin", false},
		{uriPattern, "{v}", "spiffe://a/b", "spiffe://a/b", true},
		{uriPattern, "{v}", "spiffe://**", "spiffe://a/b", false},
		{emailPattern, "{v}@corp.test", "first.last", "first.last@corp.test", true},
		{emailPattern, "{v}@corp.test", "*", "boss@corp.test", false},
		{emailPattern, "a@{v}.test", "b.c", "a@b.c.test", false},
		{emailPattern, "{v}", "*@corp.test", "boss@corp.test", false},
		{loginPattern, "{v}-admin", "carol", "carol-admin", true},
		{loginPattern, "{v}", "*", "root", false},
		{subjectPattern, "system:node:{v}", "w1.corp.test", "system:node:w1.corp.test", true},
		{subjectPattern, "system:{v}", "node:w1", "system:node:w1", false},
		{subjectPattern, "{v}.corp.test", "db.prod", "db.prod.corp.test", false},
		{subjectPattern, "team {v}", "{requester}", "team {requester}", false},
		{subjectPattern, "{v}", "*", "system:masters", false},
	} {
		r := Requester{Name: c.value, Claim: func(string) []string { return []string{"other", c.value} }}
		for _, v := range []string{"{requester}", "{claim:a.b/c@d}"} {
			if pattern := strings.ReplaceAll(c.pattern, "{v}", v); r.matches(c.kind, true, pattern, c.name) != c.want {
				t.Errorf("%s with value %q and name %q: want %t", pattern, c.value, c.name, c.want)
			}
		}
	}
}

func TestVariablesInExtension(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256)
	claims := map[string][]string{"sha": {"0123abcd"}, "ref": {"refs/heads/main"}, "quoted": {`a","admin":"yes`}, "list": {"a", "b c"},
		"empty": {""}, "control": {"a\nb"}, "braces": {"{requester}"}, "parent": {"a/../b"}}
	job := Requester{Name: "job", Claim: func(name string) []string { return claims[name] }}
	for text, want := range map[string]string{
		"{claim:sha}":               "0123abcd",
		"{requester}@{claim:ref}":   "job@refs/heads/main",
		`{"sha":"{claim:sha}"}`:     `{"sha":"0123abcd"}`,
		"{claim:quoted}":            `a","admin":"yes`,
		"{claim:braces}":            "{requester}",
		"{stored} before variables": "{stored} before variables",
		`{"sha":"{claim:quoted}"}`:  "",
		"https://ci/{claim:parent}": "",
		"{claim:list}":              "",
		"one of {claim:list}":       "",
		"{claim:missing}":           "",
		"{claim:empty}":             "",
		"{claim:control}":           "",
	} {
		p := profileOf(t, "uris = ['https://ci.test/job']\nnames = [{requester = 'job'}]")
		p.Terms.Extensions = []lifecycle.Extension{{OID: "1.3.6.1.4.1.57264.1.13", Text: text}}
		if got := p.UsesClaims(job); got != strings.Contains(text, "{claim:") {
			t.Errorf("%s: UsesClaims is %t", text, got)
		}
		cert, err := ca.issue(t, p, job, request(t, keyOf(t, "P-256"), "", Names{}))
		if want == "" {
			if !errors.Is(err, ErrName) {
				t.Errorf("%s: got %v, want a refusal", text, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		var got string
		if _, err := asn1.Unmarshal(cert.Extensions[len(cert.Extensions)-1].Value, &got); err != nil || got != want {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func TestVariableIsExpandedOrRefused(t *testing.T) {
	const rule = "\nnames = [{requester = '*'}]"
	for _, v := range []string{"{requester}", "{claim:team}"} {
		for _, text := range []string{
			"names = [{requester = 'V'}]",
			"names = [{requester = 'role:V'}]",
			"names = [{requester = '*', ips = ['V']}]",
			"names = [{requester = '*', policies = ['V']}]",
			"names = [{requester = '*', extensions = ['V']}]",
			"names = [{requester = '*', subject = ['V=a']}]",
			"usage = ['V']", "keys = ['V']", "common_name = 'V'", "extended_usage = ['V']", "policies = ['V']", "subject = ['V=a']",
			"extensions = [{oid = 'V', text = 'a'}]",
			"extensions = [{oid = '1.2.3', der = 'V'}]",
			"usage = ['ssh-login']\nextended_usage = ['V@corp.test']",
			"usage = ['ssh-login']\ncritical_options = {force_command = 'run V'}",
			"usage = ['ssh-login']\ncritical_options = {source_address = ['V']}",
			"ca = {requesters = ['V']}" + rule,
			"ca = {constraints = {permitted_ips = ['V']}}" + rule,
			"ca = {constraints = {permitted_emails = ['V@corp.test']}}" + rule,
			"ca = {constraints = {excluded_emails = ['V@corp.test']}}" + rule,
			"ca = {constraints = {excluded_dns = ['V.corp.test']}}" + rule,
			"ca = {constraints = {excluded_uris = ['V.corp.test']}}" + rule,
			"ca = {constraints = {excluded_ips = ['V']}}" + rule,
		} {
			text = strings.ReplaceAll(text, "V", v)
			if _, err := completed(t, text); err == nil {
				t.Errorf("accepted %s", text)
			}
		}
	}
	for text, valid := range map[string]bool{
		"{claim:sha}": true, `{"a":{"b":"{requester}"}}`: true, "{AB9619FF-8B86-D011-B42D-00C04FC964FF}": true, "{}": true,
		"{sha}": false, "{claims:sha}": false, "{claim:}": false, "{claim:sha": false, "{Requester}": false, "{ requester }": false,
	} {
		if _, err := completed(t, "extensions = [{oid = '1.2.3', text = '"+text+"'}]"); (err == nil) != valid {
			t.Errorf("the text %s gives %v", text, err)
		}
	}
}

func TestClaimsAreNormalizedLikeRequests(t *testing.T) {
	for _, c := range []struct {
		kind                 patternKind
		pattern, value, name string
		want                 bool
	}{
		{emailPattern, "{v}", "First.Last@Corp.Test", "First.Last@corp.test", true},
		{emailPattern, "{v}", "a@bücher.test", "a@xn--bcher-kva.test", true},
		{emailPattern, "{v}", "First.Last@corp.test", "first.last@corp.test", false},
		{emailPattern, "{v}@corp.test", "Carol", "carol@corp.test", false},
		{emailPattern, "{v}", "ceo@\uFF43orp.test", "ceo@corp.test", false}, // FULLWIDTH LATIN SMALL LETTER C
		{dnsPattern, "={v}", "DB.Corp.Test.", "db.corp.test", true},
		{dnsPattern, "{v}.corp.test", "Main", "main.corp.test", false},
		{dnsPattern, "={v}", "\u212Aim.corp.test", "kim.corp.test", false}, // KELVIN SIGN
		{uriPattern, "{v}", "HTTPS://Corp.Test/A", "https://corp.test/A", true},
		{uriPattern, "{v}", "spiffe://corp.test/A", "spiffe://corp.test/a", false},
		{uriPattern, "https://corp.test/{v}", "A", "https://corp.test/a", false},
		{loginPattern, "{v}", "Root", "root", false},
		{subjectPattern, "{v}", "Admins", "admins", false},
	} {
		r := Requester{Claim: func(string) []string { return []string{c.value} }}
		for v, want := range map[string]bool{"{claim:name}": c.want, "{claim:sub}": false} {
			if pattern := strings.ReplaceAll(c.pattern, "{v}", v); r.matches(c.kind, true, pattern, c.name) != want {
				t.Errorf("%s with value %q and name %q: want %t", pattern, c.value, c.name, want)
			}
		}
	}
}

func TestStoredBracesStayLiteral(t *testing.T) {
	terms := Builtin("client").Terms
	terms.Names = []lifecycle.NameRule{{Requester: "*", Emails: []string{"{requester}@corp.test"}}}
	wantError(t, NewProfile("old", 1, terms).Allows(Requester{Name: "web"}, Names{Emails: []string{"web@corp.test"}}), "does not give")
}

func TestMissingClaimMatchesNothing(t *testing.T) {
	p := profileOf(t, anyRequester+"dns = ['{claim:host}.corp.test']")
	wantError(t, p.Allows(Requester{Name: "web"}, Names{DNS: []string{"web.corp.test"}}), "the request has no claims")
}

func TestSSHProfileOptions(t *testing.T) {
	p := profileOf(t, "usage = ['ssh-login']\nextended_usage = ['no-touch-required']\n"+
		"critical_options = {force_command = 'deploy now', source_address = ['10.0.0.0/8', '::1'], verify_required = true}"+
		anyRequester+"logins = ['{requester}-ci']")
	key, err := ssh.NewPublicKey(keyOf(t, KeyEd25519).Public())
	if err != nil {
		t.Fatal(err)
	}
	order := SSHOrder{Key: key, Logins: []string{"web-ci"}, Requester: Requester{Name: "web"}, Profile: p, Serial: serial(t), Now: now, CA: spkiOf(t, keyOf(t, KeyP256).Public())}
	d, err := DraftSSH(order)
	if err != nil {
		t.Fatal(err)
	}
	options := map[string]string{"force-command": "deploy now", "source-address": "10.0.0.0/8,::1", "verify-required": ""}
	if !maps.Equal(d.ssh.CriticalOptions, options) || !maps.Equal(d.ssh.Extensions, map[string]string{"no-touch-required": ""}) {
		t.Errorf("got %+v", d.ssh.Permissions)
	}
	order.Logins = []string{"web"}
	_, err = DraftSSH(order)
	wantError(t, err, "no rule of profile test allows it")
}
