package authcmd

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdPrincipal returns the principal command group.
func NewCmdPrincipal() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "principal",
		Category: cmdutil.CategoryAccess,
		Summary:  "manage users, services and their roles",
		Subcommands: []*cmdutil.Command{
			newCmdPrincipalAdd(),
			newCmdPrincipalGrant(),
			newCmdPrincipalUngrant(),
			newCmdPrincipalList(),
			newCmdPrincipalShow(),
			newCmdPrincipalRevoke(),
		},
	}
}

func newCmdPrincipalGrant() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "grant",
		Args:     "NAME",
		Summary:  "add roles, credentials or certificate names to a principal",
		Examples: []string{"chancery principal grant carol --role 'signer:release-*'", "chancery principal grant web --dns www.corp.test"},
		Flags:    append(grantFlags("add"), ssoOnlyFlag()),
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Granted access to {name}",
		Run:      editPrincipal(wire.AddPrincipal{Add: true}),
	}
}

func newCmdPrincipalUngrant() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "ungrant",
		Args:    "NAME",
		Summary: "remove roles, credentials or certificate names from a principal",
		Description: `
			If a credential was stolen, add --compromised. If the removal needs approval, one approval
			removes the credential and reports it, and the credential works until then. To end the access
			at once, run 'chancery principal revoke NAME --compromised'.`,
		Examples: []string{"chancery principal ungrant carol --role operator", "chancery principal ungrant carol --ssh-key stolen.pub --compromised"},
		Flags:    append(grantFlags("remove"), compromisedFlag(), cmdutil.Bool("sso-only", "allow credentials other than single sign-on again")),
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Removed access from {name}",
		Run:      editPrincipal(wire.AddPrincipal{Take: true}),
	}
}

func newCmdPrincipalList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list principals",
		Examples: []string{"chancery principal list"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Principals, output.View{Columns: 4, Header: []string{"NAME", "KIND", "ROLES", "STATE", "TOKENS", "SSH KEYS", "CERTS", "CREATED"}}, func(p wire.Principal) []string {
			return []string{p.Name, string(p.Kind), strings.Join(p.Roles, " "), revokedText(p.RevokedAt), fmt.Sprint(p.Tokens), fmt.Sprint(len(p.SSHKeys)),
				fmt.Sprint(len(p.Certs)), output.Time(p.Created.At)}
		}),
	}
}

func newCmdPrincipalShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a principal's roles and credentials",
		Examples: []string{"chancery principal show carol"},
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Run:      showPrincipal,
	}
}

func showPrincipal(s *cmdutil.Session) error {
	p, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Principal, s.Arg(0)))
	if err != nil {
		return err
	}
	stored, err := readNames(s, p.Name)
	if err != nil {
		return err
	}
	names := stored.names
	v := output.View{Names: []string{p.Name}, Value: struct {
		*wire.Principal
		DNS  []string `json:"dns,omitempty"`
		IPs  []string `json:"ips,omitempty"`
		URIs []string `json:"uris,omitempty"`
	}{p, names.DNS, names.IPs, names.URIs}}
	v.AddField("principal", p.Name)
	v.AddField("kind", string(p.Kind))
	v.AddField("state", revokedText(p.RevokedAt))
	if p.Team != "" {
		v.AddField("team", p.Team)
	}
	for _, r := range p.Roles {
		v.AddField("role", r)
	}
	for _, k := range p.SSHKeys {
		v.AddField("ssh key", k)
	}
	for _, k := range p.Certs {
		v.AddField("certificate", k)
	}
	for _, i := range p.JWTs {
		v.AddField("token of", i)
	}
	for _, i := range p.ExactJWTs {
		v.AddField("exact match", i)
	}
	if p.SSOOnly {
		v.AddField("login", "single sign-on only")
	}
	v.AddField("live tokens", fmt.Sprint(p.Tokens))
	v.AddField("created", output.Time(p.Created.At)+" by "+p.Created.By)
	v.AddField("certificate names", strings.Join(principalnames.All(names), " "))
	return s.Print(v)
}

func newCmdPrincipalRevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "revoke",
		Args:     "NAME",
		Summary:  "revoke a principal and its API tokens permanently",
		Examples: []string{"chancery principal revoke carol", "chancery principal revoke carol --compromised"},
		Flags: []cmdutil.Flag{
			compromisedFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Revoked principal {name}",
		Run:      runPrincipalRevoke,
	}
}

