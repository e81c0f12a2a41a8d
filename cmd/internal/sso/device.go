package sso

import (
	"context"

	"golang.org/x/oauth2"

	"github.com/chancery-project/chancery/transport/wire"
)

// DeviceLogin runs the device flow (RFC 8628). show must tell the person to enter the code at the URL.
// The ID token of this flow has no nonce.
func (p *Provider) DeviceLogin(ctx context.Context, show func(url, code string)) (Tokens, error) {
	if p.metadata.Device == "" {
		return Tokens{}, p.failf("does not support the device flow").WithHint("run the command without --device")
	}
	ctx = p.withClient(ctx)
	config := p.config("")
	options := p.requestRefreshToken(config)
	if config.ClientSecret != "" { // DeviceAuth does not send it
		options = append(options, oauth2.SetAuthURLParam("client_secret", config.ClientSecret))
	}
	grant, err := config.DeviceAuth(ctx, options...)
	if err != nil {
		return Tokens{}, p.explain(err)
	}
	if !isHTTPS(grant.VerificationURI) {
		return Tokens{}, p.failf("returned the verification address %.200q, which is not an HTTPS URL", grant.VerificationURI)
	}
	show(grant.VerificationURI, grant.UserCode)
	response, err := config.DeviceAccessToken(ctx, grant)
	if err != nil && (ctx.Err() != nil || err == context.DeadlineExceeded) { // the latter: the code has expired
		return Tokens{}, wire.Errorf(wire.LoginFailed, "the code was not confirmed in time").WithHint("run the command again")
	}
	if err != nil {
		return Tokens{}, p.explain(err, grant.DeviceCode)
	}
	tokens, _, err := p.accept(response)
	return tokens, err
}
