//go:build linux

package daemon

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/transport/console"
	"github.com/chancery-project/chancery/transport/wire"
)

// The console's pages are static. What a session can read is in the table of the API.
func (f *tenantFixture) consoleMatrix(t *testing.T) matrix {
	page := func(path string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			r, _ := f.roundTrip(t, f.credential(c), http.MethodGet, f.apiURL(path), "")
			return r
		}
	}
	session := func(c callerSet) string { return cmp.Or(f.tenants[c].session, authority.SessionPrefix+rand.Text()) }
	apiToken := func(c callerSet) string { return cmp.Or(f.tenants[c].token, authority.TokenPrefix+rand.Text()) }
	present := func(path string, secret func(callerSet) string, header ...string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			return f.post(t, credential{}, path, toJSON(t, wire.ConsoleSession{Token: secret(c)}), header...)
		}
	}
	reuseCode := func(t *testing.T, c callerSet) response {
		body := toJSON(t, fromJSON[wire.ConsoleCode](t, present("/console/code", session)(t, c)))
		fromJSON[empty](t, f.post(t, credential{}, "/console/session", body))
		return f.post(t, credential{}, "/console/session", body)
	}
	// signOut opens a session on the caller's behalf, signs it out, and then reads with it.
	signOut := func(t *testing.T, c callerSet) response {
		browser := credential{cookie: fromJSON[wire.Login](t, f.post(t, f.credential(c), wire.PathSession, `{}`)).Token}
		if out := fromJSON[wire.ConsoleSignOut](t, f.post(t, browser, "/console/session", `{}`)); !out.Ended {
			t.Error("the session has not ended")
		}
		r, _ := f.roundTrip(t, browser, http.MethodGet, f.apiURL(wire.PathWhoAmI), "")
		return r
	}
	signedIn := expect{allowed: asOwner | asOtherTenant | noRole}
	return matrix{entryPoints: console.Patterns(), rejections: expect{unauthenticated: allTenants}, rows: append([]matrixRow{
		{"GET /console", allTenants, expect{allowed: allTenants}, page("/console")},
		{"GET /console/{$}", allTenants, expect{allowed: allTenants}, page("/console/")},
		{"POST /console/code", allTenants, signedIn, present("/console/code", session)},
		{"POST /console/code: API token", allTenants, nil, present("/console/code", apiToken)},
		{"POST /console/session", allTenants, signedIn, present("/console/session", session)},
		{"POST /console/session: API token", allTenants, nil, present("/console/session", apiToken)},
		{"POST /console/session: cross-site", allTenants, expect{denied: allTenants}, present("/console/session", session, "Sec-Fetch-Site", "cross-site")},
		{"POST /console/session: used code", asOwner, expect{"login_failed": asOwner}, reuseCode},
		{"POST /console/session: signed out", asOwner, expect{unauthenticated: asOwner}, signOut},
	}, f.consoleSSORows(t)...)}
}
