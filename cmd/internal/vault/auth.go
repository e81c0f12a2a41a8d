package vault

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/vaultlogin"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// loginPrefix begins every login, and makes it invalid on other listeners.
const loginPrefix = "chylogin_"

// readToken sets the caller's credential, except that an encrypted login is left for verifyLogin.
//
// A plain login, which clusters issue before format 10, is chylogin_CREDENTIAL, or chylogin_PRINCIPAL:JWT if
// its role selected a principal. It needs no integrity, because the API checks that the JWT matches the principal.
func (c *call) readToken() {
	token := clientToken(c.r)
	if vaultlogin.IsToken(token) {
		c.credential, c.isLogin = token, true
		return
	}
	c.credential, c.isLogin = strings.CutPrefix(token, loginPrefix)
	principal, jwt, found := strings.Cut(c.credential, ":")
	if c.isLogin && found && lifecycle.CheckPrincipalName(principal) == nil {
		c.principal, c.credential = principal, jwt
	}
}

// verifyLogin replaces an encrypted login with its credential and principal.
func (c *call) verifyLogin() error {
	login, err := c.Logins.Verify(c.r.Context(), c.credential)
	if err != nil {
		// The API accepts no login. It must see this one to count the failure against the caller's address.
		if refusal := c.authorize(); hasCode(refusal, wire.RateLimited) {
			return refusal
		}
		return err
	}
	c.verified, c.credential, c.principal = login, login.Credential, login.Principal
	return nil
}

// loginFailure converts the errors of package vaultlogin that the API does not know.
func loginFailure(err error) error {
	if errors.Is(err, vaultlogin.ErrInvalid) {
		return wire.Errorf(wire.Unauthenticated, "%v", err)
	}
	if _, missing := errors.AsType[*ledger.MissingKeyError](err); missing {
		return wire.Errorf(wire.Behind, "this node does not have the secret that encrypts logins yet").
			WithHint("retry, or use another node; if no node has it, run chancery acme rotate-secret")
	}
	return err
}

// credentialHint replaces the API's hint for a rejected credential, which is for Chancery's own CLI.
func (c *call) credentialHint() string {
	switch {
	case c.isLogin:
		return "a login expires after an hour without a renewal, and with its JWT or secret ID: log in again, just before signing"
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
	who, err := c.identifyLogin(role)
	if err != nil {
		return err
	}
	token, err := c.issueLogin(who.Principal)
	if err != nil {
		return err
	}
	return c.respondWithAuth(token, who)
}

// identifyLogin authenticates the credential of a login. The role matters only for a JWT that matches
// several principals.
func (c *call) identifyLogin(role string) (wire.WhoAmI, error) {
	who, err := c.whoAmI()
	if !mayBeAmbiguous(err) || !idp.IsToken(c.credential) || lifecycle.CheckPrincipalName(role) != nil {
		return who, err
	}
	c.principal = role
	c.w.Header().Del("Retry-After")
	who, errWithRole := c.whoAmI()
	if hasCode(errWithRole, wire.Unauthenticated) {
		return who, err // it has the cause even if the role is irrelevant
	}
	return who, errWithRole
}

// issueLogin returns the token for an authenticated credential. Before format 10 it is a plain login,
// because other nodes may not know the encrypted form.
func (c *call) issueLogin(principal string) (token string, err error) {
	switch {
	case c.Ledger.View().Cluster().Format >= command.Format10:
		c.verified, token, err = c.Logins.Issue(c.r.Context(), principal, c.credential)
		return token, err
	case c.principal != "":
		return loginPrefix + c.principal + ":" + c.credential, nil
	}
	return loginPrefix + c.credential, nil
}

func (c *call) whoAmI() (who wire.WhoAmI, err error) {
	err = c.get(wire.PathWhoAmI, &who)
	return who, err
}

// expiry returns when the caller's token expires: with its login or its credential, whichever is first.
func (c *call) expiry(who wire.WhoAmI) (wire.Time, error) {
	if c.verified == nil {
		return who.ExpiresAt, nil
	}
	at, err := c.Logins.Expiry(c.verified)
	return min(wire.Time(at), who.ExpiresAt), err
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

// renewSelf extends an encrypted login. Any other token expires with its credential.
func (c *call) renewSelf() error {
	who, err := c.whoAmI()
	if err != nil {
		return err
	}
	if c.verified != nil {
		if err := c.Logins.Renew(c.r.Context(), c.verified, who.ExpiresAt.Instant()); err != nil {
			return err
		}
	}
	return c.respondWithAuth(clientToken(c.r), who)
}

// respondWithAuth reports every login as renewable, even one that cannot be extended. Otherwise, Nomad
// and Spring Vault would not track its expiry, and never log in again.
func (c *call) respondWithAuth(token string, who wire.WhoAmI) error {
	expiry, err := c.expiry(who)
	if err != nil {
		return err
	}
	return c.writeEnvelope(envelope{Auth: &auth{ClientToken: token, Policies: who.Roles, TokenPolicies: who.Roles,
		Metadata: map[string]string{"principal": who.Principal}, LeaseDuration: c.secondsUntil(expiry), TokenType: "service",
		Renewable: strings.HasPrefix(token, loginPrefix)}})
}

// secondsUntil never returns 0, which Vault's clients take for a token that does not expire.
func (c *call) secondsUntil(t wire.Time) int64 {
	return max(1, int64(t.Instant()-c.now())/int64(lifecycle.Second))
}

func (c *call) lookupSelf() error {
	who, err := c.whoAmI()
	if err != nil {
		return err
	}
	expiry, err := c.expiry(who)
	if err != nil {
		return err
	}
	return c.respond(object{"id": clientToken(c.r), "accessor": "", "display_name": who.Principal, "policies": who.Roles,
		"ttl": c.secondsUntil(expiry), "expire_time": expiry, "renewable": c.isLogin, "type": "service"})
}

func (c *call) revokeSelf() error {
	who, err := c.whoAmI()
	if err != nil {
		return err
	}
	if c.verified != nil {
		if err := c.Logins.Revoke(c.r.Context(), c.verified); err != nil {
			return err
		}
		c.w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if c.isLogin || who.TokenID == "" {
		c.warnings = append(c.warnings, "nothing was revoked: this token contains its JWT or secret ID, and stays valid until that expires or is revoked")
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
