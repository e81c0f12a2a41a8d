package authcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/vaultlogin"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdToken returns the token command group.
func NewCmdToken() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "token",
		Category: cmdutil.CategoryAccess,
		Summary:  "manage API tokens",
		Subcommands: []*cmdutil.Command{
			newCmdTokenCreate(),
			newCmdTokenList(),
			newCmdTokenRevoke(),
		},
	}
}

func newCmdTokenList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list API tokens without their secrets",
		Examples: []string{"chancery token list"},
		Flags: []cmdutil.Flag{
			cmdutil.String("principal", "filter by `PRINCIPAL`").Query(wire.QueryActor).Complete(cmdutil.PrincipalNames),
			cmdutil.String("person", "select what was derived from the logins of `PERSON`, written NAME, PROVIDER/NAME or PROVIDER/sub/VALUE").Query(wire.QueryPerson),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Tokens, output.View{Header: []string{"ID", "PRINCIPAL", "LABEL", "EXPIRES", "STATE", "CREATED", "BY"}}, func(t wire.Token) []string {
			return []string{t.ID, t.Principal, t.Label, output.Time(t.ExpiresAt), tokenState(t, time.Now()), output.Time(t.Created.At), t.Created.By}
		}),
	}
}

// tokenState returns the STATE column of token list.
func tokenState(t wire.Token, now time.Time) string {
	if t.RevokedAt.IsZero() && !t.ExpiresAt.IsZero() && !now.Before(t.ExpiresAt.Time()) {
		return "expired"
	}
	return revokedText(t.RevokedAt)
}

func newCmdTokenRevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:          "revoke",
		Args:          "ID",
		InsteadOfArgs: "person",
		Summary:       "revoke an API token",
		Description: `
			ID may be the whole token, such as one that has leaked. Only its ID is sent.

			Certificates that were requested with the token can still renew themselves, so that you
			can rotate tokens. If the token was stolen, add --compromised. That also works for a
			token that has expired or was already revoked.

			When a person leaves, disable the account at the identity provider first. Then use --person
			instead of ID. It revokes their logins, the certificates that they requested, and the tokens, ACME
			accounts and join tokens that they created. Add --plan to list all of these. A name covers
			the other names under which that person has logged in.`,
		Examples: []string{"chancery token revoke 3f9c2a7be01d4c58", "chancery token revoke 3f9c2a7be01d4c58 --compromised", "chancery token revoke --person carol@example.com"},
		Flags: []cmdutil.Flag{
			compromisedFlag(),
			cmdutil.String("person", "revoke the logins, tokens and certificates of `PERSON`, written NAME, PROVIDER/NAME or PROVIDER/sub/VALUE").Selector(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{tokenIDs},
		Mutates:  true,
		Sentence: "Revoked token {name}",
		Run:      cmdutil.ForEachSelection(preparePersonRevocation, runTokenRevoke),
	}
}

func runTokenRevoke(s *cmdutil.Session) error {
	if s.IsSet("person") {
		return revokePerson(s, s.String("person"))
	}
	if vaultlogin.IsToken(s.Arg(0)) {
		return cmdutil.Usagef("this is a Vault login, and not an API token: to revoke it, set VAULT_TOKEN to it and run vault token revoke -self")
	}
	id := userinput.TokenID(strings.TrimPrefix(s.Arg(0), "chylogin_")) // a plain Vault login wraps its token
	s.Object = id                                                      // the argument may be the secret
	return revokeCredential(s, cmdutil.WithArg((*client.Client).RevokeToken, id), lifecycle.FromToken.Of(id))
}

// makeToken creates a token. If the first answer was lost, and the secret with it, that token is
// revoked and another one created. A request id that the user gave stands for one token only.
func makeToken(ctx context.Context, s *cmdutil.Session, c *client.Client, req wire.CreateToken, opts ...client.Option) (*wire.CreatedToken, error) {
	for {
		t, err := c.CreateToken(ctx, req, append(s.ChangeOptions(), opts...)...)
		if err != nil || t.Secret != "" || t.Approval != nil || s.RequestID() != "" {
			return t, err
		}
		if _, err := c.RevokeToken(ctx, t.ID); err != nil {
			return t, nil //nolint:nilerr // the caller says what to do with it
		}
	}
}

