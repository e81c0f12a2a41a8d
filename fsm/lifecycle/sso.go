package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// SSO has the settings of an identity provider at which people log in. The provider's audience is
// the OAuth client ID. Rows have it from Format 6 on.
type SSO struct {
	Scopes      []string `cbor:"1,keyasint,omitempty"` // requested in addition to the standard ones
	PersonClaim string   `cbor:"2,keyasint"`           // its value is the person's name

	// ClientSecret is for providers that require one from desktop programs. It is not confidential,
	// because every caller needs it before logging in.
	ClientSecret string `cbor:"3,keyasint,omitempty" json:"-"`
}

// EmailClaim is the default of SSO.PersonClaim.
const EmailClaim = "email"

// maxScopes keeps the authorization URL short.
const maxScopes = 16

// Check validates the settings.
func (s *SSO) Check() error {
	if len(s.Scopes) > maxScopes {
		return fmt.Errorf("%d scopes exceed the limit of %d", len(s.Scopes), maxScopes)
	}
	for _, scope := range s.Scopes {
		if scope == "" || len(scope) > maxClaimBytes || strings.ContainsFunc(scope, notInScope) {
			return fmt.Errorf("invalid scope %q: specify each scope separately, without spaces or quotes", short(scope))
		}
	}
	if !isClaimName(s.PersonClaim) {
		return fmt.Errorf("invalid person claim %q: specify one claim, such as email", short(s.PersonClaim))
	}
	if len(s.ClientSecret) > maxClaimBytes || !Printable(s.ClientSecret) {
		return fmt.Errorf("the client secret must be one line of at most %d bytes", maxClaimBytes)
	}
	return nil
}

// notInScope reports whether RFC 6749, section 3.3 excludes r from a scope.
func notInScope(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\\' }

// LoginScopes returns the scopes that a login requests, apart from those for a refresh token.
func (s *SSO) LoginScopes() []string {
	scopes := []string{"openid", "email", "profile"}
	for _, scope := range s.Scopes {
		if !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

// PersonClaim returns the claim that identifies a person, or "" if the provider is for workloads.
func (p *IDP) PersonClaim() string {
	if p.SSO == nil {
		return ""
	}
	return p.SSO.PersonClaim
}

func (p *IDP) checkSSO() error {
	if p.SSO == nil {
		return nil
	}
	if err := checkHTTPS("issuer", p.Issuer); err != nil {
		return fmt.Errorf("single sign-on requires OpenID Connect discovery: %w", err)
	}
	return p.SSO.Check()
}
