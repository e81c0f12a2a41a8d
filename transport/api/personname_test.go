package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func (n *ssoNode) logInAs(as, sub, email string) {
	now := n.clock.Now().Unix()
	n.setSecret(as, n.provider.Token("corp-client", "sub", sub, "email", email, "groups", []string{"eng"}, "iat", now, "exp", now+3600))
}

func startWithSSOIn(t *testing.T, format uint64) *ssoNode {
	n := &ssoNode{startIn(t, format), idptest.New(t)}
	n.enableIssuing()
	n.change(wire.PathIDPs, n.sso("corp"))
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Roles: []string{"signer:*"}, JWTs: []string{"corp groups=eng"}})
	n.addIssuer()
	return n
}

// useLogin gets a certificate and a console session. The session's secret is available as as+"-session".
func (n *ssoNode) useLogin(as string) wire.IssuedCertificate {
	n.t.Helper()
	n.setSecret(as+"-session", get[wire.Login](n.t, n.ask(as, "POST", wire.PathSession, struct{}{})).Token)
	return get[wire.IssuedCertificate](n.t, n.issue(as, newKey(n.t)))
}

func (n *ssoNode) checkRejected(names ...string) {
	n.t.Helper()
	for _, as := range names {
		_ = refused(n.t, n.whoami(as), wire.Unauthenticated)
	}
}

func (n *ssoNode) checkSelects(person string, want ...wire.IssuedCertificate) {
	n.t.Helper()
	for _, query := range []string{"person=" + person, "source=person:" + person} {
		got := n.certificates(query)
		missing := func(w wire.IssuedCertificate) bool {
			return !slices.ContainsFunc(got, func(c wire.Certificate) bool { return c.Serial == w.Serial })
		}
		if len(got) != len(want) || slices.ContainsFunc(want, missing) {
			n.t.Errorf("%s selects %+v, want %d certificates", query, got, len(want))
		}
	}
}

func TestPersonIsSelectedInAnyCase(t *testing.T) {
	for name, tc := range map[string]struct {
		format uint64
		sub    string
	}{"rows of format 6": {command.Format6, ""}, "current rows": {command.Format9, "1"}} {
		t.Run(name, func(t *testing.T) {
			n := startWithSSOIn(t, tc.format)
			n.logInAs("dave", tc.sub, "Dave.Doe@Example.test")
			cert := n.useLogin("dave")
			n.raiseTo(command.Format9)
			n.checkSelects("dave.DOE@example.test", cert)
			n.report("person:dave.DOE@example.test")
			n.logInAs("other spelling", "1", "DAVE.DOE@EXAMPLE.TEST")
			n.checkRejected("dave", "dave-session", "other spelling")
		})
	}
}

func TestOpaqueNameKeepsItsCase(t *testing.T) {
	for _, claim := range []string{"sub", "uid"} {
		t.Run(claim, func(t *testing.T) {
			n := startWithSSOIn(t, command.MaxFormat)
			corp := n.sso("corp")
			corp.Replace, corp.PersonClaim = true, claim
			n.change(wire.PathIDPs, corp)
			for _, id := range []string{"aBc", "abc"} {
				n.setSecret(id, n.provider.Token("corp-client", "sub", id, "uid", id, "groups", "eng"))
			}
			cert := n.useLogin("aBc")
			if claim != "sub" {
				if e := refused(t, n.ask("admin", "GET", wire.PathCertificates+"?person=abc", nil), wire.Invalid); !strings.Contains(e.Message, "corp/aBc") {
					t.Errorf("the error lacks the known spelling: %s", e.Message)
				}
			}
			n.checkSelects("abc", n.useLogin("abc"))
			n.report("person:abc")
			n.checkRejected("abc", "abc-session")
			get[wire.WhoAmI](t, n.whoami("aBc"))
			get[wire.WhoAmI](t, n.whoami("aBc-session"))
			n.checkSelects("aBc", cert)
		})
	}
}

func TestRenamedPersonIsRevokedUnderEitherName(t *testing.T) {
	for _, selector := range []string{"old@example.test", "new@example.test", "corp/sub/1"} {
		t.Run(selector, func(t *testing.T) {
			n := startWithSSOIn(t, command.Format6)
			n.logInAs("old", "", "old@example.test") // format 6 recorded no sub
			earlier := n.useLogin("old")
			n.raiseTo(command.Format9)
			n.logInAs("old", "1", "old@example.test")
			later := get[wire.IssuedCertificate](t, n.issue("old", newKey(t)))
			n.logInAs("new", "1", "new@example.test")
			get[wire.WhoAmI](t, n.whoami("new")) // the person obtains nothing under this name

			n.checkSelects(selector, earlier, later)
			get[wire.Operation](t, n.revoke("new", "ca", later.Serial, lifecycle.Superseded))
			checkNamed(t, n.report(lifecycle.FromPerson.Of(selector)), "new@example.test, old@example.test")
			n.logInAs("newest", "1", "newest@example.test")
			n.checkRejected("old", "old-session", "new", "newest")
		})
	}
}

