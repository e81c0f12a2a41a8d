package authcmd

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdLogin returns the login command.
func NewCmdLogin() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "login",
		Category: cmdutil.CategoryAccess,
		Summary:  "log in with an SSH key",
		Description: `
			The command signs a challenge and saves an API token that expires within eight hours.
			If the cluster requires signed changes, commands that use this token sign with the same key.`,
		Examples: []string{"chancery login --ssh-key ~/.ssh/id_ed25519"},
		Flags: []cmdutil.Flag{
			sshKeyFlag().Required(),
			cmdutil.String("principal", "log in as `PRINCIPAL`").
				DefaultText("the SSH key's owner").Complete(cmdutil.PrincipalNames),
			cmdutil.OutputFile("out", "write the API token to `FILE` with mode 0600").DefaultText("the context's token file"),
		},
		Run: login,
	}
}

func login(s *cmdutil.Session) error {
	out, keep, err := loginTarget(s)
	if err != nil {
		return err
	}
	if err := s.ProtectKeys(out); err != nil {
		return err
	}
	signer, err := s.OpenSSHKey(s.String("ssh-key"))
	if err != nil {
		return err
	}
	defer signer.Close()
	// A login needs no credential, and the cluster would refuse an expired one.
	s.Profile.Cert, s.Profile.CertKey, s.Profile.TokenFile = "", "", ""
	c, err := s.Client()
	if err != nil {
		return err
	}
	who := wire.ChallengeRequest{Principal: s.String("principal")}
	if who.Principal == "" {
		who.Fingerprint = ssh.FingerprintSHA256(signer.PublicKey())
	}
	l, err := c.Login(s.Ctx, who, signWith(signer))
	if err != nil {
		return err
	}
	if err := errors.Join(writePrivate(out, []byte(l.Token+"\n")), keep()); err != nil {
		return err
	}
	if err := cmdutil.StoreSigningKey(out, s.String("ssh-key")); err != nil {
		s.Notef("warning: cannot store the key's path, so signed changes need --sign-as or ssh-agent: %v", err)
	}
	l.Token = "" // it is only in the file
	s.Notef("logged in as %s until %s; the token is in %s", l.Principal, output.Time(l.ExpiresAt), out)
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(output.View{Value: l})
	}
	return nil
}

// loginTarget returns where to write the token: --out, the token file of the flags or the
// context, or a new file in the configuration directory. For a new file, keep adds it to the
// context.
func loginTarget(s *cmdutil.Session) (out string, keep func() error, err error) {
	nothing := func() error { return nil }
	if out := cmp.Or(s.String("out"), s.Profile.TokenFile); out != "" {
		return out, nothing, nil
	}
	dir, err := config.Dir()
	if err != nil {
		return "", nil, err
	}
	all, err := config.Load()
	if err != nil {
		return "", nil, err
	}
	name := cmp.Or(s.String("context"), os.Getenv("CHANCERY_CONTEXT"), all.Current)
	p, known := all.Contexts[name]
	if !known {
		return "", nil, cmdutil.Usagef("no file for the API token: specify --out FILE, or create a context first: chancery context add NAME --addr ... --ca ...")
	}
	p.Cert, p.CertKey, p.TokenFile = "", "", filepath.Join(dir, "token-"+name)
	all.Contexts[name] = p
	return p.TokenFile, func() error { return cmdutil.SaveContexts(all) }, nil
}

// signWith returns a function that signs like `ssh-keygen -Y sign`.
func signWith(key ssh.Signer) func(namespace string, text []byte) (string, error) {
	return func(namespace string, text []byte) (string, error) {
		signature, err := sshsign.Sign(key, namespace, text)
		return string(signature), err
	}
}

func sshKeyFlag() cmdutil.Flag {
	return cmdutil.InputFile("ssh-key", "sign with the SSH private key in `FILE`; pass a .pub file to use ssh-agent")
}
