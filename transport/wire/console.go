package wire

import (
	"net"
	"strconv"
)

// ConsoleCookie returns the name of the cookie for a console session. host is that of the
// request. Browsers send a cookie to all ports of a host, so the name contains the port.
// Otherwise the consoles of several nodes behind one name would end each other's sessions.
func ConsoleCookie(host string) string {
	const name = "__Host-chancery"
	if _, port, err := net.SplitHostPort(host); err == nil {
		if n, err := strconv.ParseUint(port, 10, 16); err == nil {
			return name + "-" + strconv.FormatUint(n, 10)
		}
	}
	return name
}

// ConsoleSession brings a session to a node: either the secret of auth.session or a code for
// it. Both can be exchanged for a cookie, and a secret also for a code.
type ConsoleSession struct {
	Token string `json:"token,omitempty"`
	Code  string `json:"code,omitempty"`
	Index uint64 `json:"index,omitempty"` // log entry that created the session; the node may not have applied it yet
}

// ConsoleSignOut is the response to an empty ConsoleSession, which ends the session in the request's cookie.
type ConsoleSignOut struct {
	Ended bool `json:"ended"` // false if the request had no cookie, so that the session may still be valid
}

// ConsoleCode replaces the secret of a session once, within a minute.
type ConsoleCode struct {
	Code string `json:"code"`
}

// The console's routes for single sign-on.
const (
	PathConsoleSSOStart = "/console/sso/start"
	PathConsoleSSO      = "/console/sso"
)

// ConsoleSSOStart starts a login at an identity provider.
type ConsoleSSOStart struct {
	Provider string `json:"provider"`
}

// ConsoleAuthorization is a started login. Nodes do not store it: the page retains it while the
// browser is at URL.
type ConsoleAuthorization struct {
	URL         string `json:"url"`
	Issuer      string `json:"issuer"`
	RedirectURI string `json:"redirect_uri"`
	State       string `json:"state"`
	Nonce       string `json:"nonce"`
	Verifier    string `json:"verifier"`
}

// ConsoleSSO exchanges the provider's authorization code for a cookie.
type ConsoleSSO struct {
	Provider  string `json:"provider"`
	Code      string `json:"code"`
	Nonce     string `json:"nonce"`
	Verifier  string `json:"verifier"`
	Principal string `json:"principal,omitempty"` // as in HeaderPrincipal
}
