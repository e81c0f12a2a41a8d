package signcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdJWT returns the jwt command group.
func NewCmdJWT() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "jwt",
		Category: cmdutil.CategoryKeys,
		Summary:  "sign and verify JSON Web Tokens",
		Subcommands: []*cmdutil.Command{
			newCmdJWTSign(),
			newCmdJWTVerify(),
		},
	}
}

func newCmdJWTSign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "sign",
		Args:    "KEY",
		Summary: "sign a set of claims as a JWT",
		Examples: []string{
			`echo '{"sub":"alice"}' | chancery jwt sign web --claims - --ttl 5m > token.jwt`,
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("claims", "read the JSON claims from `FILE`, or - for stdin").Required(),
			cmdutil.String("ttl", "expire the JWT after `DURATION`, such as 5m, unless its exp is earlier").
				DefaultText("from the claims or the key's policy"),
			cmdutil.String("typ", "set the typ header to `TYPE`").DefaultText("the first type in the key's policy"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Sentence: "Signed a JWT with {name}",
		Run:      signJWT,
	}
}

func signJWT(s *cmdutil.Session) error {
	claims, err := s.ReadFile(s.String("claims"), wire.MaxCompactJWSBytes)
	if err != nil {
		return err
	}
	req := wire.JWTRequest{Type: s.String("typ")}
	if err := userinput.JSON(s.String("claims"), claims, &req.Claims); err != nil {
		return wire.Errorf(wire.Malformed, "%v", err)
	}
	if req.TTL, err = s.Milliseconds("ttl"); err != nil {
		return err
	}
	if s.String("ttl") != "" && req.TTL < lifecycle.Second {
		return cmdutil.Usagef("--ttl %s is too short", s.String("ttl"))
	}
	t, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).SignJWT, req), s.ChangeOptions()...)
	if err != nil {
		return err
	}
	if s.Format == output.FormatTable || s.Format == output.FormatWide {
		s.Receiptf("signed by %s version %d on %s, kid %s, valid until %s%s", t.Key, t.Version, t.Node, t.KID, output.Time(t.ExpiresAt), recordedAt(t.RecordIndex))
	}
	defer s.Announce(s.Summary(fmt.Sprintf("version %d of %s. It expires %s", t.Version, t.Key, output.Relative(t.ExpiresAt.Time()))))
	return s.Print(output.View{Value: t, Names: []string{t.Token}, Text: t.Token + "\n", Rows: [][]string{{"token", t.Token}, {"kid", t.KID}, {"expires_at", output.Time(t.ExpiresAt)}}})
}

// givenToken reads a token from the command line or stdin and removes what surrounds it in a
// header, a file or a mail.
func givenToken(s *cmdutil.Session) (string, error) {
	name, b := "the token", []byte(s.Arg(0))
	if len(b) == 0 || string(b) == "-" {
		var err error
		name = "-"
		if b, err = s.ReadFile(name, 4*wire.MaxCompactJWSBytes); err != nil { // the file may be UTF-16
			return "", err
		}
	}
	text, err := userinput.Text(name, b)
	if err != nil {
		return "", err
	}
	words := strings.Fields(text)
	for len(words) > 0 && slices.Contains([]string{"authorization:", "bearer"}, strings.ToLower(words[0])) {
		words = words[1:]
	}
	token := strings.Trim(strings.Join(words, ""), `"'`) // mail programs break long lines
	if token == "" {
		return "", cmdutil.Usagef("no JWT: pass it as an argument or on stdin")
	}
	return token, nil
}

func newCmdJWTVerify() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "verify",
		Args:        "[TOKEN]",
		Summary:     "verify a JWT",
		Description: "Without TOKEN, the JWT is read from stdin. Specify either --key or --jwks.",
		Examples:    []string{`chancery jwt verify --key web "$(cat token.jwt)"`},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "ask the cluster to verify the JWT against `KEY`").Complete(cmdutil.KeyNames),
			cmdutil.InputFile("jwks", "verify offline against the JWKS in `FILE`"),
		},
		Run: verifyJWT,
	}
}

func verifyJWT(s *cmdutil.Session) error {
	if (s.String("key") == "") == (s.String("jwks") == "") {
		return cmdutil.Usagef("specify either --key KEY or --jwks FILE")
	}
	token, err := givenToken(s)
	if err != nil {
		return err
	}
	if s.String("key") != "" {
		r, err := cmdutil.Call(s, func(c *client.Client, ctx context.Context, o ...client.Option) (*wire.Verification, error) {
			return c.Verify(ctx, s.String("key"), wire.VerifyRequest{Token: token}, o...)
		})
		if err != nil {
			return err
		}
		return verdict(s, r) // a JWT key has no certificate
	}
	set, err := readKeySet(s, s.String("jwks"))
	if err != nil {
		return err
	}
	claims, err := set.VerifyJWT(token, time.Now())
	if err != nil {
		return cmdutil.CheckFailedf("the JWT is not valid: %v", err)
	}
	return s.Print(output.View{
		Value: map[string]any{"valid": true, "kid": claims.KID, "typ": claims.Type, "claims": claims.Payload},
		Names: []string{claims.KID},
		Rows:  [][]string{{"token", "valid"}, {"kid", claims.KID}, {"typ", claims.Type}, {"claims", string(claims.Payload)}},
	})
}
