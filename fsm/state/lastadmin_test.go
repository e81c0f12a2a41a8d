package state_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// opsAdmin returns an admin of all keys with only the credentials that edit adds.
func opsAdmin(replace bool, edit func(*command.PrincipalRecord)) *command.AddPrincipal {
	c := withCertificate("ops", lifecycle.Admin, "*")
	c.Principal.Certs, c.Replace = nil, replace
	if edit != nil {
		edit(&c.Principal)
	}
	return c
}

// The fixture's first admin has no credential, so it must not count as the one who remains.
func TestAnAdminCanStillLogIn(t *testing.T) {
	type bodies = []command.Body
	cert := func(p *command.PrincipalRecord) { p.Certs = withCertificate("ops", "", "").Principal.Certs }
	sshKey := func(p *command.PrincipalRecord) { p.SSHKeys = []string{ed25519Key("ops").line()} }
	rule := func(p *command.PrincipalRecord) { p.Identities = []lifecycle.Identity{identity(t, "github sub=ops")} }
	provider := func(edit func(*command.AddIDP)) *command.AddIDP {
		c := github(idpKey("k1"))
		c.Replace = true
		edit(c)
		return c
	}
	revokeOps, withoutCredentials := &command.RevokePrincipal{Name: "ops"}, opsAdmin(true, nil)
	token := newFixture(t).tokenFor("ops", "ops-token", "")
	for name, c := range map[string]struct{ setup, lockouts bodies }{
		"client certificate": {bodies{opsAdmin(false, cert)}, bodies{revokeOps, withoutCredentials,
			replacing(withCertificate("ops", lifecycle.Admin, "pay-*"), false), replacing(opsAdmin(false, nil), true)}},
		"SSH key":   {bodies{opsAdmin(false, sshKey)}, bodies{revokeOps, withoutCredentials, replacing(opsAdmin(false, sshKey), true)}},
		"API token": {bodies{opsAdmin(false, nil), token}, bodies{revokeOps, &command.RevokeToken{ID: token.ID}, revokeSources("token:ops-token"), revokeSources("principal:admin")}},
		"workload JWT": {bodies{github(idpKey("k1")), opsAdmin(false, rule)}, bodies{revokeOps, withoutCredentials, &command.RemoveIDP{Name: "github"},
			revokeSources("idp:github"), job(t, "rival", "github sub=ops"),
			provider(func(c *command.AddIDP) { c.Audience = "other" }), provider(func(c *command.AddIDP) { c.SSO = ssoProvider().SSO })}},
		"single sign-on": {bodies{ssoProvider(), opsAdmin(false, rule)}, bodies{revokeOps, withoutCredentials, &command.RemoveIDP{Name: "github"}}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, lockout := range c.lockouts {
				for _, format := range []uint64{command.Format6, command.Format7} {
					f := newFixtureWithFormat(t, format)
					for _, body := range c.setup {
						f.ok(body)
					}
					if format == command.Format7 { // earlier formats must apply an older leader's entry
						if o := state.DryRun(f.l.View(), f.l.Command(lockout)); o.Code != state.IllegalTransition || !strings.Contains(o.Detail, "chancery principal grant") {
							t.Errorf("format %d: the leader answers %s with %q (%s)", format, lockout.Kind(), o.Code, o.Detail)
						}
						f.no(state.IllegalTransition, lockout)
						f.ok(withCertificate("dana", lifecycle.Admin, "*"))
					}
					f.ok(lockout)
				}
			}
		})
	}
}

func TestUnusableTokensDoNotKeepAnAdmin(t *testing.T) {
	f := newFixture(t)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	f.ok(f.tokenFor(ledgertest.Admin, "expired-token", ""))
	f.pass(2 * lifecycle.Hour)
	f.ok(f.tokenFor(ledgertest.Admin, "session-token", lifecycle.SessionLabel))
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: "ops"})
	f.ok(f.tokenFor(ledgertest.Admin, "one-hour-token", ""))
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: "ops"})
	lasting := f.tokenFor(ledgertest.Admin, "lasting-token", "")
	lasting.ExpiresAt = lasting.ExpiresAt.Add(7 * lifecycle.Day)
	f.ok(lasting)
	f.ok(&command.RevokePrincipal{Name: "ops"})
}

func TestBreakGlassCannotLockAdminsOut(t *testing.T) {
	f := newFixture(t)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	for _, name := range approverNames {
		f.ok(approver(name, ed25519Key(name)))
	}
	f.ok(f.settings(func(s *lifecycle.Settings) { s.Approvals, s.BreakGlass = allRules(), []string{ledgertest.Admin} }))
	f.no(state.IllegalTransition, &command.BreakGlass{Plan: command.PlanOf(opsAdmin(true, nil)), Reason: "stolen"})
}

// The admin who replaced ops was lost with the entries.
func TestReappliedWithdrawalKeepsAnAdminWhoCanLogIn(t *testing.T) {
	for _, withdrawal := range []command.Body{&command.RevokePrincipal{Name: "ops"}, opsAdmin(true, nil)} {
		lost, f := newFixture(t), newFixture(t)
		lost.ok(withCertificate("ops", lifecycle.Admin, "*"))
		f.ok(withCertificate("ops", lifecycle.Admin, "*"))
		lost.ok(withCertificate("dana", lifecycle.Admin, "*"))
		lost.ok(withdrawal)
		f.reapplyFrom(lost)
		if p := f.l.View().Principal("ops"); p.RevokedAt != 0 || len(p.Certs) == 0 || len(p.Grants) == 0 {
			t.Errorf("after %s was reapplied: %+v", withdrawal.Kind(), p)
		}
	}
}
