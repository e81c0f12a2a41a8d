package vault

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// addProvider adds the identity provider ci, and returns a five-minute JWT of project 22 on main.
func (f *fixture) addProvider(t *testing.T) (jwt string) {
	p := idptest.New(t)
	set, err := idp.ParseKeySet(p.Keys())
	check(t, err)
	f.Ledger.Must(t, &command.AddIDP{Name: "ci", Issuer: p.URL, Audience: "vault", Source: "https://127.0.0.1:1/jwks", Keys: set.Keys})
	now := f.Ledger.Clock().Now().Unix()
	return p.Token("vault", "project", "22", "ref", "main", "iat", now, "exp", now+300)
}

func (f *fixture) setWorkload(t *testing.T, name, rule, keys string) {
	identity, err := lifecycle.ParseIdentity(rule)
	check(t, err)
	f.Ledger.Must(t, &command.AddPrincipal{Replace: f.Ledger.View().Principal(name) != nil, Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service,
		Identities: []lifecycle.Identity{identity}, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: keys}}}})
}

func (f *fixture) login(t *testing.T, status int, role, jwt string) auth {
	t.Helper()
	return f.expect(t, status, loginPrefix+"previous:login", "POST auth/jwt/login", fmt.Sprintf(`{"role":%q,"jwt":%q}`, role, jwt)).Auth
}

func TestRoleSelectsAmongMatchingPrincipals(t *testing.T) {
	f := newFixture(t)
	jwt := f.addProvider(t)
	f.setWorkload(t, "build", "ci project=22", "root")
	f.setWorkload(t, "other", "ci project=23", "*")
	for _, role := range []string{"", "build", "other", "not a name"} {
		if got := f.login(t, http.StatusOK, role, jwt); strings.Contains(got.ClientToken, jwt) || got.Metadata["principal"] != "build" {
			t.Errorf("one match, role %q: got %+v", role, got)
		}
	}

	f.setWorkload(t, "deploy", "ci project=22 ref=main", "release")
	sign := func(status int, token string) {
		t.Helper()
		f.expect(t, status, token, "POST transit/sign/release", `{"input":"aGk="}`)
	}
	sign(http.StatusOK, f.login(t, http.StatusOK, "Deploy", jwt).ClientToken)
	build := f.login(t, http.StatusOK, "build", jwt).ClientToken
	sign(http.StatusForbidden, build)
	for _, role := range []string{"", "other", "app", "not a name"} {
		f.login(t, http.StatusForbidden, role, jwt)
		sign(http.StatusForbidden, loginPrefix+role+":"+jwt)
		sign(http.StatusForbidden, loginPrefix+role+":"+tenantToken)
	}

	f.setWorkload(t, "build", "ci project=24", "root")
	sign(http.StatusForbidden, build) // it must not become the remaining match
}

func TestAPIPortRejectsJWTWithSeveralMatches(t *testing.T) {
	f := newFixture(t)
	jwt := f.addProvider(t)
	f.setWorkload(t, "build", "ci project=22", "root")
	f.setWorkload(t, "deploy", "ci project=22 ref=main", "release")
	f.login(t, http.StatusOK, "deploy", jwt) // the verifier caches this selection

	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, wire.PathWhoAmI, nil)
	r.Header.Set("Authorization", wire.BearerScheme+jwt)
	r.Header.Set(wire.HeaderPrincipal, "deploy")
	f.handler.API.ServeHTTP(w, r)
	if w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), "2 principals") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestRenewalReportsRemainingLifetime(t *testing.T) {
	f := newFixture(t)
	jwt := f.addProvider(t)
	f.setWorkload(t, "build", "ci project=22", "*")
	login := f.login(t, http.StatusOK, "build", jwt)
	f.Ledger.Pass(t, time.Minute)
	renewed := f.expect(t, http.StatusOK, login.ClientToken, "POST auth/token/renew-self", `{"increment":3600}`).Auth
	if !login.Renewable || !renewed.Renewable || renewed.LeaseDuration != login.LeaseDuration-60 {
		t.Errorf("got the login %+v, and a minute later %+v", login, renewed)
	}
	if r := f.expect(t, http.StatusOK, login.ClientToken, "GET auth/token/lookup-self", ""); r.Data["renewable"] != true {
		t.Errorf("lookup-self: got %s", r.Body)
	}
	f.Ledger.Pass(t, 5*time.Minute)
	if r := f.expect(t, http.StatusForbidden, login.ClientToken, "POST auth/token/renew-self", ""); !strings.Contains(r.Errors[0], "just before signing") {
		t.Errorf("after the JWT has expired: got %s", r.Body)
	}
}

func TestOnlyFailedAuthenticationIsAnInvalidToken(t *testing.T) {
	f := newFixture(t)
	f.Ledger.Must(t, &command.RevokeToken{ID: appToken[4:20]})
	for token, want := range map[string]bool{"": true, "hvs.old": true, loginPrefix + appToken: true, loginPrefix + tenantToken: false} {
		text := f.expect(t, http.StatusForbidden, token, issueWeb, forA).Errors[0]
		if !strings.HasPrefix(text, "permission denied") || strings.Contains(text, "invalid token") != want {
			t.Errorf("token %q: got %s", token, text)
		}
	}
}

func TestFailedLoginHints(t *testing.T) {
	f := newFixture(t)
	for _, tt := range []struct{ request, body, want string }{
		{"POST auth/approle/login", `{"role_id":"web","secret_id":"wrong"}`, "chancery token create"},
		{"POST auth/jwt/login", fmt.Sprintf(`{"jwt":%q}`, f.addProvider(t)), "chancery principal show"},
	} {
		got := f.expect(t, http.StatusForbidden, "", tt.request, tt.body).Errors[0]
		if !strings.Contains(got, tt.want) || strings.Contains(got, "--token-file") {
			t.Errorf("%s: got %q, want a hint with %q", tt.request, got, tt.want)
		}
	}
}
