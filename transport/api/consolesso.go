package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// ssoSessionTTL is the lifetime of a person's console session. An ID token may last only minutes,
// and the console cannot refresh it.
const ssoSessionTTL = lifecycle.Hour

// ConsoleProvider returns a single sign-on provider, and the address to which it returns the
// browser. It is limited like a login, because the node contacts the provider for a caller that is
// not authenticated.
func (a *API) ConsoleProvider(r *http.Request, name string) (provider wire.LoginProvider, redirectURI string, err error) {
	if err := a.failures.Take(transport.AddressOf(r.RemoteAddr)); err != nil {
		return provider, "", err
	}
	v := a.Service.View()
	p := v.IDP(name)
	if p == nil || p.SSO == nil {
		return provider, "", wire.Errorf(wire.NotFound, "the cluster has no single sign-on provider %.80q", name).WithHint("GET " + wire.PathLoginProviders)
	}
	// The caller chooses the host, but providers redirect only to registered addresses.
	base := cmp.Or(v.Cluster().Settings.ConsoleURL, "https://"+r.Host)
	return loginProviderView(p), strings.TrimSuffix(base, "/") + wire.PathConsole, nil
}

// OpenSession opens a console session for the sender of r, with an ID token that this node has
// obtained for it. It calls the API's own route, so that the token is checked, audited and
// forwarded to the leader like any other.
func (a *API) OpenSession(r *http.Request, idToken, principal string) (login wire.Login, err error) {
	header := http.Header{"Authorization": {wire.BearerScheme + idToken}}
	if principal != "" {
		if err := lifecycle.CheckPrincipalName(principal); err != nil {
			return login, wire.Errorf(wire.Invalid, "%v", err)
		}
		header.Set(wire.HeaderPrincipal, principal)
	}
	err = a.postFor(r, wire.PathSession, header, &login)
	return login, err
}
