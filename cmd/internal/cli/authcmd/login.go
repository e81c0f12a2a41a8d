package authcmd

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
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
		Summary:  "log in with single sign-on or an SSH key",
		Description: `
			With --sso, the command opens your identity provider in $BROWSER or the default browser,
			and saves the login in the context. Later commands refresh it until you run 'chancery
			logout' or the provider ends it. If you pass --sign-as, they also use that key when the
			cluster requires a signed change.

			With --ssh-key, the command signs a challenge and saves an API token that expires within
			eight hours. If the cluster requires signed changes, commands that use this token sign
			with the same key. If several principals have the key, select one with --principal.
			Otherwise the node picks one.`,
		Examples: []string{
			"chancery login --sso corp",
			"chancery login --sso corp --device --principal dana",
			"chancery login --ssh-key ~/.ssh/id_ed25519",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("sso", "log in at the identity provider `NAME`").Complete(loginProviderNames),
			cmdutil.Bool("device", "print a code to enter on another device, instead of opening a browser for --sso"),
			cmdutil.Int("callback-port", "receive the browser's redirect for --sso on `PORT` of 127.0.0.1", 0).DefaultText("a free port"),
			sshKeyFlag(),
			cmdutil.String("principal", "log in as `PRINCIPAL`").
				DefaultText("the only one that matches").Complete(cmdutil.PrincipalNames),
			cmdutil.OutputFile("out", "write the API token to `FILE` with mode 0600").DefaultText("the context's token file"),
		},
		Sentence: "Logged in as {name}",
		Run:      login,
	}
}

var loginProviderNames = cmdutil.ListCompleter((*client.Client).LoginProviders, func(p wire.LoginProvider) string { return p.Name })

func login(s *cmdutil.Session) error {
	switch {
	case s.ContextFile() != "":
		return cmdutil.Usagef("%s is a context file, which has its own token: to log in, select a saved context, or create one with chancery context add", s.ContextFile())
	case s.IsSet("sso") && s.IsSet("ssh-key"):
		return cmdutil.Usagef("--sso cannot be combined with --ssh-key; to sign changes with that key, pass it to --sign-as")
	case s.IsSet("sso"):
		return loginWithSSO(s)
	case s.Bool("device") || s.IsSet("callback-port"):
		return cmdutil.Usagef("--device and --callback-port require --sso")
	case s.IsSet("ssh-key"):
		return loginWithSSHKey(s)
	}
	return cmdutil.Usagef("login requires --ssh-key FILE or --sso NAME")
}

func loginWithSSHKey(s *cmdutil.Session) error {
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
	storeSigningKey(s, out, s.String("ssh-key"))
	l.Token = "" // it is only in the file
	summary := s.Summary(l.Principal)
	summary.AddSentence("The login expires " + output.Relative(l.ExpiresAt.Time()) + ".")
	summary.AddField("Token file", out)
	s.Announce(summary)
	s.Receiptf("logged in as %s until %s; the token is in %s", l.Principal, output.Time(l.ExpiresAt), out)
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
	// A single sign-on file is not overwritten, because it pins the provider.
	switch {
	case strings.HasSuffix(s.String("out"), config.SSOFileSuffix):
		return "", nil, cmdutil.Usagef("--out must not end in %s, which is reserved for single sign-on", config.SSOFileSuffix)
	case s.String("out") != "":
		return s.String("out"), nothing, nil
	case s.Profile.TokenFile != "" && !strings.HasSuffix(s.Profile.TokenFile, config.SSOFileSuffix):
		return s.Profile.TokenFile, nothing, nil
	}
	dir, err := config.Dir()
	if err != nil {
		return "", nil, err
	}
	all, err := config.Load()
	if err != nil {
		return "", nil, err
	}
	name := selectedContext(s, all)
	if _, known := all.Contexts[name]; !known {
		return "", nil, cmdutil.Usagef("no file for the API token: specify --out FILE, or create a context first: chancery context add NAME --addr ... --ca ...")
	}
	out = filepath.Join(dir, "token-"+name)
	return out, func() error { return useTokenFile(name, out) }, nil
}

func selectedContext(s *cmdutil.Session, all config.Contexts) string {
	return cmp.Or(s.String("context"), os.Getenv("CHANCERY_CONTEXT"), all.Current)
}

// useTokenFile makes file the only credential of a context. It reads the contexts again, because
// they may have changed while the user was logging in.
func useTokenFile(contextName, file string) error {
	all, err := config.Load()
	if err != nil {
		return err
	}
	p, err := all.Find(contextName)
	if err != nil {
		return err
	}
	p.Cert, p.CertKey, p.TokenFile = "", "", file
	all.Contexts[contextName] = p
	return cmdutil.SaveContexts(all)
}

// storeSigningKey only warns if it fails, because the login has succeeded.
func storeSigningKey(s *cmdutil.Session, tokenFile, key string) {
	if err := cmdutil.StoreSigningKey(tokenFile, key); err != nil {
		s.Notef("warning: cannot store the key's path, so signed changes need --sign-as or ssh-agent: %v", err)
	}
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
