package lifecycle

import "testing"

func mustParseRule(t *testing.T, s string) Identity {
	t.Helper()
	i, err := ParseRule(s)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestPatternsNeedATenant(t *testing.T) {
	for issuer, rules := range map[string]map[string]bool{
		"https://" + githubActions: {
			"repository=acme/*": true, "repository_id=1 ref=*": true, "sub=repo:acme/*": true, "sub=repo:acme/app:*": true,
			"sub=repository_owner_id:12:*": true, "workflow_ref=acme/app/.github/*": true,
			"repository=*": false, "repository=acme*": false, "repository=*/app": false, "repository=/*": false, "repository_id=1*": false,
			"repository_owner=acme*": false, "sub=*": false, "sub=repo:*": false, "sub=repo:acme*/app:*": false, "sub=*repo:acme/app": false,
			"sub=repository_owner_id:12*": false, "sub=environment:prod:*": false, "job_workflow_ref=acme/app/*": false,
		},
		"https://gitlab.com": {
			"project_path=acme/*": true, "sub=project_path:acme/*": true,
			"namespace_path=acme*": false, "sub=project_path:*": false, "sub=project_path:acme*": false,
		},
		"https://app.terraform.io": {"sub=organization:acme:*": true, "terraform_full_workspace=organization:acme*": false},
		"accounts.google.com":      {"hd=acme.test email=ci-*": true, "email=*@acme.test": false, "sub=1*": false},
	} {
		for rule, want := range rules {
			if got := !mustParseRule(t, "ci "+rule).LacksTenant(issuer); got != want {
				t.Errorf("%s at %s has a tenant: %t, want %t", rule, issuer, got, want)
			}
		}
	}
}

func TestRuleTypos(t *testing.T) {
	for rule, valid := range map[string]bool{
		"id=5 ref=main": true, "groups=CN=ops,OU=corp": true, "url=https://a.test/?a=1&b=2": true, "id=YQ==": true,
		"id=": false, "id=5,ref=main": false, "id=5, ref=main": false, "id=5&ref=main": false, "id==5": false, "ref!=main": false,
		"ref=~main": false, "ref='main'": false, "roles=[a]": false, "id=<ID>": false, "id=$REPO_ID": false,
	} {
		if err := mustParseRule(t, "ci "+rule).CheckTypos(); (err == nil) != valid {
			t.Errorf("%s: error = %v, want valid: %t", rule, err, valid)
		}
	}
}

func TestDisjointRulesDoNotMeet(t *testing.T) {
	for a, b := range map[string]string{"repository_id=1": "repository_id=2", "repository=a/*": "repository=b/*", "sub=a": "sub=b*", "exact ref=main": "ref=v*"} {
		x, y := mustParseRule(t, "ci "+a), mustParseRule(t, "ci "+b)
		if x.MeetsAt(githubActions, y) || y.MeetsAt(githubActions, x) {
			t.Errorf("%s meets %s", a, b)
		}
	}
}

func TestScopeRules(t *testing.T) {
	for _, c := range []struct {
		rule  string
		scope any
		want  bool
	}{
		{"p scope has sign", "read sign", true},
		{"p scope has sign", "sign", true},
		{"p scope has sign", []any{"read", "sign"}, true},
		{"p scope has sign", "cosign sign:x Sign", false},
		{"p scope has sign", "read\tsign", false},
		{"p scope has sign scope has read", "read sign", true},
		{"p scope has sign scope has write", "read sign", false},
		{"p scope has keys:*:sign", "keys:a:sign read", true},
		{"p scope has keys:*:sign", "keys:a:read b:sign", false},
		{"p scope has *", "", false},
		{"p exact scope has *", "sign", false},
		{"p scope=sign", "read sign", false},
		{"p exact scope=sign", "read sign", false},
		{`p scope="scope has sign"`, "sign", false},
	} {
		rule := mustParseRule(t, c.rule)
		if got := rule.MatchesToken(NewTokenClaims("", map[string]any{"scope": c.scope})); got != c.want || rule.Rule() != c.rule {
			t.Errorf("rule '%s', read as '%s', matches %q: %v", c.rule, rule.Rule(), c.scope, got)
		}
	}
	for _, text := range []string{"p sub has a", `p scope has "a b"`, `p scope has ""`, "p scope has", "p scope has a scope has a", "p scope=a scope has b"} {
		if _, err := ParseRule(text); err == nil {
			t.Errorf("rule '%s' was accepted", text)
		}
	}
	if !mustParseRule(t, "p exact scope has a").MeetsAt("", mustParseRule(t, `p exact scope="a b"`)) {
		t.Error("rules that match the same token do not meet")
	}
}

func FuzzParseRule(f *testing.F) {
	for _, s := range []string{"ci ref=v*", "ci exact ref=v*", "ci exact=1", `ci exact exact="a b"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		rule, err := ParseRule(s)
		if err != nil {
			return
		}
		if again := mustParseRule(t, rule.Rule()); again.Extended != rule.Extended {
			t.Errorf("%q changes its matching when written as %q", s, rule.Rule())
		}
	})
}

func TestCheckPrincipalName(t *testing.T) {
	for name, valid := range map[string]bool{
		"first.last": true, "svc_deploy": true, "web-01": true,
		"": false, ".": false, "..": false, ".a": false, "_a": false, "-a": false, "a.": false, "a..b": false,
		"a/b": false, "a,b": false, "a*": false, "a:b": false, "a@b": false, "a~b": false, "A.b": false,
	} {
		if err := CheckPrincipalName(name); (err == nil) != valid {
			t.Errorf("CheckPrincipalName(%q) = %v, want valid: %t", name, err, valid)
		}
	}
}
