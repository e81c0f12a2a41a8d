package sso

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
)

// Tokens are the result of a login. The access token is discarded, because nodes do not use it.
type Tokens struct {
	ID      string `json:"id_token,omitempty"`
	Refresh string `json:"refresh_token,omitempty"` // "" if the provider issued none
}

// claims are the unverified claims of an ID token.
type claims struct {
	jwt.Claims
	AuthorizedParty string `json:"azp"`
	Nonce           string `json:"nonce"`
}

func parseClaims(idToken string) (c claims, err error) {
	parts := strings.Split(idToken, ".")
	if len(parts) != 3 {
		return c, errors.New("it is not a signed JWT")
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &c) != nil {
		return claims{}, errors.New("its claims are malformed")
	}
	if c.Expiry == nil || c.Subject == "" {
		return claims{}, errors.New("it lacks the claim exp or sub")
	}
	return c, nil
}

// maxRefreshMargin leaves time for a slow request, and for a clock that is behind the nodes'.
const maxRefreshMargin = time.Minute

// refreshAt returns when to replace the token. A short-lived token is used for two thirds of its
// lifetime, so that not every request causes a refresh.
func (c claims) refreshAt() time.Time {
	lifetime := c.Expiry.Time().Sub(c.IssuedAt.Time())
	return c.Expiry.Time().Add(-max(0, min(maxRefreshMargin, lifetime/3)))
}

// accept extracts the tokens from a response, and checks that the ID token is meant for this client.
func (p *Provider) accept(response *oauth2.Token) (Tokens, claims, error) {
	id, _ := response.Extra("id_token").(string)
	if id == "" {
		return Tokens{}, claims{}, p.failf("returned no ID token")
	}
	c, err := parseClaims(id)
	switch client := p.settings.ClientID; {
	case err != nil:
	case c.Issuer != p.settings.Issuer:
		err = fmt.Errorf("its issuer is %.200q, not %q", c.Issuer, p.settings.Issuer)
	case !c.Audience.Contains(client):
		err = fmt.Errorf("its audience is %.200q, not %q", strings.Join(c.Audience, " "), client)
	case len(c.Audience) > 1 && c.AuthorizedParty != client:
		err = fmt.Errorf("it has several audiences, and was issued to %.200q, not %q", c.AuthorizedParty, client)
	}
	if err != nil {
		return Tokens{}, claims{}, p.failf("returned an invalid ID token: %v", err)
	}
	return Tokens{ID: id, Refresh: response.RefreshToken}, c, nil
}

// refresh trades old for new tokens of the same subject. Even with an error, it returns the tokens
// to store, because the provider may have replaced or revoked the refresh token.
func (p *Provider) refresh(ctx context.Context, old Tokens, subject string) (Tokens, error) {
	// Once the provider has the request, the old refresh token is spent, so the response must not
	// be abandoned. The HTTP client has a timeout.
	ctx = p.withClient(context.WithoutCancel(ctx))
	response, err := p.config("").TokenSource(ctx, &oauth2.Token{RefreshToken: old.Refresh}).Token()
	if err != nil {
		failure := p.explain(err, old.Refresh)
		if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.ErrorCode == "invalid_grant" && !failure.Retryable {
			return Tokens{}, failure
		}
		return old, failure
	}
	fresh, c, err := p.accept(response)
	if err == nil && c.Subject != subject {
		err = p.failf("returned an ID token for another person")
	}
	if err != nil {
		return Tokens{ID: old.ID, Refresh: response.RefreshToken}, err
	}
	return fresh, nil
}

// ErrNoRevocation is returned if the provider has no revocation endpoint.
var ErrNoRevocation = errors.New("the identity provider cannot revoke tokens")

// revoke revokes a refresh token (RFC 7009).
func (p *Provider) revoke(ctx context.Context, refreshToken string) error {
	if p.metadata.Revocation == "" {
		return ErrNoRevocation
	}
	form := url.Values{"token": {refreshToken}, "token_type_hint": {"refresh_token"}, "client_id": {p.settings.ClientID}}
	if p.settings.ClientSecret != "" {
		form.Set("client_secret", p.settings.ClientSecret)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.metadata.Revocation, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := p.http.Do(req)
	if err != nil {
		return p.unreachable(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return p.failf("responded with status %d", resp.StatusCode)
	}
	return nil
}