func runPrincipalRevoke(s *cmdutil.Session) error {
	return removeThenRevoke(s, cmdutil.WithArg((*client.Client).RevokePrincipal, s.Arg(0)), wire.IllegalTransition, []lifecycle.Source{lifecycle.FromPrincipal.Of(s.Arg(0))})
}

func revokedText(at wire.Time) string {
	if at == 0 {
		return "live"
	}
	return "revoked " + output.Time(at)
}

func newCmdPrincipalAdd() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "add",
		Args:    "NAME",
		Summary: "add a user or service",
		Description: `
			With --dns, --ip or --uri, the principal may request TLS server and client certificates for
			exactly those names, from every issuer on which it has the signer role. The names are
			stored in the profile principal-NAME, which only an admin of all keys can change.

			With --context-out, the command also creates an API token. Copy that file to the service's
			machine, and pass its path to --context.

			A team lead, who has a role such as admin:pay-*, can add service accounts with names that
			match that pattern. They can have the lead's own roles, except admin, operator and approver.`,
		Examples: []string{
			"chancery principal add carol --ssh-key carol.pub --role operator",
			"chancery principal add ci-bot --role signer:ci",
			"chancery principal add web --role signer:corp --dns web.corp.test --context-out web.context",
			"chancery principal add ci-job --role signer:ci --jwt 'github repository_id=123 ref=refs/heads/main'",
			"chancery principal add dana --role admin --jwt 'corp sub=00u1' --ssh-key dana.pub --sso-only",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.Enum("kind", "set the principal's `KIND`", lifecycle.Person, lifecycle.Service).
				Lenient().DefaultText("person with --ssh-key, otherwise service"),
			cmdutil.Bool("replace", "replace all roles, credentials and certificate names of an existing principal"),
			ssoOnlyFlag(),
			cmdutil.ContextOutFlag(),
			cmdutil.String("ttl", "expire the API token of --context-out after `DURATION`, such as 8h or 30d").DefaultText("30d"),
		}, grantFlags("add")),
		Complete: []cmdutil.Completer{cmdutil.PrincipalNames},
		Mutates:  true,
		Sentence: "Added principal {name}",
		Run:      addPrincipal,
	}
}

func addPrincipal(s *cmdutil.Session) error {
	p := wire.AddPrincipal{Kind: lifecycle.PrincipalKind(s.String("kind")), Replace: s.Bool("replace")}
	if err := namePrincipal(s, &p); err != nil {
		return err
	}
	if p.Kind == "" {
		if p.Kind = lifecycle.Service; len(p.SSHKeys) > 0 {
			p.Kind = lifecycle.Person
		}
	}
	if p.Replace {
		s.Sentence = "Replaced principal {name}"
	}
	names, err := certificateNames(s)
	if err != nil {
		return err
	}
	err = changePrincipal(s, p, names)
	if wire.CodeOf(err) != wire.AlreadyExists || p.Replace {
		return err
	}
	// The code also covers a revoked name, and a certificate key that another principal has.
	if old, lookupErr := s.Conn.Principal(s.Ctx, p.Name); lookupErr != nil || old.RevokedAt != 0 {
		return err
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: "choose another name, or add to the existing principal: chancery principal grant " + p.Name + " --role ROLE"}, Cause: err}
}

// grantRequest sends p, and then warns about roles for a single key that does not exist. They are
// valid, because the key may be created later.
func grantRequest(s *cmdutil.Session, p wire.AddPrincipal) cmdutil.Request[*wire.Operation] {
	return func(c *client.Client, ctx context.Context, o ...client.Option) (*wire.Operation, error) {
		op, err := c.AddPrincipal(ctx, p, o...)
		if err != nil {
			return op, err
		}
		if !p.Take {
			warnAboutMissingKeys(s, op, p.Roles)
		}
		return op, nil
	}
}

