//go:build linux

package daemon

import (
	"crypto/tls"
	"net/http"
	"net/url"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// consoleSSORows returns the console's rows for single sign-on. Only the provider's code counts,
// so the credential of the caller must make no difference.
func (f *tenantFixture) consoleSSORows(t *testing.T) []matrixRow {
	o := idptest.New(t).ServeOpenID("console")
	f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: "console", Issuer: o.URL, Audience: "console", CA: o.CA, JWKS: string(o.Keys()), SSO: true}))
	f.setup(t, "/v1/principals", `{"name":"console-eng","roles":["admin"],"jwts":["console groups=eng"]}`)
	f.setup(t, "/v1/principals", `{"name":"console-pki","roles":["auditor"],"jwts":["console groups=pki"]}`)
	browser := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: must(userinput.Pool("ca", []byte(o.CA)))(t)}}

	start := func(provider string, b idptest.Behavior, header ...string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			o.Behave(b)
			return f.post(t, f.credential(c), wire.PathConsoleSSOStart, toJSON(t, wire.ConsoleSSOStart{Provider: provider}), header...)
		}
	}
	logIn := func(t *testing.T, c callerSet, claims map[string]any) wire.ConsoleSSO {
		a := fromJSON[wire.ConsoleAuthorization](t, start("console", idptest.Behavior{Claims: claims})(t, c))
		resp := must(browser.RoundTrip(must(http.NewRequestWithContext(t.Context(), http.MethodGet, a.URL, nil))(t)))(t)
		defer resp.Body.Close()
		code := must(url.Parse(resp.Header.Get("Location")))(t).Query().Get("code")
		return wire.ConsoleSSO{Provider: "console", Code: code, Nonce: a.Nonce, Verifier: a.Verifier}
	}
	redeem := func(t *testing.T, c callerSet, in wire.ConsoleSSO, header ...string) (r response, session string) {
		r, h := f.roundTrip(t, f.credential(c), http.MethodPost, f.apiURL(wire.PathConsoleSSO), toJSON(t, in), header...)
		if cookie, err := http.ParseSetCookie(h.Get("Set-Cookie")); err == nil {
			session = cookie.Value
		}
		if (session != "") != (r.outcome == allowed) || r.outcome == allowed && r.body != "{}\n" {
			t.Errorf("cookie %q with the response %v", session, r)
		}
		return r, session
	}
	finish := func(claims map[string]any, change func(*wire.ConsoleSSO), header ...string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			in := logIn(t, c, claims)
			change(&in)
			r, _ := redeem(t, c, in, header...)
			return r
		}
	}
	unchanged := func(*wire.ConsoleSSO) {}
	as := func(principal string) func(*wire.ConsoleSSO) {
		return func(in *wire.ConsoleSSO) { in.Principal = principal }
	}
	reuseCode := func(t *testing.T, c callerSet) response {
		in := logIn(t, c, nil)
		redeem(t, c, in)
		r, _ := redeem(t, c, in)
		return r
	}
	readWithSession := func(t *testing.T, c callerSet) response {
		_, session := redeem(t, c, logIn(t, c, nil))
		r, _ := f.roundTrip(t, credential{cookie: session}, http.MethodGet, f.apiURL(wire.PathWhoAmI), "")
		token := f.view().Token(string(fromJSON[wire.WhoAmI](t, r).TokenID))
		if ttl := lifecycle.Milliseconds(token.ExpiresAt - token.Created.At); ttl > lifecycle.Hour+lifecycle.Minute {
			t.Errorf("the session lasts %s, want an hour", ttl)
		}
		return r.showing("console-eng")
	}
	changeWithSession := func(t *testing.T, c callerSet) response {
		_, session := redeem(t, c, logIn(t, c, nil))
		return f.post(t, credential{token: session}, wire.PathSession, `{}`)
	}
	readAfterSignOut := func(t *testing.T, c callerSet) response {
		_, session := redeem(t, c, logIn(t, c, nil))
		fromJSON[wire.ConsoleSignOut](t, f.post(t, credential{cookie: session}, wire.PathConsoleSession, `{}`))
		r, _ := f.roundTrip(t, credential{cookie: session}, http.MethodGet, f.apiURL(wire.PathWhoAmI), "")
		return r
	}
	twoGroups := map[string]any{"groups": []string{"eng", "pki"}}
	const one = asAnonymous
	failed, rejected := expect{"login_failed": one}, expect{unauthenticated: one}
	return []matrixRow{
		{"POST /console/sso/start", allTenants, expect{allowed: allTenants}, start("console", idptest.Behavior{})},
		{"POST /console/sso/start: provider of workloads", one, expect{"not_found": one}, start("ci", idptest.Behavior{})},
		{"POST /console/sso/start: cross-site", one, expect{denied: one}, start("console", idptest.Behavior{}, "Sec-Fetch-Site", "cross-site")},
		{"POST /console/sso/start: provider is down", one, expect{"idp_unreachable": one}, start("console", idptest.Behavior{Unhealthy: true})},
		{"POST /console/sso/start: token endpoint elsewhere", one, failed, start("console", idptest.Behavior{Metadata: map[string]any{"token_endpoint": f.idp.URL}})},
		{"POST /console/sso", allTenants, expect{allowed: allTenants}, finish(nil, unchanged)},
		{"POST /console/sso: no code", one | asOwner, expect{"login_failed": one | asOwner}, finish(nil, func(in *wire.ConsoleSSO) { in.Code = "guess" })},
		{"POST /console/sso: used code", one, failed, reuseCode},
		{"POST /console/sso: wrong verifier", one, failed, finish(nil, func(in *wire.ConsoleSSO) { in.Verifier += "x" })},
		{"POST /console/sso: wrong nonce", one, failed, finish(nil, func(in *wire.ConsoleSSO) { in.Nonce += "x" })},
		{"POST /console/sso: no nonce", one, failed, finish(map[string]any{"nonce": nil}, func(in *wire.ConsoleSSO) { in.Nonce = "" })},
		{"POST /console/sso: wrong audience", one, failed, finish(map[string]any{"aud": "chancery"}, unchanged)},
		{"POST /console/sso: cross-site", one, expect{denied: one}, finish(nil, unchanged, "Sec-Fetch-Site", "cross-site")},
		{"POST /console/sso: no principal", one, rejected, finish(map[string]any{"groups": nil}, unchanged)},
		{"POST /console/sso: unverified email", one, rejected, finish(map[string]any{"email_verified": false}, unchanged)},
		{"POST /console/sso: two principals", one, expect{"ambiguous_principal": one}, finish(twoGroups, unchanged)},
		{"POST /console/sso: chosen principal", one, expect{allowed: one}, finish(twoGroups, as("console-pki"))},
		{"POST /console/sso: another's principal", one | asOwner, expect{unauthenticated: one | asOwner}, finish(nil, as("alice"))},
		{"POST /console/sso: the session reads", one, expect{allowed: one}, readWithSession},
		{"POST /console/sso: the session cannot renew", one, expect{denied: one}, changeWithSession},
		{"POST /console/sso: signed out", one, rejected, readAfterSignOut},
	}
}