func newCmdTokenCreate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "create",
		Args:    "PRINCIPAL",
		Summary: "create an API token",
		Description: `
			The secret is shown only once. If the token needs approval, it works once it is approved.

			The token of an admin or operator comes with a key that signs its changes, unless the
			principal has an SSH key. --context-out includes that key, and --out writes it to FILE.key,
			which must stay beside FILE. A token that is printed gets no key.`,
		Examples: []string{"chancery token create ci-bot --out ci-bot.token", "chancery token create web --context-out web.context"},
		Flags: []cmdutil.Flag{
			cmdutil.String("ttl", "expire the API token after `DURATION`, such as 8h or 30d").
				DefaultText("30d"),
			cmdutil.Text("label", "describe the API token with `TEXT`").AllowEmpty(),
			cmdutil.OutputFile("out", "write the secret to a new `FILE` with mode 0600").DefaultText("stdout"),
			cmdutil.ContextOutFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Created a token for {name}",
		Run:      createToken,
	}
}

func createToken(s *cmdutil.Session) error {
	req := wire.CreateToken{Principal: s.Arg(0), Label: s.String("label")}
	var err error
	if req.TTL, err = s.Milliseconds("ttl"); err != nil {
		return err
	}
	if s.Bool("plan") {
		return cmdutil.Usagef("creating a token does not support --plan")
	}
	if s.IsSet("context-out") {
		return createTokenInContextFile(s, req)
	}
	c, file, err := s.PrepareSecret()
	if err != nil {
		return err
	}
	defer file.Close()
	keyFile := newTokenKeyFile(s, file)
	t, err := makeToken(s.Ctx, s, c, req, keyFile.options()...)
	if err != nil {
		return err
	}
	if t.Secret == "" {
		return secretLostError(t)
	}
	if err := keyFile.write(t); err != nil {
		return err
	}
	if file == nil && wouldGetTokenKey(s, t.Principal) {
		s.Notef("warning: a printed token has no signing key, so it cannot make changes while signatures are required; to get one, use --out FILE")
	}
	summary := s.Summary(t.Principal)
	addToken(summary, t)
	receipt := tokenReceipt(t)
	if t.PrivateKey != "" {
		summary.AddField("Signing key", string(keyFile))
		receipt += "; keep its signing key " + string(keyFile) + " beside it"
	}
	return newSecret{
		response: t,
		field:    &t.Secret,
		text:     t.Secret,
		undo:     "chancery token revoke " + t.ID + ", then create another",
		receipt:  receipt,
		summary:  summary,
		approval: t.Approval,
	}.write(s, file)
}

func addToken(summary *output.Summary, t *wire.CreatedToken) {
	summary.AddField("Token", t.ID+", expires "+output.Relative(t.ExpiresAt.Time()))
}

func tokenReceipt(t *wire.CreatedToken) string {
	return fmt.Sprintf("token %s of %s, valid until %s", t.ID, t.Principal, output.Time(t.ExpiresAt))
}

func secretLostError(t *wire.CreatedToken) error {
	if op := t.Approval; op != nil && op.Status == wire.PendingApproval {
		return wire.Errorf(wire.RequestIDReused, "this request already proposed API token %s, whose secret cannot be shown again", t.ID).
			WithHint("chancery proposal withdraw %s, then create another", op.Proposal)
	}
	return wire.Errorf(wire.RequestIDReused, "this request already created API token %s, whose secret cannot be shown again", t.ID).
		WithHint("chancery token revoke %s, then create another", t.ID)
}

var tokenIDs = cmdutil.ListCompleter((*client.Client).Tokens, func(t wire.Token) string { return t.ID })
