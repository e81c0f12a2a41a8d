package certcmd

import (
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdSSH returns the ssh command group.
func NewCmdSSH() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "ssh",
		Category: cmdutil.CategoryCertificates,
		Summary:  "issue, renew and revoke SSH certificates",
		Subcommands: []*cmdutil.Command{
			newCmdSSHSign(),
			newCmdSSHRenew(),
			newCmdSSHRevoke(),
		},
	}
}

func newCmdSSHSign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "sign",
		Args:    "KEY [FILE]",
		Summary: "issue an SSH user or host certificate",
		Description: `
			The command certifies the public key in FILE, and writes the certificate next to it, where
			ssh finds it. KEY is the SSH CA. If you may use only one, you can omit KEY and pass just the
			FILE. With --public-key instead of FILE, you must specify KEY, and --login or --host.

			By default, the certificate is for the Unix account with your Chancery user name, which the
			default profile always permits. Admins and operators may pass any account to --login. For
			a host certificate, pass --host.

			To set up logins, create a CA and export its public key, as in the last two examples. Copy
			people.pub to /etc/ssh on each server, add the line "TrustedUserCAKeys /etc/ssh/people.pub"
			to sshd_config, and reload sshd.

			Other users need the role signer:people. To have servers reject revoked
			certificates, run 'chancery consumer run' on them.`,
		Examples: []string{
			"chancery ssh sign ~/.ssh/id_ed25519.pub",
			"chancery ssh sign people ~/.ssh/id_ed25519.pub --login deploy",
			"chancery ssh sign hosts /etc/ssh/ssh_host_ed25519_key.pub --host web-1.example.com",
			"chancery key create people --purpose ssh --custody shared --no-escrow --owner it --reason logins",
			"chancery key export people --out people.pub",
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("public-key", "certify the SSH public key in `FILE`"),
			cmdutil.StringSlice("login", "make the certificate valid for the Unix account `USER`").DefaultText("your user name"),
			cmdutil.StringSlice("host", "certify the key for `HOST`, a name or IP address"),
			cmdutil.String("profile", "apply the SSH profile `PROFILE`").DefaultText("ssh-login with --login, ssh-host with --host").Complete(cmdutil.ProfileNames),
			ttlFlag().DefaultText("8h with --login, 30d with --host"),
			cmdutil.OutputFile("out", "write the certificate to `FILE`").DefaultText("NAME-cert.pub next to the public key"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Issued an SSH certificate for {name}",
		Run:      signSSH,
	}
}

func signSSH(s *cmdutil.Session) error {
	if err := refusePlan(s, !s.IsSet("public-key")); err != nil {
		return err
	}
	in := wire.SignSSH{Logins: s.StringSlice("login"), Hosts: s.StringSlice("host"), Profile: s.String("profile")}
	ca, file, err := sshArguments(s)
	switch hasNames := len(in.Logins)+len(in.Hosts) > 0; {
	case err != nil:
		return err
	case !hasNames && !hasDefaultLogin(s, file):
		return cmdutil.Usagef("specify --login for a user certificate or --host for a host certificate")
	case len(in.Logins) > 0 && len(in.Hosts) > 0:
		return cmdutil.Usagef("--login cannot be combined with --host")
	}
	if err := lifecycle.CheckSSHNames(in.Logins, in.Hosts); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	b, err := s.ReadFile(file, cmdutil.MaxSSHFile)
	if err != nil {
		return err
	}
	key, err := userinput.SSHPublicKey(file, b)
	if err != nil {
		return err
	}
	out := s.String("out")
	if out == "" {
		if file == "-" {
			return cmdutil.Usagef("--out is required when the public key is read from stdin")
		}
		out = strings.TrimSuffix(file, ".pub") + "-cert.pub"
	}
	if cmdutil.SameFile(file, out) {
		return cmdutil.Usagef("%s is the public key: choose another file for the certificate", out)
	}
	if err := s.ProtectKeys(out); err != nil {
		return err
	}
	if _, err := s.OutputFormat(out, fileformat.OpenSSH); err != nil {
		return err
	}
	if err := cmdutil.CheckReplaceable(out); err != nil {
		return err
	}
	if in.TTL, err = s.Milliseconds("ttl"); err != nil {
		return err
	}
	in.PublicKey = string(ssh.MarshalAuthorizedKey(key))
	if ca, err = completeSSHRequest(s, ca, &in); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	cert, err := c.SignSSH(s.Ctx, ca, in, s.ChangeOptions()...)
	if err != nil {
		return err
	}
	if err := replace(s, out, []byte(cert.Certificate)); err != nil {
		return unwrittenCertificate(cert.Serial, err)
	}
	if out == "-" {
		s.Announce(sshView(s, cert, out).Summary)
		return nil
	}
	return s.Print(sshView(s, cert, out))
}

