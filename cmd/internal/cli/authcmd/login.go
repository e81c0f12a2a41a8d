package authcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/term"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdLogin returns the login command.
func NewCmdLogin() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "login",
		Category:    cmdutil.CategoryAccess,
		Summary:     "log in with an SSH key",
		Description: "The command signs a challenge and saves an API token that expires within eight hours.",
		Examples:    []string{"chancery login --ssh-key ~/.ssh/id_ed25519"},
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
	signer, err := openSSHKey(s)
	if err != nil {
		return err
	}
	defer signer.close()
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
	l, err := c.Login(s.Ctx, who, signer.armoured)
	if err != nil {
		return err
	}
	if err := errors.Join(writePrivate(out, []byte(l.Token+"\n")), keep()); err != nil {
		return err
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
	return p.TokenFile, func() error { return saveContexts(all) }, nil
}

// sshKey signs with a key from a file or from the SSH agent.
type sshKey struct {
	ssh.Signer
	conn net.Conn // of the agent
}

func (k *sshKey) close() {
	if k.conn != nil {
		k.conn.Close()
	}
}

func openSSHKey(s *cmdutil.Session) (*sshKey, error) {
	file := s.String("ssh-key")
	b, err := s.ReadFile(file, cmdutil.MaxSSHFile)
	if err != nil {
		return nil, err
	}
	text, err := userinput.Text(file, b)
	if err != nil {
		return nil, err
	}
	if b = []byte(text); strings.HasPrefix(text, "PuTTY-User-Key-File") {
		return nil, cmdutil.Usagef("%s is a PuTTY key: export it in OpenSSH format (PuTTYgen, Conversions menu)", file)
	}
	if public, _, _, _, err := ssh.ParseAuthorizedKey(b); err == nil {
		return agentKey(s.Ctx, public)
	}
	signer, err := ssh.ParsePrivateKey(b)
	if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		if !s.Interactive() {
			return nil, cmdutil.Usagef("cannot prompt for the passphrase of %s without a terminal: add the key to ssh-agent and pass its .pub file", file)
		}
		fmt.Fprintf(s.ErrOut, "passphrase for %s: ", output.Sanitize(file))
		resume := s.PauseTimeout()
		pass, perr := term.ReadPassword(int(s.In.(*os.File).Fd())) // Interactive has checked that it is one
		resume()
		fmt.Fprintln(s.ErrOut)
		if perr != nil {
			return nil, fmt.Errorf("read the passphrase: %w", perr)
		}
		signer, err = ssh.ParsePrivateKeyWithPassphrase(b, pass)
		clear(pass)
	}
	if err != nil {
		return nil, fmt.Errorf("read the SSH key %s: %w; for a hardware key, add it to ssh-agent and pass its .pub file", file, err)
	}
	return &sshKey{Signer: signer}, nil
}

// agentKey returns the first of the given keys that the agent holds.
func agentKey(ctx context.Context, publics ...ssh.PublicKey) (*sshKey, error) {
	socket := os.Getenv("SSH_AUTH_SOCK")
	if socket == "" {
		return nil, cmdutil.Usagef("no SSH agent is available: SSH_AUTH_SOCK is not set")
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("reach the SSH agent: %w", err)
	}
	signers, err := agent.NewClient(conn).Signers()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("list the SSH agent's keys: %w", err), conn.Close())
	}
	var wanted []string
	for _, public := range publics {
		for _, s := range signers {
			if bytes.Equal(s.PublicKey().Marshal(), public.Marshal()) {
				return &sshKey{s, conn}, nil
			}
		}
		wanted = append(wanted, ssh.FingerprintSHA256(public))
	}
	conn.Close()
	return nil, cmdutil.Usagef("the SSH agent does not hold %s: ssh-add it", strings.Join(wanted, " or "))
}

// armoured makes an SSH signature in the format of `ssh-keygen -Y sign`.
func (k *sshKey) armoured(namespace string, text []byte) (string, error) {
	signature, err := sshsign.Sign(k, namespace, text)
	return string(signature), err
}

func sshKeyFlag() cmdutil.Flag {
	return cmdutil.InputFile("ssh-key", "sign with the SSH private key in `FILE`; pass a .pub file to use ssh-agent")
}
