package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	actionsIssuer = "https://token.actions.githubusercontent.com"
	unscopedRule  = "ci environment=production"
)

func fileProvider(issuer string, replace bool) *command.AddIDP {
	return &command.AddIDP{Name: "ci", Issuer: issuer, Audience: "chancery", Source: lifecycle.FixedKeys, Keys: []lifecycle.IDPKey{idpKey("k1")}, Replace: replace}
}

func TestRuleRequiresTenant(t *testing.T) {
	for _, tt := range []struct {
		issuer            string
		accepted, refused []string
	}{
		{actionsIssuer,
			[]string{"repository_id=1", "ref=main repository_owner=shop", "sub=repo:shop/web:pull_request", "sub=repo:shop@1/web@2:ref:main",
				"sub=environment:prod:repository_owner_id:1", "sub=pull_request:repo:shop/web"},
			[]string{"environment=production", "aud=chancery", "actor=ann", "enterprise=", "repository_visibility=private", "project_id=1",
				"job_workflow_ref=shop/web/a.yml@main", "sub=environment:production", "sub=environment:repo:ref:main", "sub=repo:"}},
		{actionsIssuer + "/", nil, []string{"ref=main"}},
		{"https://Token.Actions.GitHubUserContent.com.:443", nil, []string{"ref=main"}},
		{actionsIssuer + "/shop", []string{"ref=main"}, nil},
		{"https://gitlab.com", []string{"namespace_id=1", "sub=project_path:shop/web:ref_type:branch:ref:main"}, []string{"ref_protected=true", "user_login=ann"}},
		{"https://agent.buildkite.com", []string{"organization_slug=shop"}, []string{"pipeline_slug=web"}},
		{"https://app.terraform.io", []string{"terraform_workspace_id=ws-1"}, []string{"terraform_workspace_name=web"}},
		{"https://oidc.vercel.com", []string{"owner=shop"}, []string{"project=web"}},
		{"https://accounts.google.com", []string{"sub=1"}, []string{"name=Ann"}},
		{"https://oidc.circleci.com", []string{"oidc.circleci.com/project-id=1", "sub=org/1/project/2/user/3"}, []string{"oidc.circleci.com/vcs-ref=refs/heads/main"}},
		{"https://oidc.circleci.com/org/1", []string{"oidc.circleci.com/vcs-ref=refs/heads/main"}, nil},
		{"https://oidc.codefresh.io", []string{"account_id=1", "pipeline_id=2"}, []string{"scm_ref=main", "pipeline_name=shop/web"}},
		{"https://localhost", []string{"ref=main"}, nil},
	} {
		for _, format := range []uint64{command.Format6, command.MaxFormat} {
			f := newFixtureWithFormat(t, format)
			f.ok(fileProvider(tt.issuer, false))
			for want, rules := range map[state.Code][]string{"": tt.accepted, state.Invalid: tt.refused} {
				for _, rule := range rules {
					if o := state.DryRun(f.l.View(), f.l.Command(job(t, "web", "ci "+rule))); o.Code != want {
						t.Errorf("format %d, %s, %s: got %q, want %q", format, tt.issuer, rule, o.Code, want)
					}
				}
			}
		}
	}
}

func TestTenantRequiredInAnyOrder(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5)
	f.no(state.IDPNotFound, job(t, "web", unscopedRule))
	f.ok(fileProvider("https://localhost", false))
	f.ok(job(t, "web", unscopedRule))
	f.no(state.Invalid, fileProvider(actionsIssuer, true))
	f.ok(&command.RevokePrincipal{Name: "web"})
	f.ok(fileProvider(actionsIssuer, true))
	f.no(state.Invalid, job(t, "db", "ci repository_id=1", unscopedRule))
	f.ok(job(t, "db", "ci repository_id=1"))
	f.no(state.Invalid, fileProvider("https://gitlab.com", true))
}

func TestStoredRuleWithoutTenant(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format4)
	f.ok(fileProvider("https://localhost", false))
	f.ok(job(t, "db", unscopedRule))
	// Apply must accept at format 4 what older nodes accept.
	f.ok(fileProvider(actionsIssuer, true))
	f.ok(job(t, "web", unscopedRule, "ci ref=main"))

	repair := job(t, "web", unscopedRule, "ci repository_id=1")
	repair.Replace = true
	for _, body := range []command.Body{repair, fileProvider(actionsIssuer, true)} {
		if o := state.DryRun(f.l.View(), f.l.Command(body)); !o.OK() {
			t.Fatalf("a stored rule blocks %T: %s", body, o.Detail)
		}
		f.ok(body)
	}
	for repository, want := range map[string]int{"1": 1, "2": 0} {
		if got := f.l.View().Identified("ci", claims("repository_id", repository, "environment", "production")); len(got) != want {
			t.Errorf("repository %s matches %d principals, want %d", repository, len(got), want)
		}
	}
}

func TestTenantsOfFormat6(t *testing.T) {
	for issuer, subjects := range map[string]map[string]bool{
		"https://oidc.circleci.com": {"org/1/*": false, "org/1*": true, "org/*/project/2/*": true},
		"https://oidc.codefresh.io": {"account:1:*": false, "account:*": true},
	} {
		for subject, want := range subjects {
			rule := lifecycle.Identity{IDP: "ci", Extended: true, Claims: []lifecycle.Claim{{Name: "sub", Value: subject}}}
			if got := rule.LacksTenant(issuer); got != want {
				t.Errorf("%s: LacksTenant(%s) = %t, want %t", issuer, subject, got, want)
			}
		}
		f := newFixtureWithFormat(t, command.Format6)
		f.ok(fileProvider(issuer, false))
		f.no(state.Invalid, job(t, "web", "ci ref=main"))

		f = newFixtureWithFormat(t, command.Format5) // Apply must accept what older nodes accept
		f.ok(fileProvider(issuer, false))
		f.ok(job(t, "web", "ci ref=main"))
		if got := f.l.View().Identified("ci", claims("ref", "main")); len(got) > 0 {
			t.Errorf("%s: a stored rule without a tenant matches", issuer)
		}
		f.no(state.Invalid, fileProvider(actionsIssuer, true))
	}
}
