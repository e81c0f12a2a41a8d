package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Principals lists all principals.
func (c *Client) Principals(ctx context.Context, opts ...Option) (wire.List[wire.Principal], error) {
	return list[wire.Principal](ctx, c, wire.PathPrincipals, opts)
}

// Principal returns one principal.
func (c *Client) Principal(ctx context.Context, name string, opts ...Option) (*wire.Principal, error) {
	return one[wire.Principal](ctx, c, wire.Path(wire.PathPrincipal, name), opts)
}

// AddPrincipal adds a principal. With Replace it changes an existing one. With Take and Compromised, it
// removes credentials and reports them in one change.
func (c *Client) AddPrincipal(ctx context.Context, p wire.AddPrincipal, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathPrincipals, "", p, opts)
}

// RevokePrincipal revokes a principal and its tokens for good.
func (c *Client) RevokePrincipal(ctx context.Context, name string, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRevokePrincipal, name, struct{}{}, opts)
}

// Tokens lists tokens, without their secrets. Filter: wire.QueryActor.
func (c *Client) Tokens(ctx context.Context, opts ...Option) (wire.List[wire.Token], error) {
	return list[wire.Token](ctx, c, wire.PathTokens, opts)
}

// CreateToken makes a bearer token. Only this answer contains its secret. For an admin or operator without
// an SSH key, it also contains PrivateKey, which signs the token's changes.
func (c *Client) CreateToken(ctx context.Context, t wire.CreateToken, opts ...Option) (*wire.CreatedToken, error) {
	key, opts, err := withNewKey(opts)
	if err != nil {
		return nil, err
	}
	created, err := send[wire.CreatedToken](ctx, c, http.MethodPost, wire.PathTokens, t, opts)
	if err == nil && created.Secret != "" && created.SigningKey == key.Public() {
		created.PrivateKey = string(key)
	}
	return created, err
}

// RevokeToken revokes a token. id may be the whole token, of which only the ID is sent.
func (c *Client) RevokeToken(ctx context.Context, id string, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRevokeToken, userinput.TokenID(id), struct{}{}, opts)
}

// BindAccount makes a binding with which one ACME account can be opened. Only this answer
// contains its key.
func (c *Client) BindAccount(ctx context.Context, b wire.BindAccount, opts ...Option) (*wire.AccountBinding, error) {
	withoutBreakGlass := append(slices.Clip(opts), func(cl *call) { cl.query.Del(wire.QueryBreak) })
	binding, err := send[wire.AccountBinding](ctx, c, http.MethodPost, wire.PathBindAccount, b, withoutBreakGlass)
	if wire.CodeOf(err) == wire.ApprovalRequired {
		return send[wire.AccountBinding](ctx, c, http.MethodPost, wire.PathProposeBinding, b, opts)
	}
	return binding, err
}

// RotateACMESecret draws another secret for the bindings, orders and nonces of ACME clients.
// atOnce ends those that exist; without it they stay good for a week.
func (c *Client) RotateACMESecret(ctx context.Context, atOnce bool, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRotateACME, "", wire.RotateACMESecret{AtOnce: atOnce}, opts)
}

// WhoAmI returns the principal that the cluster takes this client for.
func (c *Client) WhoAmI(ctx context.Context, opts ...Option) (*wire.WhoAmI, error) {
	return one[wire.WhoAmI](ctx, c, wire.PathWhoAmI, opts)
}

// OpenSession makes a read-only token for the console. It is valid for eight hours at most,
// and never longer than this client's credential.
func (c *Client) OpenSession(ctx context.Context, opts ...Option) (*wire.Login, error) {
	return send[wire.Login](ctx, c, http.MethodPost, wire.PathSession, struct{}{}, opts)
}

// ConsoleLink passes a session to the node with this API address and returns a link that
// opens the console there. The link works once, within a minute.
func (c *Client) ConsoleLink(ctx context.Context, addr string, session *wire.Login) (string, error) {
	base, err := baseURL(addr)
	if err != nil {
		return "", err
	}
	cl := newCall(http.MethodPost, wire.PathConsoleCode, []Option{At(addr)})
	cl.body = wire.ConsoleSession{Token: session.Token, Index: session.Position.Index}
	out, err := answerTo[wire.ConsoleCode](ctx, c, cl)
	if err != nil {
		return "", err
	}
	return base + wire.PathConsole + "#" + out.Code, nil
}

// RenewCredential asks for a new certificate for this client's own key. That also works up to
// 30 days after the current certificate has expired.
func (c *Client) RenewCredential(ctx context.Context, opts ...Option) (*wire.Credential, error) {
	return ask[wire.Credential](ctx, c, wire.PathRenewCert, wire.RenewCredential{}, opts)
}

// CanI asks whether this client's principal may do something.
func (c *Client) CanI(ctx context.Context, q wire.CanI, opts ...Option) (*wire.Decision, error) {
	return ask[wire.Decision](ctx, c, wire.PathCanI, q, opts)
}

// Login answers a login challenge. sign is called with the namespace and the exact text,
// which is a challenge or, if the cluster requires signed changes, the statement that creates the
// token. It returns an armored SSH signature.
func (c *Client) Login(ctx context.Context, who wire.ChallengeRequest, sign func(namespace string, text []byte) (string, error), opts ...Option) (*wire.Login, error) {
	cl := newCall(http.MethodPost, wire.PathChallenge, opts)
	cl.body = who
	ch, err := answerTo[wire.Challenge](ctx, c, cl)
	if err != nil {
		return nil, err
	}
	if ch.Namespace != wire.LoginNamespace || !strings.HasPrefix(ch.Challenge, wire.LoginPreamble) {
		return nil, fmt.Errorf("log in: the server sent something else than a login challenge; it was not signed")
	}
	if ch.SignedToken != nil {
		return c.signedLogin(ctx, who, ch, sign, opts)
	}
	signature, err := sign(wire.LoginNamespace, []byte(ch.Challenge))
	if err != nil {
		return nil, fmt.Errorf("sign the challenge: %w", err)
	}
	return send[wire.Login](ctx, c, http.MethodPost, wire.PathLogin, wire.LoginRequest{Challenge: ch.Challenge, Signature: signature}, opts)
}
