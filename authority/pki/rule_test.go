package pki

import (
	"errors"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var webSigner = Requester{Name: "web-01", Roles: []lifecycle.Role{lifecycle.Signer}}

func clientProfile(rules ...lifecycle.NameRule) *Profile {
	terms := Builtin("client").Terms
	terms.Names = rules
	return NewProfile("custom", 1, terms)
}

func TestDraftWithoutNamesRequiresRule(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	forWeb := clientProfile(lifecycle.NameRule{Requester: "web-*"})
	limited := clientProfile(lifecycle.NameRule{Requester: "role:operator", DNS: []string{"*.web.test"}, Emails: []string{"*@web.test"}})
	for _, tt := range []struct {
		name      string
		profile   *Profile
		requester Requester
		cn        string
		want      error
	}{
		{"signer, code", Builtin("code"), webSigner, "", ErrName},
		{"signer, timestamp", Builtin("timestamp"), webSigner, "", ErrName},
		{"signer, client", Builtin("client"), webSigner, "web-01", ErrName},
		{"signer, no rules", clientProfile(), webSigner, "", ErrName},
		{"signer with rule", forWeb, webSigner, "", nil},
		{"signer with rule, free-form name", forWeb, webSigner, "root", ErrName},
		{"operator, code", Builtin("code"), operator, "Example Inc.", nil},
		{"operator without rule", forWeb, operator, "root", ErrName},
		{"operator, free-form name", limited, operator, "alice", nil},
		{"host within rule", limited, operator, "a.web.test", nil},
		{"host outside rule", limited, operator, "a.db.test", ErrName},
		{"host outside rule, other spelling", limited, operator, "A.DB.test.", ErrName},
		{"wildcard", limited, operator, "*.web.test", ErrName},
		{"email within rule", limited, operator, "a@web.test", nil},
		{"email outside rule", limited, operator, "a@db.test", ErrName},
		{"address outside rule", limited, operator, "127.0.0.1", ErrName},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), tt.cn, Names{}), Requester: tt.requester, Profile: tt.profile, Serial: serial(t), Now: now})
			if !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}

func TestDraftSSHWithoutRuleAllowsOnlyOwnLogin(t *testing.T) {
	public := keyOf(t, KeyP256).Public()
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		profile       string
		logins, hosts []string
		want          error
	}{
		{lifecycle.ProfileSSHLogin, []string{"web-01"}, nil, nil},
		{lifecycle.ProfileSSHLogin, []string{"web-01", "root"}, nil, ErrName},
		{lifecycle.ProfileSSHLogin, nil, nil, ErrName},
		{lifecycle.ProfileSSHHost, nil, []string{"web-01"}, ErrName},
		{lifecycle.ProfileSSHHost, nil, []string{""}, ErrName},
		{lifecycle.ProfileSSHHost, nil, nil, ErrName},
	} {
		_, err := DraftSSH(SSHOrder{Key: key, Logins: tt.logins, Hosts: tt.hosts, Requester: webSigner, Profile: Builtin(tt.profile), Serial: serial(t), Now: now, CA: spkiOf(t, public)})
		if !errors.Is(err, tt.want) {
			t.Errorf("%s, logins %q, hosts %q: got %v, want %v", tt.profile, tt.logins, tt.hosts, err, tt.want)
		}
	}
}

func TestCheckProfileRequiresRule(t *testing.T) {
	if err := CheckProfile(&clientProfile().Terms); !errors.Is(err, ErrProfile) {
		t.Errorf("got %v, want ErrProfile", err)
	}
}

