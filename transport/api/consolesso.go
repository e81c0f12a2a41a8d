package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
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
	req, err := http.NewRequestWithContext(r.Context(), http.MethodPost, wire.PathSession, strings.NewReader("{}"))
	if err != nil {
		return login, err
	}
	req.RemoteAddr = r.RemoteAddr
	req.Header.Set("Content-Type", wire.TypeJSON)
	req.Header.Set("Authorization", wire.BearerScheme+idToken)
	if principal != "" {
		if err := lifecycle.CheckPrincipalName(principal); err != nil {
			return login, wire.Errorf(wire.Invalid, "%v", err)
		}
		req.Header.Set(wire.HeaderPrincipal, principal)
	}
	response := &bufferedResponse{header: http.Header{}}
	a.handler.ServeHTTP(response, req)
	if response.status != http.StatusOK {
		return login, wire.ReadError(response.status, &response.Buffer)
	}
	if err := json.Unmarshal(response.Bytes(), &login); err != nil {
		return login, fmt.Errorf("decode the session: %w", err)
	}
	return login, nil
}

// bufferedResponse is an http.ResponseWriter in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *bufferedResponse) Header() http.Header    { return b.header }
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }
