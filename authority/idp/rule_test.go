package idp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type object = map[string]any

// setRule gives a principal one rule, written as a user writes it.
func (f *fixture) setRule(name, text string) {
	f.Helper()
	rule, err := lifecycle.ParseRule(text)
	if err != nil {
		f.Fatal(err)
	}
	f.l.Must(f, &command.AddPrincipal{Replace: f.l.View().Principal(name) != nil,
		Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Identities: []lifecycle.Identity{rule}}})
}

func TestExtendedRules(t *testing.T) {
	f := newFixture(t)
	pod := object{"namespace": "web", "serviceaccount": object{"name": "api"}}
	for _, c := range []struct {
		rule            string
		claims          []any
		extended, exact bool // whether each kind of rule matches
	}{
		{"roles=Signer", []any{"roles", "Signer"}, true, true},
		{"roles=Signer", []any{"roles", []string{"Reader", "Signer"}}, true, false},
		{"roles=Signer", []any{"roles", []string{"signer", "Signers"}}, false, false},
		{"roles=Signer", []any{"roles", []any{[]string{"Signer"}, object{"Signer": "Signer"}}}, false, false},
		{"runner_id=7", []any{"runner_id", 7}, true, false},
		{"runner_id=7", []any{"runner_id", []int{70, 7}}, true, false},
		{"runner_id=9007199254740993", []any{"runner_id", 9007199254740993}, true, false},
		{"runner_id=9007199254740992", []any{"runner_id", 9007199254740993}, false, false},
		{"email_verified=true", []any{"email_verified", true}, true, false},
		{"email_verified=true", []any{"email_verified", false}, false, false},
		{"team=*", []any{"team", nil}, false, false},
		{"team=*", nil, false, false},
		{"sub=job", []any{"sub", []string{"job"}}, false, false},
		{"kubernetes.io.namespace=web kubernetes.io.serviceaccount.name=api", []any{"kubernetes.io", pod}, true, false},
		{"realm_access.roles=Signer", []any{"realm_access", object{"roles": []string{"Signer"}}}, true, false},
		{"https://corp.test/groups=ops", []any{"https://corp.test/groups", []string{"ops"}}, true, false},
		{"a.b=nested", []any{"a.b", "top", "a", object{"b": "nested"}}, false, false},
		{"a.b.c=x", []any{"a.b", object{"c": "x"}, "a", object{"b.c": "y"}}, false, false},
		{"ref=refs/tags/v*", []any{"ref", "refs/tags/v1.2/rc"}, true, false},
		{"ref=refs/tags/v*", []any{"ref", "refs/tags/v*"}, true, true},
		{"ref=refs/tags/v*", []any{"ref", "refs/heads/refs/tags/v1"}, false, false},
		{"ref=*-release id=5", []any{"ref", "a-release", "id", 5}, true, false},
		{"ref=*-release id=5", []any{"ref", "a-release2", "id", 5}, false, false},
		{`groups="Team *"`, []any{"groups", []string{"Team blue"}}, true, false},
	} {
		token := f.provider.Token(audience, c.claims...)
		for text, want := range map[string]bool{"github " + c.rule: c.extended, "github exact " + c.rule: c.exact} {
			f.setRule("ci", text)
			if _, err := f.identify(token); (err == nil) != want {
				t.Errorf("rule %q with claims %v: error = %v, want a match: %t", text, c.claims, err, want)
			}
		}
	}
}

func TestCachedTokenThatGainsSecondPrincipal(t *testing.T) {
	for first, second := range map[string]string{"groups=a": "groups=b", "ref=v*": "ref=*1", "exact ref=v1": "ref=v*", "sub=job-*": "sub=job-1"} {
		f := newFixture(t)
		token := f.provider.Token(audience, "groups", []string{"a", "b"}, "ref", "v1", "sub", "job-1")
		f.setRule("one", "github "+first)
		f.is(token, "one")
		f.setRule("two", "github "+second)
		f.refused(token, "2 principals")
	}
}

func TestLargeToken(t *testing.T) {
	f := newFixture(t)
	groups := make([]string, 500)
	for i := range groups {
		groups[i] = fmt.Sprintf("00000000-0000-4000-8000-%012d", i)
	}
	f.setRule("ci", "github groups="+groups[499])
	if got := f.is(f.provider.Token(audience, "groups", groups), "ci").Claims.Values("groups"); !slices.Equal(got, groups) {
		t.Errorf("got %d groups, want %d", len(got), len(groups))
	}
}

func TestKubernetesTokenExpiresAtWarnAfter(t *testing.T) {
	f, now := newFixture(t), time.Now().Unix()
	f.setRule("ci", "github sub=pod")
	token := func(warnAfter, exp int64) string {
		return f.provider.Token(audience, "sub", "pod", "exp", now+exp, "kubernetes.io", object{"warnafter": now + warnAfter})
	}
	for want, token := range map[int64]string{3607: token(3607, 365*86400), 600: token(3607, 600)} {
		if got := f.is(token, "ci").Admission.ExpiresAt; got != lifecycle.Instant((now+want)*1000) {
			t.Errorf("token expires at %s, want in %d seconds", got, want)
		}
	}
	f.refused(token(-1, 365*86400), "the token ended")
}

func TestNonURLIssuer(t *testing.T) {
	for _, issuer := range []string{"kubernetes.default.svc", "kubernetes/serviceaccount", "http://127.0.0.1/realm", "urn:corp:idp", "Corp IdP"} {
		f, provider := newFixture(t), idptest.New(t)
		add := f.add("k8s", issuer, provider.Keys())
		add.Source = ""
		if err := add.Check(); err == nil || !strings.Contains(err.Error(), "--jwks") {
			t.Errorf("issuer %q without keys: error = %v, want one that names --jwks", issuer, err)
		}
		add.Source = lifecycle.FixedKeys
		f.l.Must(t, add)
		f.setRule("pod", "k8s sub=web")
		f.is(provider.Token(audience, "iss", issuer, "sub", "web"), "pod")
	}
}

func TestSuggestedRule(t *testing.T) {
	const issuer = "https://token.actions.githubusercontent.com" // only a name: the keys are given
	f := newFixture(t)
	add := f.add("actions", issuer, f.provider.Keys())
	add.Source = lifecycle.FixedKeys
	f.l.Must(t, add)
	f.refused(f.provider.Token(audience, "iss", issuer, "sub", "repo:a/b:ref:refs/tags/v1", "repository_id", "12", "ref", "refs/tags/v1"),
		"--jwt 'actions repository_id=12 ref=refs/tags/v1'")
	f.refused(f.provider.Token(audience, "sub", "*"), "--jwt 'github exact sub=*'")
}
