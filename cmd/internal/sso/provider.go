// Package sso logs people in at an OpenID provider, and keeps their ID tokens fresh.
//
// Threat model: the nodes verify every ID token, so this package checks no signature. It receives
// tokens only from the token endpoint, over TLS (OpenID Connect Core, section 3.1.3.7). A node may
// lie about the provider to collect tokens for another application: see File.CheckProvider. Any
// local program or web page can send requests to the callback. A provider may echo secrets in its
// errors, so they are removed.
//
// Concurrency: see File.
package sso

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	requestTimeout    = 10 * time.Second
	maxDiscoveryBytes = 1 << 20
	offlineScope      = "offline_access"
)

// A Provider is an OpenID provider whose endpoints are known.
type Provider struct {
	settings wire.LoginProvider
	metadata metadata
	http     *http.Client

	consentTimeout time.Duration // after which a login continues without a refresh token
}

// metadata is the part of the discovery document that a login uses.
type metadata struct {
	Issuer        string   `json:"issuer"`
	Authorization string   `json:"authorization_endpoint"`
	Token         string   `json:"token_endpoint"`
	Device        string   `json:"device_authorization_endpoint"`
	Revocation    string   `json:"revocation_endpoint"`
	Scopes        []string `json:"scopes_supported"`
}

// Discover fetches a provider's endpoints from a workstation, using the proxy in the environment.
// The caller must close the Provider.
func Discover(ctx context.Context, settings wire.LoginProvider) (*Provider, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if settings.CA != "" {
		pool, err := userinput.Pool("the CA of identity provider "+settings.Name, []byte(settings.CA))
		if err != nil {
			return nil, err
		}
		config.RootCAs = pool
	}
	return DiscoverVia(ctx, &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, ForceAttemptHTTP2: true}, settings)
}

// DiscoverVia is like Discover, but sends all requests through transport.
func DiscoverVia(ctx context.Context, transport http.RoundTripper, settings wire.LoginProvider) (*Provider, error) {
	p := &Provider{settings: settings, consentTimeout: 90 * time.Second, http: &http.Client{Transport: transport, Timeout: requestTimeout,
		// A redirect could take a code or refresh token to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
	if err := p.discover(ctx); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Close closes the connections to the provider.
func (p *Provider) Close() { p.http.CloseIdleConnections() }

// Issuer returns the provider's issuer URL.
func (p *Provider) Issuer() string { return p.settings.Issuer }

// TokenEndpoint returns the URL to which Redeem sends its request.
func (p *Provider) TokenEndpoint() string { return p.metadata.Token }

func (p *Provider) discover(ctx context.Context) error {
	issuer := p.settings.Issuer
	if !isHTTPS(issuer) {
		return p.failf("has the issuer %.200q, which is not an HTTPS URL", issuer)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(issuer, "/")+"/.well-known/openid-configuration", nil)
	if err != nil {
		return err
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return p.unreachable(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return p.unreachable(fmt.Errorf("%s responded with status %d", req.URL, resp.StatusCode))
	}
	m := &p.metadata
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxDiscoveryBytes)).Decode(m); err != nil {
		return p.unreachable(fmt.Errorf("read %s: %w", req.URL, err))
	}
	if m.Issuer != issuer {
		return p.failf("reports the issuer %.200q, but the cluster expects %q", m.Issuer, issuer)
	}
	if m.Authorization == "" || m.Token == "" {
		return p.failf("does not support logins: it has no authorization or token endpoint")
	}
	for _, endpoint := range []string{m.Authorization, m.Token, m.Device, m.Revocation} {
		if endpoint != "" && !isHTTPS(endpoint) {
			return p.failf("has the endpoint %.200q, which is not an HTTPS URL", endpoint)
		}
	}
	return nil
}

func isHTTPS(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Scheme == "https" && u.Host != "" && u.User == nil
}

// config returns the settings of the OAuth client. redirectURI is empty outside the code flow.
func (p *Provider) config(redirectURI string) *oauth2.Config {
	return &oauth2.Config{
		ClientID: p.settings.ClientID, ClientSecret: p.settings.ClientSecret, Scopes: slices.Clone(p.settings.Scopes), RedirectURL: redirectURI,
		Endpoint: oauth2.Endpoint{AuthURL: p.metadata.Authorization, TokenURL: p.metadata.Token, DeviceAuthURL: p.metadata.Device,
			// Otherwise oauth2 tries two styles, and so sends a single-use token twice.
			AuthStyle: oauth2.AuthStyleInParams},
	}
}

// requestRefreshToken adds what the provider requires for a refresh token to config, and returns
// the parameters for the authorization request.
func (p *Provider) requestRefreshToken(config *oauth2.Config) []oauth2.AuthCodeOption {
	// Google rejects the standard scope.
	if len(p.metadata.Scopes) > 0 && !slices.Contains(p.metadata.Scopes, offlineScope) {
		return []oauth2.AuthCodeOption{oauth2.AccessTypeOffline}
	}
	if !slices.Contains(config.Scopes, offlineScope) {
		config.Scopes = append(config.Scopes, offlineScope)
	}
	return nil
}

// withClient makes oauth2 use the provider's HTTP client.
func (p *Provider) withClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, p.http)
}

func (p *Provider) failf(format string, args ...any) *wire.Error {
	return wire.Errorf(wire.LoginFailed, "identity provider %s %s", p.settings.Name, fmt.Sprintf(format, args...))
}

func (p *Provider) unreachable(cause error) *wire.Error {
	return wire.Errorf(wire.IDPUnreachable, "identity provider %s is unavailable: %v", p.settings.Name, cause).
		WithHint("check the connection to %s, and retry", p.settings.Issuer)
}

// explain converts an error of oauth2, which may contain the whole response. It removes the
// secrets that the request contained.
func (p *Provider) explain(err error, secrets ...string) *wire.Error {
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return p.unreachable(err)
	}
	status := refusal.Response.StatusCode
	if refusal.ErrorCode == "" || status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
		return p.unreachable(fmt.Errorf("it responded with status %d", status))
	}
	return p.refused(refusal.ErrorCode, refusal.ErrorDescription, secrets...)
}

// refused reports an OAuth error response.
func (p *Provider) refused(code, description string, secrets ...string) *wire.Error {
	text := strings.TrimSuffix(code+": "+description, ": ")
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "[redacted]")
		}
	}
	return p.failf("refused the request: %.400q", text)
}
