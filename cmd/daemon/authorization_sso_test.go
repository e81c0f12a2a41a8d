//go:build linux

package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

const ssoClientID = "chancery-sso"

// person returns the ID token of a member of a tenant. It also matches the principal staff, so a request
// must select one of them.
func (f *tenantFixture) person(user string, of *tenant, selects string) credential {
	return credential{token: f.idp.Token(ssoClientID, "email", user+"@example.test", "groups", []string{of.name, "staff"}), principal: selects}
}

// ssoRows cover people who log in with single sign-on, and wire.HeaderPrincipal.
func (f *tenantFixture) ssoRows() []matrixRow {
	with := func(callers callerSet, pick func(*testing.T, callerSet) credential, row apiRow) matrixRow {
		return matrixRow{row.name, callers, row.want, func(t *testing.T, c callerSet) response {
			return f.callAPI(t, pick(t, c), f.target(c), row)
		}}
	}
	owner := f.tenants[asOwner]
	selecting := func(name string) func(*testing.T, callerSet) credential {
		return func(t *testing.T, c callerSet) credential {
			return f.person("carol", f.tenants[c], f.tenants[c].expand(t, name))
		}
	}
	tokenAsOwner := func(_ *testing.T, c callerSet) credential {
		as := f.credential(c)
		as.principal = owner.name
		return as
	}
	const members = allTenants &^ noCredential // their group has a principal
	sign := func(variant string, want expect) apiRow {
		return apiRow{name: "key.sign: " + variant, object: "$t-key", body: signBody, want: want}
	}

	return []matrixRow{
		with(allTenants, selecting("$t"), sign("person", expect{allowed: asOwner})),
		with(allTenants, selecting(owner.name), sign("person who selects the owner", expect{allowed: asOwner, unauthenticated: allTenants &^ asOwner})),
		with(members, selecting("staff"), sign("person who selects a principal without the role", expect{denied: members})),
		with(members, selecting(""), sign("person who selects no principal", expect{"ambiguous_principal": members})),
		with(allUsers, tokenAsOwner, apiRow{name: "auth.whoami: token that selects the owner", want: expect{allowed: asOwner | asSession, unauthenticated: allUsers &^ (asOwner | asSession)}}),
		with(asAdmin, selecting("$t"), apiRow{name: "token.create: person's own principal", body: `{"principal":"global-admin"}`, want: expect{denied: asAdmin}}),
		with(asAdmin, selecting("$t"), apiRow{name: "token.create: person", body: `{"principal":"$t"}`, want: expect{allowed: asAdmin}}),
		{"token.revoke: colleague's session", asOwner, expect{denied: asOwner}, f.revokeSessionAs("erin")},
		{"token.revoke: person's own session", asOwner, expect{allowed: asOwner}, f.revokeSessionAs("carol")},
	}
}

// revokeSessionAs has a member of the caller's tenant revoke carol's console session.
func (f *tenantFixture) revokeSessionAs(user string) func(*testing.T, callerSet) response {
	return func(t *testing.T, c callerSet) response {
		o := f.tenants[c]
		session := fromJSON[wire.Login](t, f.post(t, f.person("carol", o, o.name), wire.PathSession, `{}`))
		return f.callAPI(t, f.person(user, o, o.name), o, apiRow{name: "token.revoke", object: session.TokenID, body: `{}`})
	}
}