func warnAboutMissingKeys(s *cmdutil.Session, op *wire.Operation, roles []string) {
	var missing []string
	for _, role := range roles {
		_, key, scoped := strings.Cut(role, ":")
		if !scoped || strings.Contains(key, "*") || !s.KeyIsMissing(key) {
			continue
		}
		warning := fmt.Sprintf("found no key named %q: the role %s will apply to any key that gets this name", key, role)
		if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
			op.Warnings = append(op.Warnings, warning)
		}
		s.Receiptf("%s", warning)
		missing = append(missing, role)
	}
	if len(missing) > 0 && s.IsText() {
		op.Warnings = append(op.Warnings, fmt.Sprintf("No key matches %s yet. The %s will apply to any key that gets the name.",
			output.List(missing), output.Plural(len(missing), "role", "roles")))
	}
}

// editPrincipal returns the command `grant` or `ungrant`, depending on p.
func editPrincipal(p wire.AddPrincipal) func(*cmdutil.Session) error {
	return func(s *cmdutil.Session) error {
		p := p
		if err := namePrincipal(s, &p); err != nil {
			return err
		}
		names, err := certificateNames(s)
		if err != nil {
			return err
		}
		if isEmptyEdit(p) && names.Empty() {
			return cmdutil.Usagef("specify at least one of --role, --ssh-key, --cert-of, --jwt and --sso-only, or a name with --dns, --ip or --uri")
		}
		s.Sentence = editSentence(p, names)
		if !s.Bool("compromised") {
			return changePrincipal(s, p, names)
		}
		if !names.Empty() {
			return cmdutil.Usagef("--compromised applies only to credentials: remove --dns, --ip and --uri in a separate command")
		}
		return ungrantCompromised(s, p)
	}
}

// isEmptyEdit reports whether p is a grant or ungrant of no role and no credential.
func isEmptyEdit(p wire.AddPrincipal) bool {
	return (p.Add || p.Take) && len(p.Roles)+len(p.SSHKeys)+len(p.Certs)+len(p.JWTs) == 0 && !p.SSOOnly
}

// shortRoles writes the roles for all keys as users type them: auditor instead of auditor:*.
func shortRoles(roles []string) []string {
	short := make([]string, len(roles))
	for i, role := range roles {
		short[i] = strings.TrimSuffix(role, ":*")
	}
	return short
}

// editSentence states what a grant or ungrant changes.
func editSentence(p wire.AddPrincipal, names pki.Names) cmdutil.Sentence {
	var parts []string
	if len(p.Roles) > 0 {
		parts = append(parts, output.Plural(len(p.Roles), "the role ", "the roles ")+output.List(shortRoles(p.Roles)))
	}
	if n := len(p.SSHKeys); n > 0 {
		parts = append(parts, output.Count(n, "SSH key"))
	}
	if n := len(p.Certs); n > 0 {
		parts = append(parts, output.Count(n, "client certificate"))
	}
	if n := len(p.JWTs); n > 0 {
		parts = append(parts, output.Count(n, "JWT rule"))
	}
	if all := principalnames.All(names); len(all) > 0 {
		parts = append(parts, output.Plural(len(all), "the certificate name ", "the certificate names ")+output.List(all))
	}
	if p.SSOOnly {
		parts = append(parts, "the limit to single sign-on")
	}
	if p.Take {
		return cmdutil.Sentence("Removed " + output.List(parts) + " from {name}")
	}
	return cmdutil.Sentence("Added " + output.List(parts) + " to {name}")
}

// namePrincipal reads the name, roles and keys from the command line.
func namePrincipal(s *cmdutil.Session, p *wire.AddPrincipal) error {
	p.Name, p.Comment, p.SSOOnly = s.Arg(0), s.String("comment"), s.Bool("sso-only")
	if err := lifecycle.CheckPrincipalName(p.Name); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	for _, r := range s.StringSlice("role") {
		role, keys, narrow := strings.Cut(strings.TrimSpace(r), ":")
		if word, known := userinput.Word(role, cmdutil.Strings(lifecycle.Roles)...); known {
			role = word
		}
		if narrow {
			role += ":" + strings.TrimSpace(keys)
		}
		g, err := lifecycle.ParseGrant(role)
		if err != nil {
			return cmdutil.Usagef("--role %s: %v", r, err)
		}
		p.Roles = append(p.Roles, g.String())
	}
	for _, text := range s.StringSlice("jwt") {
		i, err := lifecycle.ParseRule(text)
		if err != nil {
			return cmdutil.Usagef("--jwt: %v", err)
		}
		p.JWTs = append(p.JWTs, i.Rule())
	}
	for _, f := range s.StringSlice("ssh-key") {
		lines, err := sshKeyLines(s, f)
		if err != nil {
			return err
		}
		p.SSHKeys = append(p.SSHKeys, lines...)
	}
	for _, f := range s.StringSlice("cert-of") {
		hash, cert, err := readCertOf(s, f)
		if err != nil {
			return err
		}
		if cert != nil && !sshsign.Supports(cert.PublicKey) && !p.Take && len(p.SSHKeys) == 0 && slices.Contains(p.Roles, clusterAdmin) {
			s.Notef("warning: the key of %s is neither P-256 nor Ed25519, so it cannot sign changes. Also run: chancery principal grant %s --ssh-key FILE", f, p.Name)
		}
		p.Certs = append(p.Certs, hash)
	}
	return nil
}