func sshView(s *cmdutil.Session, cert *wire.SSHCertificate, file string) output.View {
	v := output.View{Value: cert, Names: []string{cert.Serial}}
	v.AddField("serial", cert.Serial)
	v.AddField("file", file)
	v.AddField("logins", strings.Join(cert.Logins, " "))
	v.AddField("hosts", strings.Join(cert.Hosts, " "))
	v.AddField("key", cert.Key+", instance of "+cert.Node)
	v.AddField("valid", output.Time(cert.NotBefore)+" to "+output.Time(cert.NotAfter))
	v.AddField("profile", cert.Profile)
	names := shortList(cert.Hosts)
	if len(cert.Logins) > 0 {
		names = output.Plural(len(cert.Logins), "the login ", "the logins ") + shortList(cert.Logins)
	}
	v.Summary = issuedSummary(s, names, cert.NotAfter)
	v.Summary.AddField("Certificate", fileName(file))
	if cert.Unstored {
		v.AddField("stored", "no; keep the file to revoke it")
		v.Summary.Note(unstoredNote)
	}
	return v
}

func newCmdSSHRevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "revoke",
		Args:    "FILE",
		Summary: "revoke an SSH certificate",
		Description: `
			Servers reject the certificate once they have fetched the updated revocation list.

			If the cluster has no record of the certificate, you need the admin or operator role on
			the CA key. Chancery then revokes the serial number, which also affects any other
			certificate from that CA with the same number. If the serial number is 0, Chancery
			revokes by the certificate's key ID field instead.`,
		Examples: []string{"chancery ssh revoke ~/.ssh/id_ed25519-cert.pub --reason keyCompromise"},
		Flags: []cmdutil.Flag{
			cmdutil.RevocationReasonFlag().Default(string(lifecycle.Unspecified)),
			cmdutil.CommentFlag(),
		},
		Mutates:  true,
		Sentence: "Revoked {name}",
		Run:      revokeSSH,
	}
}

func revokeSSH(s *cmdutil.Session) error {
	cert, err := readSSHCertificate(s, s.Arg(0))
	if err != nil {
		return err
	}
	in := wire.RevokeCertificates{Comment: s.String("comment")}
	if in.Reason, err = s.RevocationReason(); err != nil {
		return err
	}
	var sel selection
	if err := sel.addSSH(s, cert); err != nil {
		return err
	}
	in.Issuer, in.Serials, in.Certificates = sel.fields()
	op, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).RevokeCertificates, in), operation.WaitOptions(s, wire.Committed)...)
	return finishNaming(s, sel, op, err)
}

func (sel selection) hasSSH() bool {
	return len(sel.untrackedSSH) > 0 || slices.ContainsFunc(sel.rows, func(c *wire.Certificate) bool { return c.SSH != "" })
}

// addSSH looks up the record of a certificate by the serial number in its key ID.
func (sel *selection) addSSH(s *cmdutil.Session, cert *ssh.Certificate) error {
	if serial, err := pki.ParseSSHKeyID(cert.KeyId); err == nil && serial.SSH() == cert.Serial {
		switch row, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Certificate, serial.String())); {
		case needsFile(row, err):
		case err != nil:
			return err
		case strings.HasPrefix(row.SSH, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(cert)))): // anyone can copy a key ID
			return sel.addRow(row)
		}
	}
	sel.untrackedSSH = append(sel.untrackedSSH, cert)
	return nil
}
