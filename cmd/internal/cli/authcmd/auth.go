package authcmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdAuth returns the auth command group.
func NewCmdAuth() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "auth",
		Category: cmdutil.CategoryAccess,
		Summary:  "show your identity and permissions, or renew your credential",
		Subcommands: []*cmdutil.Command{
			newCmdAuthWhoami(),
			newCmdAuthRenew(),
			newCmdAuthCanI(),
		},
	}
}

func newCmdAuthWhoami() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "whoami",
		Summary:  "show your identity and roles",
		Examples: []string{"chancery auth whoami"},
		Run:      runAuthWhoami,
	}
}

func runAuthWhoami(s *cmdutil.Session) error {
	w, err := cmdutil.Call(s, (*client.Client).WhoAmI)
	if err != nil {
		return err
	}
	v := output.View{Value: w, Names: []string{w.Principal}}
	v.AddField("principal", w.Principal)
	v.AddField("kind", string(w.Kind))
	v.AddField("roles", strings.Join(w.Roles, " "))
	v.AddField("by", strings.TrimSpace(w.Via+" "+string(w.TokenID)+of(w.IDP)))
	v.AddField("until", output.Time(w.ExpiresAt))
	v.AddField("cluster", w.Cluster)
	v.AddField("node", w.Node)
	if w.Person != "" {
		v.AddField("person", w.Person)
	}
	if w.PersonSub != "" {
		v.AddField("sub", string(w.PersonSub))
	}
	v.Summary = identitySummary(w)
	return s.Print(v)
}

func identitySummary(w *wire.WhoAmI) *output.Summary {
	summary := &output.Summary{Status: output.Done, Sentence: fmt.Sprintf("You are %s, a %s in cluster %s.", w.Principal, w.Kind, w.Cluster)}
	summary.AddField("Roles", cmp.Or(strings.Join(shortRoles(w.Roles), ", "), "none"))
	credential := strings.TrimSpace(w.Via + " " + string(w.TokenID) + of(w.IDP))
	if w.ExpiresAt != 0 {
		credential += ", expires " + output.Relative(w.ExpiresAt.Time())
	}
	summary.AddField("Credential", credential)
	summary.AddField("Person", w.Person)
	summary.AddField("Subject", string(w.PersonSub))
	return summary
}

func newCmdAuthCanI() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "can-i",
		Args:    "VERB [KEY] ...",
		Summary: "check whether you have permission to run a command",
		Description: `
			VERB is the name of a command, such as 'sign' or 'node remove'. The exit code is 1 if
			permission is denied.`,
		Examples: []string{
			"chancery auth can-i sign ci",
			"chancery auth can-i node remove || echo 'ask an admin'",
		},
		Complete: []cmdutil.Completer{commandNames, cmdutil.KeyNames},
		Run:      runAuthCanI,
	}
}

func runAuthCanI(s *cmdutil.Session) error {
	d, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).CanI, verbAndKey(s.Args().Slice())))
	var refused *wire.Error
	if errors.As(err, &refused) && refused.Code == wire.Invalid { // the node does not know the verb, so this is a usage error and not a "no"
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Exit: cmdutil.ExitUsage}, Cause: err}
	}
	if err != nil {
		return err
	}
	v := output.View{Value: d, Names: []string{output.YesNo(d.Allowed)}}
	v.AddField("allowed", output.YesNo(d.Allowed))
	v.AddField("by", string(d.Grant))
	v.AddField("why", d.Why)
	if d.Allowed {
		v.Summary = &output.Summary{Status: output.Done, Sentence: "Yes: " + d.Why + "."}
		return s.Print(v)
	}
	if s.IsText() { // the error says it all
		return wire.Errorf(wire.Denied, "no: %s", d.Why)
	}
	return errors.Join(s.Print(v), wire.Errorf(wire.Denied, "no: %s", d.Why))
}

func newCmdAuthRenew() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "renew",
		Summary: "renew your client certificate or API token",
		Description: `
			The command replaces the certificate file and keeps the private key. You can renew a
			certificate for up to 30 days after it expires.

			If you are an admin with an API token, it replaces the token in its file with a new one. That
			token has a signing key, unless you have an SSH key or an upgrade has not raised the cluster's
			format yet. The former token stays valid. If the command was interrupted, run it again.`,
		Examples: []string{"chancery auth renew"},
		Flags: []cmdutil.Flag{
			cmdutil.String("ttl", "expire the new API token after `DURATION`, such as 8h or 90d").DefaultText("30d"),
		},
		Sentence: "Renewed the credential of {name}",
		Run:      renewCredential,
	}
}

// renewCredential replaces the certificate file and keeps the key.
func renewCredential(s *cmdutil.Session) error {
	if s.Profile.Cert == "" && s.Profile.TokenFile != "" {
		return renewToken(s)
	}
	if s.Profile.Cert == "" {
		return cmdutil.Usagef("no credential is configured: specify --cert and --cert-key, --token-file, or a context that has them")
	}
	if s.IsSet("ttl") {
		return cmdutil.Usagef("--ttl applies only to an API token, and you use a client certificate")
	}
	format, err := s.OutputFormat(s.Profile.Cert, fileformat.PEM, fileformat.DER)
	if err != nil {
		return err
	}
	made, err := cmdutil.Call(s, (*client.Client).RenewCredential)
	if err != nil {
		return err
	}
	if err := s.WritePEMAs(s.Profile.Cert, format, []byte(made.Certificate)); err != nil {
		return err
	}
	v := output.View{Value: made, Names: []string{made.Principal}}
	v.AddField("principal", made.Principal)
	v.AddField("certificate", s.Profile.Cert)
	v.AddField("until", output.Time(made.ExpiresAt))
	v.Summary = s.Summary(made.Principal)
	v.Summary.AddSentence("It expires " + output.Relative(made.ExpiresAt.Time()) + ".")
	v.Summary.AddField("Certificate", s.Profile.Cert)
	return s.Print(v)
}

// verbAndKey splits the arguments into a verb and a key name. A verb may have several words,
// with or without quotes.
func verbAndKey(words []string) wire.CanI {
	for n := len(words); n > 0; n-- {
		if verb := strings.Join(words[:n], " "); access.Named(verb) != nil {
			return wire.CanI{Verb: verb, Key: strings.Join(words[n:], " ")}
		}
	}
	return wire.CanI{Verb: strings.Join(words, " ")} // the node suggests similar verbs
}

func commandNames() (names []string) {
	for _, row := range access.Table {
		names = append(names, row.Words...)
	}
	return names
}
