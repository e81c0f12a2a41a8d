package idptest

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
)

// OpenID adds logins to a Provider. Whoever visits it is logged in at once. Like real providers, it
// requires PKCE, accepts codes and refresh tokens once, and revokes a login whose refresh token is
// used twice.
type OpenID struct {
	*Provider
	clientID string

	mu        sync.Mutex // guards the rest
	behavior  Behavior
	codes     map[string]url.Values // to the authorization request
	logins    map[string]*login     // by refresh token, including spent ones
	refreshes int
}

// Behavior says how an OpenID provider responds. Each map overrides the usual values, and a nil
// value removes one.
type Behavior struct {
	Claims    map[string]any // of ID tokens
	Metadata  map[string]any // the discovery document
	Redirect  map[string]any // parameters of the redirect; the values are strings
	Response  map[string]any // of the token endpoint
	Disabled  bool           // the account is disabled, so no token is issued
	Unhealthy bool           // every request fails with status 503

	// AdminConsent imitates an Entra ID tenant in which only admins may consent. It refuses
	// prompt=consent, which the code flow otherwise needs for a refresh token.
	AdminConsent bool
}

type login struct{ refreshToken string } // the valid one; "" after a revocation

// ServeOpenID makes p serve logins for one OAuth client.
func (p *Provider) ServeOpenID(clientID string) *OpenID {
	o := &OpenID{Provider: p, clientID: clientID, codes: map[string]url.Values{}, logins: map[string]*login{}}
	p.Hide(http.HandlerFunc(o.serve))
	return o
}

// Behave replaces the behavior. By default, the person is carol@example.test in the group eng.
func (o *OpenID) Behave(b Behavior) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.behavior = b
}

// Refreshes returns the number of refresh requests.
func (o *OpenID) Refreshes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.refreshes
}

// Accepts reports whether a refresh token is valid.
func (o *OpenID) Accepts(refreshToken string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := o.logins[refreshToken]
	return l != nil && l.refreshToken == refreshToken
}

func (o *OpenID) serve(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.behavior.Unhealthy {
		http.Error(w, "down for maintenance", http.StatusServiceUnavailable)
		return
	}
	if r.Method == http.MethodPost && r.FormValue("client_id") != o.clientID {
		refuse(w, "invalid_client", "unknown client")
		return
	}
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		respond(w, http.StatusOK, override(o.behavior.Metadata, map[string]any{"issuer": o.URL, "jwks_uri": o.URL + "/keys",
			"authorization_endpoint": o.URL + "/authorize", "token_endpoint": o.URL + "/token",
			"device_authorization_endpoint": o.URL + "/device", "revocation_endpoint": o.URL + "/revoke"}))
	case "/keys":
		respond(w, http.StatusOK, json.RawMessage(o.Keys()))
	case "/authorize":
		o.authorize(w, r)
	case "/device":
		code := rand.Text()
		o.codes[code] = r.Form
		respond(w, http.StatusOK, map[string]any{"device_code": code, "user_code": "WDJB-MJHT", "verification_uri": o.URL + "/activate", "expires_in": 600, "interval": 1})
	case "/token":
		o.token(w, r)
	case "/revoke":
		if l := o.logins[r.FormValue("token")]; l != nil {
			l.refreshToken = ""
		}
	default:
		http.NotFound(w, r)
	}
}

func (o *OpenID) authorize(w http.ResponseWriter, r *http.Request) {
	request, code := r.URL.Query(), rand.Text()
	o.codes[code] = request
	query := url.Values{}
	if o.behavior.AdminConsent && request.Get("prompt") == "consent" {
		query.Set("error", "consent_required")
	}
	for name, value := range override(o.behavior.Redirect, map[string]any{"code": code, "state": request.Get("state"), "iss": o.URL}) {
		query.Set(name, value.(string))
	}
	http.Redirect(w, r, request.Get("redirect_uri")+"?"+query.Encode(), http.StatusFound)
}

func (o *OpenID) token(w http.ResponseWriter, r *http.Request) {
	if token := r.FormValue("refresh_token"); token != "" {
		o.refreshes++
		l := o.logins[token]
		if l != nil && l.refreshToken == token && !o.behavior.Disabled {
			o.issue(w, "", l)
			return
		}
		if l != nil {
			l.refreshToken = ""
		}
		refuse(w, "invalid_grant", "invalid refresh token "+token) // some providers do echo it
		return
	}
	code := r.FormValue("code") + r.FormValue("device_code")
	request, known := o.codes[code]
	delete(o.codes, code)
	challenge := sha256.Sum256([]byte(r.FormValue("code_verifier")))
	proven := request.Get("code_challenge") == base64.RawURLEncoding.EncodeToString(challenge[:]) && request.Get("redirect_uri") == r.FormValue("redirect_uri")
	if !known || o.behavior.Disabled || !proven {
		refuse(w, "invalid_grant", "invalid code "+code)
		return
	}
	var l *login
	offline := slices.Contains(strings.Fields(request.Get("scope")), "offline_access") || request.Get("access_type") == "offline"
	if offline && (request.Get("prompt") == "consent" || o.behavior.AdminConsent || r.Form.Has("device_code")) {
		l = new(login)
	}
	o.issue(w, request.Get("nonce"), l)
}

// issue responds with tokens, including a refresh token unless l is nil.
func (o *OpenID) issue(w http.ResponseWriter, nonce string, l *login) {
	claims := o.Claims(o.clientID, "sub", "carol", "email", "carol@example.test", "email_verified", true, "groups", []string{"eng"}, "jti", rand.Text())
	if nonce != "" {
		claims["nonce"] = nonce
	}
	response := map[string]any{"access_token": rand.Text(), "token_type": "Bearer", "expires_in": 86400,
		"id_token": Sign(o.t, o.Signing(), override(o.behavior.Claims, claims))}
	if l != nil {
		l.refreshToken = rand.Text()
		o.logins[l.refreshToken] = l
		response["refresh_token"] = l.refreshToken
	}
	respond(w, http.StatusOK, override(o.behavior.Response, response))
}

func override(changes, usual map[string]any) map[string]any {
	maps.Copy(usual, changes)
	maps.DeleteFunc(usual, func(_ string, value any) bool { return value == nil })
	return usual
}

func refuse(w http.ResponseWriter, code, description string) {
	respond(w, http.StatusBadRequest, map[string]string{"error": code, "error_description": description})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client reports a broken response
}