func TestRevocationListsNamesThatItCannotLink(t *testing.T) {
	for name, tc := range map[string]struct {
		format uint64
		oldSub string
		logsIn bool
	}{
		"the old name has no known sub": {command.Format6, "", true},
		"the new name has no known sub": {command.Format9, "1", false},
	} {
		t.Run(name, func(t *testing.T) {
			n := startWithSSOIn(t, tc.format)
			n.logInAs("old", tc.oldSub, "old@example.test")
			get[wire.IssuedCertificate](t, n.issue("old", newKey(t)))
			n.raiseTo(command.Format9)
			if tc.logsIn {
				n.logInAs("new", "1", "new@example.test")
				n.useLogin("new")
			}
			checkNamed(t, n.report("person:new@example.test"), "under other names stay valid: old@example.test.")
		})
	}
}

func TestReusedAddressIsAnotherPerson(t *testing.T) {
	n, key := startWithSSOIn(t, command.MaxFormat), newKey(t)
	n.logInAs("first", "1", "dana@example.test")
	n.logInAs("second", "2", "dana@example.test")
	cert := get[wire.IssuedCertificate](t, n.issue("first", key))
	session := get[wire.Login](t, n.ask("first", "POST", wire.PathSession, struct{}{}))
	_ = refused(t, n.revoke("second", "ca", cert.Serial, lifecycle.Superseded), wire.Denied)
	_ = refused(t, n.renew("second", cert, key), wire.Denied)
	_ = refused(t, n.issue("second", key), wire.Code(state.KeyReused))
	_ = refused(t, n.ask("second", "POST", wire.Path(wire.PathRevokeToken, session.TokenID), struct{}{}), wire.Denied)

	e := refused(t, n.ask("admin", "POST", wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{"person:dana@example.test"}}), wire.Invalid)
	if !strings.Contains(e.Message, "corp/sub/1") || !strings.Contains(e.Message, "corp/sub/2") {
		t.Errorf("the error does not list both people: %s", e.Message)
	}
	n.checkSelects("corp/sub/1", cert)
	n.checkSelects("corp/sub/2")

	sign := n.addSSHCA()
	get[wire.SSHCertificate](t, sign("first"))
	get[wire.Operation](t, n.revoke("second", "ssh", get[wire.SSHCertificate](t, sign("second")).Serial, lifecycle.KeyCompromise))
	n.logInAs("renamed", "2", "other@example.test")
	_ = refused(t, sign("renamed"), wire.Code(state.KeyCompromised))
	get[wire.SSHCertificate](t, sign("first"))
	if got := n.certificates("state=good&person=corp/sub/1"); len(got) != 3 {
		t.Errorf("the first person has %d valid certificates, want 3", len(got))
	}
}

func TestRevokingPersonListsTheirOtherLogins(t *testing.T) {
	n := &ssoNode{start(t), idptest.New(t)}
	n.change(wire.PathIDPs, n.sso("corp"))
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "pay-leads", Roles: []string{"admin:pay-*"}, JWTs: []string{"corp groups=eng"}})
	for _, name := range []string{"carol", "erin"} {
		n.logIn(name, "corp", name, "eng")
		get[wire.Operation](t, n.ask(name, "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "pay-" + name, Kind: lifecycle.Service, SSHKeys: []string{newSSHKey(t)}}))
	}
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "carol", JWTs: []string{"corp email=carol@example.test"}, SSHKeys: []string{newSSHKey(t)}})
	op := n.report(carolID.Source())
	checkNamed(t, op, string(n.credentialOf("pay-carol"))+" as pay-carol.")
	checkNamed(t, op, "chancery principal revoke carol")
	if all := strings.Join(op.Warnings, "\n"); strings.Contains(all, "pay-erin") {
		t.Errorf("the warnings list a colleague's account:\n%s", all)
	}
}

func TestLeadReportsTeamAccount(t *testing.T) {
	for name, format := range map[string]uint64{"rows of format 6": command.Format6, "rows of format 7": command.Format7} {
		t.Run(name, func(t *testing.T) {
			n := startWithSSOIn(t, format)
			n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "nobody", Add: true, Roles: []string{"admin:pay-*"}})
			n.change(wire.PathIDPs, wire.AddIDP{Name: "ci", Issuer: n.provider.URL, Audience: "ci", CA: n.provider.CA})
			const prefix = "0123456789abcdef"
			n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "ops", Certs: []string{prefix + strings.Repeat("1", 48)}})
			n.proposeAs(command.Header{Actor: "ops", Source: "cert:" + prefix}, &command.AddToken{ID: "token-of-ops", Principal: "signer", Hash: tokenHash("ops"), ExpiresAt: n.clock.At().Add(lifecycle.Hour)})

			asLead := func(path string, body any) reply { return n.ask("nobody", "POST", path, body) }
			get[wire.Operation](t, asLead(wire.PathPrincipals, wire.AddPrincipal{Name: "pay-x", Kind: lifecycle.Service,
				JWTs: []string{"ci sub=job"}, Certs: []string{prefix + strings.Repeat("0", 48)}, SSHKeys: []string{newSSHKey(t)}}))
			token := get[wire.CreatedToken](t, asLead(wire.PathTokens, wire.CreateToken{Principal: "pay-x"}))
			n.raiseTo(command.Format9)
			get[wire.Operation](t, asLead(wire.Path(wire.PathRevokePrincipal, "pay-x"), struct{}{}))
			get[wire.Operation](t, asLead(wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{"principal:pay-x"}}))
			if v := n.ledger.View(); v.CompromisedAt(lifecycle.FromToken.Of(token.ID)) == 0 || v.Token("token-of-ops").RevokedAt != 0 || v.CompromisedAt("cert:"+prefix) != 0 {
				t.Errorf("want only the account's token reported; the other token is %+v", v.Token("token-of-ops"))
			}
			for _, foreign := range []lifecycle.Source{"cert:" + prefix, "cert:" + prefix + "@ops", "unrecorded:ops"} {
				_ = refused(t, asLead(wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{foreign}}), wire.Denied)
			}
		})
	}
}

