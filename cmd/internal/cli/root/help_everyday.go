package root

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// everydayCommands is what the first help page lists on a terminal. The texts say what a new user
// needs each command for, so they differ from the commands' summaries.
var everydayCommands = []cmdutil.TermList{
	{Heading: "Certificates", Terms: []cmdutil.Term{
		{Name: "cert issue", Text: "get a TLS certificate; with --daemon, keep it renewed"},
		{Name: "cert list", Text: "list certificates and when they expire"},
		{Name: "cert revoke", Text: "revoke a certificate"},
		{Name: "issuer create", Text: "create a certificate authority (CA)"},
		{Name: "ssh sign", Text: "get a certificate for an SSH login"},
	}},
	{Heading: "Signing", Terms: []cmdutil.Term{
		{Name: "key create", Text: "create a key that signs files, JWTs or SSH certificates"},
		{Name: "key export", Text: "print public keys, such as for OpenSSL or sshd"},
		{Name: "key rotate", Text: "create a new version of a key or CA"},
		{Name: "sign", Text: "sign a file"},
		{Name: "verify", Text: "verify a file's signature"},
	}},
	{Heading: "Access and cluster", Terms: []cmdutil.Term{
		{Name: "principal add", Text: "add a user or service, with its roles and DNS names"},
		{Name: "login", Text: "log in with single sign-on or an SSH key"},
		{Name: "status", Text: "show the cluster's health, and how to fix any problems"},
		{Name: "console", Text: "open the web console"},
		{Name: "dev", Text: "run a local cluster; with --demo, it has a CA"},
	}},
}

const everydayFooter = `
EXAMPLES:
   chancery cert issue web.test
   chancery principal add web --role signer:corp --dns web.corp.test \
      --context-out web.context
   chancery sign release --in app.tar --out app.sig

LEARN MORE:
   chancery help examples    TLS, mutual TLS, SSH and file signing, step by step
   chancery help all         all commands and global options
   chancery COMMAND --help   a command's options and examples
`

// everydayPage renders the top-level help for the text format. It fits in 80 columns.
func everydayPage(root *cmdutil.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\nUSAGE:\n%schancery COMMAND [options]\n", sentence(root.Summary), helpIndent)
	for _, section := range everydayCommands {
		fmt.Fprintf(&b, "\n%s:\n", strings.ToUpper(section.Heading))
		for _, term := range section.Terms {
			if findCommand(root, strings.Fields(term.Name)) != nil { // some builds have no server commands
				fmt.Fprintf(&b, "%s%-15s%s\n", helpIndent, term.Name, term.Text)
			}
		}
	}
	return b.String() + everydayFooter
}

func newCmdHelpAll() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "all",
		Summary:  "list all commands and global options",
		Examples: []string{"chancery help all"},
		RunLocal: func(c *cli.Context) error {
			return printHelp(c.App.Writer, "", newCmdRoot())
		},
	}
}

func newCmdHelpExamples() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "examples",
		Summary:  "show the steps for TLS, mutual TLS, an SSH login and a signed file",
		Examples: []string{"chancery help examples"},
		RunLocal: func(c *cli.Context) error {
			_, err := io.WriteString(c.App.Writer, examplesPage)
			return err
		},
	}
}

// examplesPage fits in 80 columns. TestHelpExamples runs its indented lines.
const examplesPage = `Run these commands as an admin, except those with --context. A context file has
all that a user or service needs to connect, so copy it to their machine, and
keep it secret.

TLS WITH RENEWAL:
For a trial, create a CA. If you have one, use its name instead of corp.
   chancery issuer create corp --owner pki@example.com --reason 'internal TLS'
Permit the service its name. On its machine, get a certificate and renew it.
   chancery principal add web --role signer:corp --dns web.corp.test \
      --context-out web.context
   chancery --context ./web.context cert issue web.corp.test \
      --root-out root.pem --daemon --exec 'systemctl reload nginx'

MUTUAL TLS:
Do the same for the second service. Each presents its NAME.pem and NAME.key, as
a server or as a client, and verifies the other with root.pem.
   chancery principal add api --role signer:corp --dns api.corp.test \
      --context-out api.context
   chancery --context ./api.context cert issue api.corp.test \
      --root-out root.pem --daemon

SSH LOGIN:
Create an SSH CA. Set TrustedUserCAKeys in sshd_config to a copy of people.pub.
   chancery key create people --purpose ssh \
      --owner it@example.com --reason 'server logins'
   chancery key export people --out people.pub
A user gets a certificate for the account of the same name, and ssh finds it.
   chancery principal add carol --role signer:people --context-out carol.context
   chancery --context ./carol.context ssh sign ~/.ssh/id_ed25519.pub

SIGN A FILE THAT OPENSSL VERIFIES:
All nodes have the same key, as OpenSSL expects.
   chancery key create release --purpose artifact \
      --owner release@example.com --reason 'sign releases'
   chancery key export release --out release.pem
   chancery principal add ci --role signer:release --context-out ci.context
   chancery --context ./ci.context sign release --in app.tar --out app.sig
   openssl dgst -sha256 -verify release.pem -signature app.sig app.tar
`
