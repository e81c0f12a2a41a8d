package state_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const withoutIat lifecycle.Instant = -1

// checkJWT checks a JWT that matches the first rule of a principal.
func (f *fixture) checkJWT(principal, sub string, issued lifecycle.Instant, revoked bool) {
	f.Helper()
	v := f.l.View()
	rule := v.Principal(principal).Identities[0]
	login := state.JWTLogin{Principal: principal, Provider: rule.IDP, Rule: rule.Source(), EarliestIssue: issued,
		Claims: lifecycle.StringClaims(claims("sub", sub, "ref", "main"))}
	if got := v.JWTRevoked(login); got != revoked {
		f.Errorf("%+v: revoked = %t, want %t", login, got, revoked)
	}
}

func TestReportedRuleReturnsForNewJWTs(t *testing.T) {
	for _, format := range []uint64{command.Format7, command.Format8} {
		for _, rule := range []string{"github sub=build ref=main", "github ref=main sub=build", "github sub=build", "renamed sub=build"} {
			for _, name := range []string{"build", "existing", "new"} {
				t.Run(fmt.Sprint(format, " ", rule, " ", name), func(t *testing.T) {
					f := newFixtureWithFormat(t, format)
					f.ok(github(idpKey("a")))
					f.ok(job(t, "build", "github sub=build ref=main"))
					f.ok(job(t, "unrelated", "github sub=other"))
					f.ok(job(t, "existing"))
					stolen := f.l.View().Clock()
					source := f.reportCredential("build").UsedBy("build")
					if got, want := f.l.View().MayMatchOtherRules(source), format == command.Format7; got != want {
						t.Errorf("MayMatchOtherRules = %t, want %t", got, want)
					}

					renamed, again := github(idpKey("a")), job(t, name, rule)
					renamed.Name, again.Replace = "renamed", name != "new"
					f.ok(renamed)
					f.ok(again)
					f.checkJWT(name, "build", stolen, true)
					f.checkJWT(name, "build", f.l.View().Clock(), false)
					identifiable := format == command.Format8 || name == "build" || rule == "github sub=build ref=main"
					f.checkJWT(name, "build", withoutIat, identifiable)
					f.checkJWT("unrelated", "other", stolen, false)
					f.checkJWT("unrelated", "other", withoutIat, false)

					f.pass(lifecycle.Minute)
					f.ok(revokeSources(source))
					f.checkJWT(name, "build", stolen, true)
					f.checkJWT("unrelated", "other", stolen, false)
				})
			}
		}
	}
}

func TestRepeatedReportOfTeamAccountSparesOthers(t *testing.T) {
	f := newFixture(t)
	f.ok(github(idpKey("a")))
	f.ok(withCertificate("lead", lifecycle.Admin, "pay-*"))
	f.proposeFrom("lead", "", job(t, "pay-api", "github ref=main"))
	stolen := f.l.View().Clock()
	source := f.reportCredential("pay-api")
	f.ok(job(t, "web", "github sub=web"))
	issued := f.l.View().Clock()
	f.ok(revokeSources(source.UsedBy("pay-api")))
	f.checkJWT("web", "web", stolen, true)
	f.checkJWT("web", "web", issued, false)
}

func TestPersonStaysRevokedAtRenamedProvider(t *testing.T) {
	f := newFixture(t)
	f.ok(ssoProvider())
	stolen := f.l.View().Clock()
	f.ok(revokeSources("person:github/dana"))
	f.ok(&command.RemoveIDP{Name: "github"})
	renamed := ssoProvider()
	renamed.Name = "renamed"
	f.ok(renamed)
	f.ok(job(t, "staff", "renamed ref=main"))
	for person, want := range map[lifecycle.PersonID]bool{"renamed/dana": true, "renamed/erin": false} {
		if got := f.l.View().JWTRevoked(state.JWTLogin{Principal: "staff", Provider: "renamed", Person: person, EarliestIssue: stolen}); got != want {
			t.Errorf("%s: revoked = %t, want %t", person, got, want)
		}
	}
}

func TestReportedKeyCannotMoveToOlderProvider(t *testing.T) {
	f, older := newFixture(t), github(idpKey("own"))
	older.Name = "older"
	f.ok(older)
	f.ok(github(idpKey("stolen")))
	f.ok(revokeSources("idp:github"))
	f.pass(lifecycle.Minute)
	moved := github(idpKey("own"), idpKey("stolen"))
	moved.Name, moved.Replace = "older", true
	f.ok(moved)
	v := f.l.View()
	for kid, want := range map[string]bool{"own": false, "stolen": true} {
		if got := v.ProviderKeyBlocked(v.IDP("older"), idpKey(kid)); got != want {
			t.Errorf("%s: blocked = %t, want %t", kid, got, want)
		}
	}
}

func TestProviderWithBlockedKeysIsNoAdminLogin(t *testing.T) {
	f := newFixture(t)
	f.ok(replace(withCertificate(ledgertest.Admin, lifecycle.Admin, "*")))
	f.ok(github(idpKey("stolen")))
	f.ok(revokeSources("idp:github"))
	f.ok(github(idpKey("stolen")))
	deploy := job(t, "deploy", "github sub=deploy")
	deploy.Principal.Grants = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	f.ok(deploy)
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: ledgertest.Admin})
	f.ok(&command.RecordIDPKeys{Name: "github", Keys: []lifecycle.IDPKey{idpKey("new"), idpKey("stolen")}})
	f.ok(&command.RevokePrincipal{Name: ledgertest.Admin})
}

func TestFormat7ReportLacksProviderKeys(t *testing.T) {
	for format, want := range map[uint64]bool{command.Format7: true, command.Format8: false} {
		f, other := newFixtureWithFormat(t, format), github(idpKey("b"))
		other.Name = "other"
		f.ok(github(idpKey("a")))
		f.ok(other)
		source := lifecycle.FromIDP.Of("github")
		f.ok(revokeSources(source))
		if got := f.l.View().MayShareKeys(source); got != want {
			t.Errorf("format %d: MayShareKeys = %t, want %t", format, got, want)
		}
	}
}
