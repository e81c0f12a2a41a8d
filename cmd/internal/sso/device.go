package sso

import (
	"context"

	"golang.org/x/oauth2"

	"github.com/chancery-project/chancery/transport/wire"
)

const defaultPollSeconds = 5 // RFC 8628, section 3.2

// DeviceLogin runs the device flow (RFC 8628). show must tell the person to enter the code at the URL.
// The ID token of this flow has no nonce.
func (p *Provider) DeviceLogin(ctx context.Context, show func(url, code string)) (Tokens, error) {
	if p.metadata.Device == "" {
		return Tokens{}, p.failf("does not support the device flow").WithHint("run the command without --device")
	}
	ctx = p.withClient(ctx)
	config := p.config("")
	// RFC 8628 has no PKCE, but Keycloak can require it. Other providers ignore the parameters.
	verifier := oauth2.GenerateVerifier()
	options := append(p.requestRefreshToken(config), oauth2.S256ChallengeOption(verifier))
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
	var outage *wire.Error
	for {
		response, err := config.DeviceAccessToken(ctx, grant, oauth2.VerifierOption(verifier))
		if err == nil {
			tokens, _, err := p.accept(response)
			return tokens, err
		}
		if ctx.Err() != nil || err == context.DeadlineExceeded { // the latter: the code has expired
			message := "the code was not confirmed in time"
			if outage != nil {
				message += "; at the last failed poll, " + outage.Message
			}
			return Tokens{}, wire.Errorf(wire.LoginFailed, "%s", message).WithHint("run the command again")
		}
		failure := p.explain(err, grant.DeviceCode, verifier)
		if failure.Code != wire.IDPUnreachable {
			return Tokens{}, failure
		}
		// The person may be entering the code, so back off and continue (RFC 8628, section 3.5).
		outage, grant.Interval = failure, 2*max(grant.Interval, defaultPollSeconds)
	}
}