// sshKeyLines reads public keys as authorized_keys lines. It refuses a private key, so that
// it is not sent to the cluster.
func sshKeyLines(s *cmdutil.Session, file string) ([]string, error) {
	b, err := s.ReadFile(file, cmdutil.MaxSSHFile)
	if errors.Is(err, userinput.ErrEmpty) {
		return nil, cmdutil.Usagef("%v", err)
	} else if err != nil {
		return nil, err
	}
	text, err := userinput.Text(file, b)
	if err != nil {
		return nil, err
	}
	switch {
	case strings.Contains(text, "PRIVATE KEY"), strings.Contains(text, "PuTTY-User-Key-File"):
		return nil, cmdutil.Usagef("%s is a private key: give its .pub file", file)
	case strings.Contains(text, "BEGIN SSH2 PUBLIC KEY"):
		return nil, cmdutil.Usagef("%s is in PuTTY format; to convert it: ssh-keygen -i -f %s", file, shell.Quote(file))
	}
	var out []string
	for line := range strings.Lines(text) {
		if line = strings.Trim(strings.TrimSpace(line), `"'`); line != "" && line[0] != '#' {
			out = append(out, line)
		}
	}
	if len(out) == 0 {
		return nil, cmdutil.Usagef("%s holds no public key", file)
	}
	return out, nil
}

// readCertOf returns the SHA-256 of a certificate's public key. The argument is a file, or the
// hash itself, in which case cert is nil.
func readCertOf(s *cmdutil.Session, word string) (hash string, cert *x509.Certificate, err error) {
	if raw := cmdutil.DecodeHex(strings.TrimSpace(word)); len(raw) == sha256.Size {
		return hex.EncodeToString(raw), nil, nil
	}
	if cert, err = s.ReadClientCertificate(word); err != nil {
		return "", nil, err
	}
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:]), cert, nil
}

var clusterAdmin = lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"}.String()

func ssoOnlyFlag() cmdutil.Flag {
	return cmdutil.Bool("sso-only", "allow login only with single sign-on; this revokes the principal's API tokens, ACME accounts and client certificates")
}

func grantFlags(verb string) []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.StringSlice("role", verb+" `ROLE`, such as signer (for all keys) or signer:ci-* (for matching keys)").
			Complete(cmdutil.Words(lifecycle.Roles...)),
		cmdutil.StringSlice("dns", verb+" permission to request certificates for the DNS `NAME`").List(),
		cmdutil.StringSlice("ip", verb+" permission to request certificates for the IP `ADDRESS`").List(),
		cmdutil.StringSlice("uri", verb+" permission to request certificates for `URI`, such as a SPIFFE ID"),
		cmdutil.InputFiles("ssh-key", verb+" the SSH public key in `FILE`, used for login and approvals"),
		cmdutil.StringSlice("jwt",
			verb+" an `IDENTITY` that logs in with a JWT; write it as 'PROVIDER CLAIM=VALUE', such as 'github repository_id=123 ref=refs/tags/v*'"),
		cmdutil.InputFiles("cert-of", verb+" a client certificate; `CERT` is a file, or the SHA-256 of the public key in hex"),
		cmdutil.CACertFlag(),
		cmdutil.ProposalCommentFlag(),
		operation.FenceOrApprovalWaitFlag(),
		operation.BreakGlassFlag(),
	}
}
