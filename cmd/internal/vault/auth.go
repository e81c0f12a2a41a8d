package vault

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// loginPrefix precedes the credential in the result of a login. A login stores nothing, because
// cert-manager logs in for every request. The prefix keeps revoke-self from revoking the credential,
// and makes the value invalid on other listeners.
const loginPrefix = "chylogin_"

// readToken sets the caller's credential. A login whose role selected a principal has the form
// chylogin_PRINCIPAL:JWT. It needs no integrity, because the API checks that the JWT matches the principal.
func (c *call) readToken() {
	c.credential, c.isLogin = strings.CutPrefix(clientToken(c.r), loginPrefix)
	principal, jwt, found := strings.Cut(c.credential, ":")
	if c.isLogin && found && lifecycle.CheckPrincipalName(principal) == nil {
		c.principal, c.credential = principal, jwt
	}
}

// credentialHint replaces the API's hint for a rejected credential, which is for Chancery's own CLI.
func (c *call) credentialHint() string {
	switch {
	case c.isLogin:
		return "a login expires with its JWT or secret ID: log in again, just before signing"
	case idp.IsToken(c.credential):
		return "send an unexpired JWT that matches a rule in chancery principal show NAME"
	}
	return "a Vault token or AppRole secret ID must be a valid API token: create one with chancery token create NAME --out FILE"
}

func clientToken(r *http.Request) string {
	if token := r.Header.Get("X-Vault-Token"); token != "" {
		return token
	}
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return ""
}

type auth struct {
	ClientToken   string            `json:"client_token"`
	Accessor      string            `json:"accessor"`
	Policies      []string          `json:"policies"`
	TokenPolicies []string          `json:"token_policies"`
	Metadata      map[string]string `json:"metadata"`
	LeaseDuration int64             `json:"lease_duration"`
	Renewable     bool              `json:"renewable"`
	TokenType     string            `json:"token_type"`
}

func (c *call) login() error {
	f := c.readFields()
	f.ignore("role_id") // the secret ID determines the principal
	role := strings.ToLower(f.text("role"))
	c.principal, c.isLogin = "", false // clients may still send their previous login
	c.credential = strings.TrimSpace(cmp.Or(f.text("jwt"), f.text("secret_id")))
	if c.credential == "" {
		f.failf("jwt or secret_id is required: only JWT, Kubernetes and AppRole logins are supported")
	}
	if err := c.checkFields(); err != nil {
		return err
	}
	err := c.respondWithAuth(loginPrefix + c.credential)
	if !mayBeAmbiguous(err) || !idp.IsToken(c.credential) || lifecycle.CheckPrincipalName(role) != nil {
		return err
	}
	c.principal = role
	c.w.Header().Del("Retry-After")
	errWithRole := c.respondWithAuth(loginPrefix + role + ":" + c.credential)
	if hasCode(errWithRole, wire.Unauthenticated) {
		return err // it has the cause even if the role is irrelevant
	}
	return errWithRole
}

// mayBeAmbiguous reports whether the API can return err for a JWT that matches several principals.
// After many failed authentications from one address, it reports only the rate limit.
func mayBeAmbiguous(err error) bool {
	return hasCode(err, wire.Unauthenticated) || hasCode(err, wire.AmbiguousPrincipal) || hasCode(err, wire.RateLimited)
}

func (c *call) createToken() error {
	return wire.Errorf(wire.MethodNotAllowed, "child tokens are not supported").
		WithHint("in Terraform's provider, set skip_child_token = true; otherwise, run chancery token create")
}

// renewSelf extends nothing: a token expires with its credential.
func (c *call) renewSelf() error { return c.respondWithAuth(clientToken(c.r)) }

// respondWithAuth reports a login as renewable, like a Vault token that has reached its maximum TTL.
// Otherwise, Nomad and Spring Vault would not track its expiry, and never log in again.
func (c *call) respondWithAuth(token string) error {
	var who wire.WhoAmI
	if err := c.get(wire.PathWhoAmI, &who); err != nil {
		return err
	}
	return c.writeEnvelope(envelope{Auth: &auth{ClientToken: token, Policies: who.Roles, TokenPolicies: who.Roles,
		Metadata: map[string]string{"principal": who.Principal}, LeaseDuration: c.secondsUntil(who.ExpiresAt), TokenType: "service",
		Renewable: strings.HasPrefix(token, loginPrefix)}})
}

// secondsUntil never returns 0, which Vault's clients take for a token that does not expire.
func (c *call) secondsUntil(t wire.Time) int64 {
	return max(1, int64(t.Instant()-c.now())/int64(lifecycle.Second))
}

func (c *call) lookupSelf() error {
	var who wire.WhoAmI
	if err := c.get(wire.PathWhoAmI, &who); err != nil {
		return err
	}
	return c.respond(object{"id": clientToken(c.r), "accessor": "", "display_name": who.Principal, "policies": who.Roles,
		"ttl": c.secondsUntil(who.ExpiresAt), "expire_time": who.ExpiresAt, "renewable": c.isLogin, "type": "service"})
}

func (c *call) revokeSelf() error {
	var who wire.WhoAmI
	if err := c.get(wire.PathWhoAmI, &who); err != nil {
		return err
	}
	if c.isLogin || who.TokenID == "" {
		c.warnings = append(c.warnings, "nothing was revoked: a login stays valid until its JWT or secret ID expires or is revoked")
		return c.respond(nil)
	}
	if _, err := c.commit(wire.Path(wire.PathRevokeToken, string(who.TokenID)), struct{}{}); err != nil {
		return err
	}
	if len(c.warnings) > 0 {
		return c.respond(nil)
	}
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

// commit requests a revocation, and fails unless it is committed.
func (c *call) commit(path string, in any) (at wire.Time, err error) {
	var op wire.Operation
	switch err := c.post(path, in, &op); {
	case err != nil:
		return 0, err
	case op.Status == wire.PendingApproval:
		return 0, wire.Errorf(wire.Denied, "nothing was revoked yet: proposal %s requires approval", op.Proposal)
	case op.Committed == nil || op.Committed.At == 0:
		return 0, wire.Errorf(wire.OutcomeUnknown, "the revocation is not known to be committed: retry")
	}
	c.warnings = append(c.warnings, op.Warnings...)
	if op.Fenced != nil && op.Fenced.At == 0 {
		c.warnings = append(c.warnings, "the revocation is committed, but not every node has confirmed it: run chancery operations show "+op.RequestID)
	}
	return op.Committed.At, nil
}
