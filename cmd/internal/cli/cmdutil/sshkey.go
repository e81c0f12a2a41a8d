package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/crypto/ssh"
	"golang.org/x/term"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// OpenSSHKey opens an SSH private key file. For a public key file, it finds the key in ssh-agent.
func (s *Session) OpenSSHKey(file string) (*sshsign.Key, error) {
	b, err := s.ReadFile(file, MaxSSHFile)
	if err == nil { // ReadFile does this only for a command's own flags
		b, err = userinput.Normalize(file, b)
	}
	if err != nil {
		return nil, err
	}
	text, err := userinput.Text(file, b)
	if err != nil {
		return nil, err
	}
	if b = []byte(text); strings.HasPrefix(text, "PuTTY-User-Key-File") {
		return nil, Usagef("%s is a PuTTY key: export it in OpenSSH format (PuTTYgen, Conversions menu)", file)
	}
	if public, _, _, _, err := ssh.ParseAuthorizedKey(b); err == nil {
		return AgentKey(s.Ctx, public)
	}
	signer, err := ssh.ParsePrivateKey(b)
	if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		if !s.Interactive() {
			return nil, Usagef("cannot prompt for the passphrase of %s without a terminal: add the key to ssh-agent and pass its .pub file", file)
		}
		pass, perr := s.PromptPassphrase(file)
		if perr != nil {
			return nil, perr
		}
		signer, err = ssh.ParsePrivateKeyWithPassphrase(b, pass)
		clear(pass)
	}
	if err != nil {
		return nil, fmt.Errorf("read the SSH key %s: %w; for a hardware key, add it to ssh-agent and pass its .pub file", file, err)
	}
	return &sshsign.Key{Signer: signer}, nil
}

// PromptPassphrase reads the passphrase of a key file from the terminal.
func (s *Session) PromptPassphrase(file string) ([]byte, error) {
	terminal, ok := s.In.(*os.File)
	if !ok || !s.Interactive() {
		return nil, Usagef("cannot prompt for the passphrase of %s: run the command in a terminal", file)
	}
	defer s.PauseTimeout()()
	fmt.Fprintf(s.ErrOut, "passphrase for %s: ", output.Sanitize(file))
	defer fmt.Fprintln(s.ErrOut)
	pass, err := term.ReadPassword(int(terminal.Fd()))
	if err != nil {
		return nil, fmt.Errorf("read the passphrase: %w", err)
	}
	return pass, nil
}

// AgentKey returns the first of the given keys that the agent holds.
func AgentKey(ctx context.Context, publics ...ssh.PublicKey) (*sshsign.Key, error) {
	key, err := sshsign.FromAgent(ctx, publics...)
	if errors.Is(err, sshsign.ErrNoAgent) || errors.Is(err, sshsign.ErrNotInAgent) {
		return nil, Usagef("%v", err)
	}
	return key, err
}

// signAs returns the value of client.Config.SignAs. It opens the key when the first change is signed,
// so that other commands do not prompt for its passphrase.
func (s *Session) signAs() func() (ssh.Signer, error) {
	file := s.String("sign-as")
	if s.ContextFile() == "" { // a context file borrows no credential from the environment
		file = cmp.Or(file, os.Getenv("CHANCERY_SIGN_AS"))
	}
	if file == "" {
		return nil
	}
	return sync.OnceValues(func() (ssh.Signer, error) { return s.OpenSSHKey(file) })
}

// storedKey returns the value of client.Config.FallbackKey, which is nil if no key is stored.
func (s *Session) storedKey() func() (ssh.Signer, error) {
	keys, err := config.LoadSigningKeys()
	file := keys.For(s.Profile)
	if file == "" && err == nil {
		return nil
	}
	return sync.OnceValues(func() (ssh.Signer, error) {
		if file == "" {
			return nil, err
		}
		key, err := s.OpenSSHKey(file)
		if err != nil {
			return nil, fmt.Errorf("the stored signing key cannot be used: %w", err)
		}
		return key, nil
	})
}

// StoreSigningKey records that the SSH key in the file key signs changes for the token or
// certificate in the file credential. It stores only the paths.
func StoreSigningKey(credential, key string) error {
	// A pipe or a file descriptor would be something else for the next command.
	if info, err := os.Stat(key); err != nil || !info.Mode().IsRegular() || strings.HasPrefix(key, "/dev/fd/") || key == "/dev/stdin" {
		return Usagef("%s is not a regular file", key)
	}
	keys, err := config.LoadSigningKeys()
	if err != nil {
		return err
	}
	for _, path := range []*string{&credential, &key} {
		if *path, err = filepath.Abs(*path); err != nil {
			return fmt.Errorf("find the working directory: %w", err)
		}
	}
	keys.ByCredential[credential] = key
	return saveConfig(config.SigningKeysFile, keys)
}