func TestChangeOfProviderWarnsOfItsPeople(t *testing.T) {
	n := startWithSSO(t)
	n.logInAs("carol-login", "c1", "carol@example.test")
	get[wire.WhoAmI](t, n.whoami("carol-login"))
	same, moved := n.sso("corp"), n.sso("corp")
	moved.Issuer = idptest.New(t).URL
	add := func(p wire.AddIDP, name string, replace, warns bool) {
		t.Helper()
		p.Name, p.Replace = name, replace
		got := strings.Join(n.change(wire.PathIDPs, p).Warnings, "\n")
		if strings.Contains(got, "add it under a new name") != warns {
			t.Errorf("adding %s at %s warns %q, want a warning of earlier people: %t", name, p.Issuer, got, warns)
		}
	}
	remove := func(name string) { n.change(wire.Path(wire.PathRemoveIDP, name), struct{}{}) }
	add(same, "corp", true, false)
	add(moved, "corp", true, true)
	remove("corp")
	add(moved, "corp", false, true)
	remove("corp")
	add(wire.AddIDP{Issuer: same.Issuer, Audience: same.Audience, CA: same.CA}, "corp", false, false) // no single sign-on
	add(same, "corp", true, true)
	remove("corp")
	add(moved, "corp2", false, false)

	op := n.change(wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromPerson.Of("corp2/Carol@example.test")}})
	if got := strings.Join(op.Warnings, "\n"); !strings.Contains(got, "does not cover corp/carol@example.test") {
		t.Errorf("the warnings omit the person at the removed provider:\n%s", got)
	}
}

func TestRateLimitFollowsSub(t *testing.T) {
	n := startWithSSO(t)
	n.api.principals = transport.NewBuckets(transport.Rate{PerSecond: 0.001, Burst: 1}, nil)
	n.logInAs("first", "1", "dana@example.test")
	n.logInAs("namesake", "2", "dana@example.test")
	n.logInAs("renamed", "1", "other@example.test")
	get[wire.WhoAmI](t, n.whoami("first"))
	get[wire.WhoAmI](t, n.whoami("namesake"))
	_ = refused(t, n.whoami("renamed"), wire.RateLimited)
}

func TestUnknownPersonWarnsOfSimilarNames(t *testing.T) {
	n := startWithSSO(t)
	get[wire.WhoAmI](t, n.whoami("carol"))
	get[wire.WhoAmI](t, n.whoami("erin"))
	for _, typo := range []string{"Carlo@example.test", "carol@example.org", "carol"} {
		op := n.report(lifecycle.FromPerson.Of(typo))
		checkNamed(t, op, "MAY STILL HAVE ACCESS")
		if !slices.Contains(op.Warnings, "people have logged in under similar names: carol@example.test") {
			t.Errorf("%s: warnings = %q", typo, op.Warnings)
		}
	}
}

func TestRevokedPersonCanFollowLoginAdvice(t *testing.T) {
	for _, selector := range []string{"dana@example.test", "DANA@example.test", "old@example.test", "corp/sub/1"} {
		t.Run(selector, func(t *testing.T) {
			n := startWithSSO(t)
			for _, name := range []string{"old@example.test", "dana@example.test"} {
				n.logInAs("dana", "1", name)
				get[wire.WhoAmI](t, n.whoami("dana"))
			}
			n.report(lifecycle.FromPerson.Of(selector))
			if e := refused(t, n.whoami("dana"), wire.Unauthenticated); !strings.Contains(e.Message, "wait a minute") {
				t.Errorf("message = %s", e.Message)
			}
			n.clock.Advance(time.Minute + 2*time.Second)
			n.logInAs("dana", "1", "dana@example.test")
			get[wire.WhoAmI](t, n.whoami("dana"))

			claims := n.provider.Claims("corp-client", "sub", "1", "email", "dana@example.test", "groups", "eng")
			delete(claims, "iat")
			n.setSecret("undated", idptest.Sign(t, n.provider.Signing(), claims))
			if e := refused(t, n.whoami("undated"), wire.Unauthenticated); !strings.Contains(e.Message, "without the claim iat") {
				t.Errorf("message = %s", e.Message)
			}
		})
	}
}