func TestCheckRuleQuotesPatternAsWritten(t *testing.T) {
	for want, rule := range map[string]lifecycle.NameRule{
		`email pattern "ops": write *@example.org`:                              {Emails: []string{"ops"}},
		`"{requester}-a": email pattern "x-a": write *@example.org`:             {Emails: []string{"{requester}-a"}},
		`dns pattern "=A": after '=' stands one name, as in =*.web.example.org`: {DNS: []string{"=A"}},
	} {
		if err := checkRule(&rule); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRulesAreNormalizedLikeRequests(t *testing.T) {
	caller := Requester{Name: "web-01", Claim: func(name string) []string { return map[string][]string{"Org.Team": {"shop"}}[name] }}
	type rule = lifecycle.NameRule
	for _, tt := range []struct {
		rule           rule
		allowed, other Names
	}{
		{rule{Emails: []string{"*@Corp.Test"}}, Names{Emails: []string{"ann@CORP.test"}}, Names{Emails: []string{"ann@corp.example"}}},
		{rule{Emails: []string{"Ann@*.Bücher.Test"}}, Names{Emails: []string{"Ann@eu.bücher.test"}}, Names{Emails: []string{"ann@eu.bücher.test"}}},
		{rule{UPNs: []string{"{requester}@CORP.TEST"}}, Names{UPNs: []string{"web-01@CORP.TEST"}}, Names{UPNs: []string{"db@corp.test"}}},
		{rule{DNS: []string{"CORP"}}, Names{DNS: []string{"CORP"}}, Names{DNS: []string{"a.corp"}}},
		{rule{DNS: []string{"Web-*.Corp.Test."}}, Names{DNS: []string{"WEB-1.corp.test"}}, Names{DNS: []string{"db.corp.test"}}},
		{rule{DNS: []string{"=*.Bücher.Test"}}, Names{DNS: []string{"*.bücher.test"}}, Names{DNS: []string{"a.bücher.test"}}},
		{rule{DNS: []string{"{claim:Org.Team}.Corp.Test"}}, Names{DNS: []string{"shop.corp.test"}}, Names{DNS: []string{"db.corp.test"}}},
		{rule{IPs: []string{"127.0.0.1"}}, Names{IPs: []string{"127.0.0.1"}}, Names{IPs: []string{"127.0.0.2"}}},
		{rule{IPs: []string{"2001:DB8::1"}}, Names{IPs: []string{"2001:db8::1"}}, Names{IPs: []string{"2001:db8::2"}}},
		{rule{IPs: []string{"::ffff:10.0.0.0/104"}}, Names{IPs: []string{"::ffff:10.1.2.3"}}, Names{IPs: []string{"11.0.0.1"}}},
		{rule{URIs: []string{"SPIFFE://Corp.Test/Web/*"}}, Names{URIs: []string{"spiffe://Corp.Test/Web/a"}}, Names{URIs: []string{"spiffe://corp.test/web/a"}}},
		{rule{URIs: []string{"URN:Corp:*"}}, Names{URIs: []string{"URN:Corp:a"}}, Names{URIs: []string{"urn:corp:a"}}},
	} {
		tt.rule.Requester = "web-*"
		stored := lifecycle.ProfileTerms{Names: []rule{tt.rule}}
		terms := stored
		Complete("p", &terms)
		if err := CheckProfile(&terms); err != nil {
			t.Errorf("%+v: %v", tt.rule, err)
		}
		p := NewProfile("p", 1, terms)
		if err := p.Allows(caller, tt.allowed); err != nil {
			t.Errorf("%+v: %v", tt.rule, err)
		}
		if p.Allows(caller, tt.other) == nil {
			t.Errorf("%+v allows %+v", tt.rule, tt.other)
		}
		if NewProfile("p", 1, stored).Allows(caller, tt.allowed) == nil {
			t.Errorf("%+v, as an earlier release stored it, began to match", tt.rule)
		}
		if len(DormantPatterns(stored.Names)) != 1 || len(DormantPatterns(terms.Names)) != 0 {
			t.Errorf("%+v: dormant patterns before and after: %q, %q", tt.rule, DormantPatterns(stored.Names), DormantPatterns(terms.Names))
		}
	}
}

func TestRuleWarnings(t *testing.T) {
	for requesters, want := range map[[2]string]bool{
		{"web-*", "web-*"}: true, {"web-*", "web-01"}: true, {"*-eu", "web-*-eu"}: true, {"*", "role:admin"}: true, {"role:admin", "role:admin"}: true,
		{"web-01", "web-*"}: false, {"r*", "role:admin"}: false, {"role:admin", "*"}: false, {"role:admin", "role:signer"}: false,
	} {
		if got := RuleWarnings([]lifecycle.NameRule{{Requester: requesters[0]}, {Requester: requesters[1]}}); (len(got) > 0) != want {
			t.Errorf("%q: got warnings %q, want one: %t", requesters, got, want)
		}
	}
}
