package daemon

import (
	"net/http"
	"net/url"

	"github.com/chancery-project/chancery/cmd/internal/sso"
	"github.com/chancery-project/chancery/transport/wire"
)

// consoleSSO implements console.SSO with the OpenID client of the command line.
type consoleSSO struct{ d *Daemon }

func (c consoleSSO) Start(r *http.Request, in wire.ConsoleSSOStart) (wire.ConsoleAuthorization, error) {
	p, redirectURI, err := c.discover(r, in.Provider)
	if err != nil {
		return wire.ConsoleAuthorization{}, err
	}
	defer p.Close()
	a := p.Authorize(redirectURI)
	return wire.ConsoleAuthorization{URL: a.URL, Issuer: p.Issuer(), RedirectURI: redirectURI, State: a.State, Nonce: a.Nonce, Verifier: a.Verifier}, nil
}

func (c consoleSSO) Finish(r *http.Request, in wire.ConsoleSSO) (wire.Login, error) {
	p, redirectURI, err := c.discover(r, in.Provider)
	if err != nil {
		return wire.Login{}, err
	}
	defer p.Close()
	tokens, err := p.Redeem(r.Context(), redirectURI, in.Code, in.Verifier, in.Nonce)
	if err != nil {
		return wire.Login{}, err
	}
	return c.d.api.OpenSession(r, tokens.ID, in.Principal)
}

// discover refuses a token endpoint on another host than the issuer's, because an admin has approved
// only that one. The caller must close the provider.
func (c consoleSSO) discover(r *http.Request, name string) (p *sso.Provider, redirectURI string, err error) {
	settings, redirectURI, err := c.d.api.ConsoleProvider(r, name)
	if err != nil {
		return nil, "", err
	}
	transport, err := c.d.config.idpProxy.Transport(settings.CA)
	if err != nil {
		return nil, "", err
	}
	if p, err = sso.DiscoverVia(r.Context(), transport, settings); err != nil {
		return nil, "", err
	}
	if !sameHost(p.Issuer(), p.TokenEndpoint()) {
		p.Close()
		return nil, "", wire.Errorf(wire.LoginFailed, "nodes contact %s only at its issuer's host, but its token endpoint is %.200q: run chancery login --sso %[1]s, then chancery console", name, p.TokenEndpoint())
	}
	return p, redirectURI, nil
}

func sameHost(a, b string) bool {
	first, firstErr := url.Parse(a)
	second, secondErr := url.Parse(b)
	return firstErr == nil && secondErr == nil && first.Host == second.Host
}
