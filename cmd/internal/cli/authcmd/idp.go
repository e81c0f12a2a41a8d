package authcmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdIDP returns the idp command group.
func NewCmdIDP() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "idp",
		Category: cmdutil.CategoryAccess,
		Summary:  "manage identity providers such as GitHub Actions",
		Description: `
			Callers can authenticate with a JWT from an identity provider instead of a stored API
			token.`,
		Subcommands: []*cmdutil.Command{
			newCmdIDPAdd(),
			newCmdIDPList(),
			newCmdIDPShow(),
			newCmdIDPRemove(),
		},
	}
}

func newCmdIDPList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list identity providers",
		Examples: []string{"chancery idp list"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).IDPs, output.View{Columns: 4, Header: []string{"NAME", "ISSUER", "AUDIENCE", "KEYS", "KEYS FROM", "KEYS CHANGED"}}, func(p wire.IDP) []string {
			return []string{p.Name, p.Issuer, p.Audience, fmt.Sprint(len(p.Keys)), p.Source, output.Time(p.KeysAt)}
		}),
	}
}

func newCmdIDPShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show an identity provider",
		Examples: []string{"chancery idp show github"},
		Complete: []cmdutil.Completer{providerNames},
		Run: cmdutil.ShowAction((*client.Client).IDP, func(p *wire.IDP) output.View {
			v := output.View{Value: p, Names: []string{p.Name}}
			v.AddField("identity provider", p.Name)
			v.AddField("issuer", p.Issuer)
			v.AddField("audience", p.Audience)
			v.AddField("keys from", p.Source)
			v.AddField("keys changed", output.Time(p.KeysAt))
			for _, k := range p.Keys {
				v.AddField("key", strings.TrimSpace(k.KID+" "+string(k.Alg)))
			}
			if p.SSO {
				v.AddField("single sign-on", "people are identified by the claim "+p.PersonClaim)
				for _, scope := range p.Scopes {
					v.AddField("scope", scope)
				}
			}
			v.AddField("created", output.Time(p.Created.At)+" by "+p.Created.By)
			return v
		}),
	}
}

func newCmdIDPRemove() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "remove",
		Args:    "NAME",
		Summary: "remove an identity provider and reject its JWTs",
		Description: `
			With --compromised, all keys that the provider has now stay invalid, even if you add it
			again. You cannot undo that. If only JWTs leaked, or the provider has already replaced the
			stolen key, run 'chancery principal ungrant --jwt RULE --compromised' for each rule instead.`,
		Examples: []string{"chancery idp remove github", "chancery idp remove github --compromised"},
		Flags: []cmdutil.Flag{
			compromisedFlag(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{providerNames},
		Mutates:  true,
		Sentence: "Removed identity provider {name}",
		Run:      runIDPRemove,
	}
}

func runIDPRemove(s *cmdutil.Session) error {
	return revokeCredential(s, cmdutil.WithArg((*client.Client).RemoveIDP, s.Arg(0)), lifecycle.FromIDP.Of(s.Arg(0)))
}

func newCmdIDPAdd() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "add",
		Args:    "NAME",
		Summary: "add an identity provider",
		Description: `
			Adding a provider grants no access by itself. To grant access, run 'chancery principal
			add' and list the JWT claims to match in --jwt. If you pass a file to --jwks, Chancery
			does not watch it for updates. When the keys in that file change, run this command again
			with --replace.`,
		Examples: []string{
			"chancery idp add github --issuer https://token.actions.githubusercontent.com --audience chancery",
			"chancery idp add k8s --issuer https://kubernetes.default.svc --audience chancery --jwks k8s.jwks",
			"chancery idp add corp --issuer https://sso.example.com --audience CLIENT_ID --sso --scope groups",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("issuer", "accept JWTs whose iss claim equals `URL` (spiffe://DOMAIN for SPIFFE); any string is allowed with --jwks").
				Required(),
			cmdutil.String("audience", "accept JWTs whose aud claim contains `AUDIENCE`").Required(),
			cmdutil.InputFile("ca", "verify the provider's TLS certificate with the CA in `FILE`").
				DefaultText("the nodes' system roots"),
			cmdutil.InputFile("jwks",
				"load the provider's public keys from `SOURCE`, an HTTPS URL or a JWKS or PEM file").
				DefaultText("OIDC discovery"),
			cmdutil.Bool("sso", "let people log in at this provider; --audience is the OAuth client ID"),
			cmdutil.StringSlice("scope", "request `SCOPE` at login, in addition to openid, email and profile"),
			cmdutil.String("person-claim", "identify each person who logs in by `CLAIM`").DefaultText(lifecycle.EmailClaim),
			cmdutil.PasswordFile("client-secret-file", "read the OAuth client secret from `FILE`; nodes publish it without authentication"),
			cmdutil.Bool("replace", "replace an existing provider's settings"),
			cmdutil.ProposalCommentFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Added identity provider {name}",
		Run:      addIDP,
	}
}

func addIDP(s *cmdutil.Session) error {
	p := wire.AddIDP{Name: s.Arg(0), Issuer: s.String("issuer"), Audience: s.String("audience"), Replace: s.Bool("replace"), Comment: s.String("comment")}
	if err := lifecycle.CheckName("identity provider", p.Name); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	if p.Replace {
		s.Sentence = "Replaced identity provider {name}"
	}
	err := readSSOFlags(s, &p)
	if err != nil {
		return err
	}
	if f := s.String("ca"); f != "" {
		if p.CA, err = s.ReadCertificatePEM(f); err != nil {
			return err
		}
	}
	switch from := s.String("jwks"); {
	case strings.HasPrefix(from, "https://"):
		p.JWKSURL = from
	case strings.HasPrefix(from, "http://"):
		return cmdutil.Usagef("--jwks requires an https URL or a file")
	case from != "":
		if p.JWKS, err = readProviderKeys(s, from); err != nil {
			return err
		}
	}
	return operation.RunFenced(s, cmdutil.WithArg((*client.Client).AddIDP, p))
}

// maxClientSecretFile bounds the read. The node enforces the exact limit.
const maxClientSecretFile = 4 << 10

func readSSOFlags(s *cmdutil.Session, p *wire.AddIDP) error {
	p.SSO, p.Scopes, p.PersonClaim = s.Bool("sso"), s.StringSlice("scope"), s.String("person-claim")
	file := s.String("client-secret-file")
	if !p.SSO && (len(p.Scopes) > 0 || p.PersonClaim != "" || file != "") {
		return cmdutil.Usagef("--scope, --person-claim and --client-secret-file require --sso")
	}
	if file == "" {
		return nil
	}
	secret, err := s.ReadFile(file, maxClientSecretFile)
	if err != nil {
		return err
	}
	p.ClientSecret, err = userinput.Secret(file, secret)
	return err
}

// of names the identity provider of a token, "" when it is the cluster's own.
func of(idp wire.Text) string {
	if idp == "" {
		return ""
	}
	return "of " + string(idp)
}

var providerNames = cmdutil.ListCompleter((*client.Client).IDPs, func(p wire.IDP) string { return p.Name })
