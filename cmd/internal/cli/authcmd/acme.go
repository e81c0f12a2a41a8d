package authcmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdACME returns the acme command group.
func NewCmdACME() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "acme",
		Category: cmdutil.CategoryCertificates,
		Summary:  "manage accounts for ACME clients such as certbot",
		Subcommands: []*cmdutil.Command{
			newCmdACMEBind(),
			newCmdACMEList(),
			newCmdACMERevoke(),
			newCmdACMERotateSecret(),
		},
	}
}

func newCmdACMERevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "revoke",
		Args:        "ACCOUNT",
		Summary:     "revoke an ACME account",
		Description: "The account's certificates remain valid.",
		Examples:    []string{"chancery acme revoke 3f9c2a7be01d4c58"},
		Flags: []cmdutil.Flag{
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{accountIDs},
		Mutates:  true,
		Sentence: "Revoked ACME account {name}",
		Run:      runACMERevoke,
	}
}

func runACMERevoke(s *cmdutil.Session) error {
	s.Object = userinput.TokenID(s.Arg(0)) // the argument may be a secret
	return operation.RunFenced(s, cmdutil.WithArg((*client.Client).RevokeToken, s.Arg(0)))
}

func newCmdACMERotateSecret() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rotate-secret",
		Summary: "rotate the cluster's internal ACME secret",
		Description: `
			Nodes use this secret to detect forged ACME nonces, orders and external account
			bindings. By default, nodes accept the previous secret for up to a week. If a node was
			compromised, add --at-once to reject the previous secret immediately. Existing accounts
			and certificates keep working. The secret also encrypts the logins of Vault's clients, so
			they must log in again after --at-once.`,
		Examples: []string{"chancery acme rotate-secret --at-once"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("at-once", "reject the old secret now, which invalidates pending orders and unused account bindings"),
		},
		Mutates:  true,
		Sentence: "Rotated the ACME secret",
		Run:      runACMERotateSecret,
	}
}

func runACMERotateSecret(s *cmdutil.Session) error {
	return operation.Run(s, "", cmdutil.WithArg((*client.Client).RotateACMESecret, s.Bool("at-once")))
}

func newCmdACMEBind() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "bind",
		Args:    "PRINCIPAL",
		Summary: "create an external account binding (EAB) for an ACME client",
		Description: `
			A client can use the binding to register one ACME account, or more with --uses. Each
			account gets the permissions of PRINCIPAL.`,
		Examples: []string{
			"chancery issuer set corp --acme server",
			"chancery acme bind web-01 --issuer corp --out web-01.eab",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("issuer", "let the account request certificates from `ISSUER`").Required().Complete(cmdutil.IssuerNames),
			cmdutil.String("ttl", "expire the binding if no client uses it within `DURATION`").DefaultText("24h"),
			cmdutil.Int("uses", "let the binding register up to `N` accounts", 1),
			cmdutil.OutputFile("out", "write ACME_EAB_KID and ACME_EAB_HMAC_KEY to a new `FILE` with mode 0600").
				DefaultText("stdout"),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Created an ACME binding for {name}",
		Run:      bindAccount,
	}
}

func bindAccount(s *cmdutil.Session) error {
	if s.Bool("plan") {
		return cmdutil.Usagef("creating a binding does not support --plan")
	}
	ttl, err := s.Milliseconds("ttl")
	if err != nil {
		return err
	}
	in, accounts := wire.BindAccount{Principal: s.Arg(0), Issuer: s.String("issuer"), TTL: ttl}, "one account"
	if uses := s.Int("uses"); uses < 1 {
		return cmdutil.Usagef("--uses must be at least 1")
	} else if uses > 1 {
		in.Uses, accounts = uses, fmt.Sprintf("%d accounts", uses)
	}
	c, file, err := s.PrepareSecret()
	if err != nil {
		return err
	}
	defer file.Close()
	b, err := c.BindAccount(s.Ctx, in, s.ChangeOptions()...)
	if err != nil {
		return err
	}
	note := fmt.Sprintf("%s can register %s with issuer %s until %s", b.Principal, accounts, b.Issuer, output.Time(b.ExpiresAt))
	if b.Directory != "" {
		note += "\ndirectory: " + b.Directory
	}
	summary := s.Summary(b.Principal)
	summary.AddSentence(fmt.Sprintf("It can register %s with %s, and expires %s.", accounts, b.Issuer, output.Relative(b.ExpiresAt.Time())))
	summary.AddField("Directory", b.Directory)
	return newSecret{
		response: b,
		field:    &b.HMACKey,
		text:     "ACME_EAB_KID=" + b.KeyID + "\nACME_EAB_HMAC_KEY=" + b.HMACKey,
		undo:     "create another binding",
		receipt:  note,
		summary:  summary,
		approval: b.Approval,
	}.write(s, file)
}

func newCmdACMEList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list ACME accounts",
		Examples: []string{"chancery acme list"},
		Flags: []cmdutil.Flag{
			cmdutil.String("principal", "filter by `PRINCIPAL`").Complete(cmdutil.PrincipalNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listAccounts,
	}
}

func listAccounts(s *cmdutil.Session) error {
	l, err := cmdutil.ListAll(s, (*client.Client).Tokens, client.Query(wire.QueryActor, s.String("principal")))
	if err != nil {
		return err
	}
	accounts := l
	accounts.Items = []wire.Token{}
	for _, t := range l.Items {
		if t.ACME != nil {
			accounts.Items = append(accounts.Items, t)
		}
	}
	v := output.View{Value: accounts, Header: []string{"ACCOUNT", "PRINCIPAL", "ISSUER", "CONTACT", "STATE", "OPENED"}}
	for _, t := range accounts.Items {
		v.AddRow(t.ID, t.ID, t.Principal, t.ACME.Issuer, output.OrDash(strings.Join(t.ACME.Contact, " ")), revokedText(t.RevokedAt), output.Time(t.Created.At))
	}
	return s.PrintPage(v, l.Next)
}

var accountIDs = cmdutil.ListCompleter((*client.Client).Tokens, func(t wire.Token) string {
	if t.ACME == nil {
		return ""
	}
	return t.ID
})
