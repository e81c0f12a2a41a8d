package sso

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/chancery-project/chancery/transport/wire"
)

// An Authorization is one attempt at the authorization code flow.
type Authorization struct {
	URL      string // where the person logs in
	State    string // ties the redirect to this attempt
	Nonce    string // ties the ID token to this attempt
	Verifier string // ties the code to this attempt (PKCE)
}

// Authorize starts a login that yields no refresh token.
func (p *Provider) Authorize(redirectURI string) Authorization {
	return authorize(p.config(redirectURI))
}

func authorize(config *oauth2.Config, options ...oauth2.AuthCodeOption) Authorization {
	a := Authorization{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	a.URL = config.AuthCodeURL(a.State, append(options, oauth2.S256ChallengeOption(a.Verifier), oauth2.SetAuthURLParam("nonce", a.Nonce))...)
	return a
}

// Redeem exchanges an authorization code for tokens. verifier and nonce are those of the
// Authorization.
func (p *Provider) Redeem(ctx context.Context, redirectURI, code, verifier, nonce string) (Tokens, error) {
	if code == "" || verifier == "" || nonce == "" {
		return Tokens{}, wire.Errorf(wire.LoginFailed, "the login lacks its code, verifier or nonce")
	}
	response, err := p.config(redirectURI).Exchange(p.withClient(ctx), code, oauth2.VerifierOption(verifier))
	if err != nil {
		return Tokens{}, p.explain(err, code, verifier)
	}
	tokens, c, err := p.accept(response)
	if err == nil && c.Nonce != nonce {
		return Tokens{}, p.failf("returned an ID token for another login: the nonce does not match")
	}
	return tokens, err
}

const callbackPath = "/callback"

// BrowserLogin runs the code flow with a callback on 127.0.0.1. Port 0 selects a free port. open
// must show the URL to the person, without waiting for the login.
func (p *Provider) BrowserLogin(ctx context.Context, port uint16, open func(url string)) (Tokens, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		return Tokens{}, fmt.Errorf("listen for the browser: %w", err)
	}
	config := p.config("http://" + listener.Addr().String() + callbackPath)
	options := p.requestRefreshToken(config)
	a := authorize(config, options...)
	// OpenID Connect Core, section 11, lets a provider require prompt=consent for a refresh token. Entra ID
	// then ignores an admin's consent and may lock out all other users, so it is only the second attempt.
	withConsent := authorize(config, append(options, oauth2.SetAuthURLParam("prompt", "consent"))...)

	cb := &callback{attempts: []Authorization{a, withConsent}, consentTimeout: p.consentTimeout, done: make(chan struct{})}
	cb.redeem = func(a Authorization, query url.Values) (Tokens, error) {
		if query.Has("iss") && query.Get("iss") != p.settings.Issuer { // RFC 9207
			return Tokens{}, wire.Errorf(wire.LoginFailed, "the browser returned from the issuer %.200q, not %q", query.Get("iss"), p.settings.Issuer)
		}
		if query.Has("error") {
			return Tokens{}, p.refused(query.Get("error"), query.Get("error_description"))
		}
		return p.Redeem(ctx, config.RedirectURL, query.Get("code"), a.Verifier, a.Nonce)
	}
	server := &http.Server{Handler: cb, ReadHeaderTimeout: requestTimeout}
	go func() { _ = server.Serve(listener) }() // it fails only when it is closed
	defer server.Close()

	open(a.URL)
	select {
	case <-ctx.Done():
		return Tokens{}, abandoned(ctx, cb.ignored.Load())
	case <-cb.done:
		return cb.tokens, cb.err
	}
}

// abandoned returns the error of a login that the person did not complete.
func abandoned(ctx context.Context, wrongState bool) error {
	message := "the login was not completed in time"
	if errors.Is(ctx.Err(), context.Canceled) {
		message = "the login was interrupted"
	}
	if wrongState {
		message += "; a response with the wrong state was ignored"
	}
	return wire.Errorf(wire.LoginFailed, "%s", message).WithHint("run the command again; if this machine has no browser, add --device")
}

// callback receives the provider's redirect. A request with another state does not end the login,
// because any web page can send one.
type callback struct {
	redeem         func(Authorization, url.Values) (Tokens, error)
	consentTimeout time.Duration
	ignored        atomic.Bool
	done           chan struct{} // closed when tokens and err are final

	mu       sync.Mutex      // guards the rest, and is held while redeeming so that a reload cannot use a code twice
	attempts []Authorization // the current one first; empty once done is closed
	tokens   Tokens
	err      error
}

func (c *callback) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != callbackPath {
		http.NotFound(w, r)
		return
	}
	query := r.URL.Query()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.attempts) == 0 || subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(c.attempts[0].State)) != 1 {
		c.ignored.Store(true)
		http.Error(w, "This response has the wrong state. Open the link that chancery login printed last.", http.StatusBadRequest)
		return
	}
	// If the person cannot consent, the first login still works until its ID token expires.
	if tokens, err := c.redeem(c.attempts[0], query); err == nil || c.tokens.ID == "" {
		c.tokens, c.err = tokens, err
	}
	if c.attempts = c.attempts[1:]; c.err == nil && c.tokens.Refresh == "" && len(c.attempts) > 0 {
		time.AfterFunc(c.consentTimeout, func() { // a page that says to ask an admin never redirects
			c.mu.Lock()
			defer c.mu.Unlock()
			if len(c.attempts) > 0 {
				c.attempts = nil
				close(c.done)
			}
		})
		http.Redirect(w, r, c.attempts[0].URL, http.StatusSeeOther)
		return
	}
	// The page contains nothing from the request. It is complete before the login continues,
	// because the server closes right afterwards.
	const page = "You can close this window. The terminal shows the result of the login.\n"
	w.Header().Set("Content-Type", wire.TypeText)
	w.Header().Set("Content-Length", strconv.Itoa(len(page)))
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write([]byte(page)) // the login does not depend on the browser any more
	_ = http.NewResponseController(w).Flush()
	c.attempts = nil
	close(c.done)
}
