package custody

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/term"

	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const maxPasswordFile = 4096

// FormatError reports that a file was read but is not a key file. Password errors are not of this type.
type FormatError struct{ error }

func (e FormatError) Unwrap() error { return e.error }

// ReadKey reads a private key file, with the password from PasswordFlag or the terminal. It
// first disables core dumps for the rest of the process.
func ReadKey(s *cmdutil.Session, name string) (keyfile.File, error) {
	return readKey(s, name, new(keyfile.JOSEHeader))
}

// readKey is ReadKey that also fills in header if the file is a JWK.
func readKey(s *cmdutil.Session, name string, header *keyfile.JOSEHeader) (keyfile.File, error) {
	if name == "-" && s.String("password-file") == "-" {
		return keyfile.File{}, cmdutil.Usagef("the key and its password cannot both come from standard input")
	}
	if err := guard.Secrets(); err != nil {
		return keyfile.File{}, err
	}
	data, err := s.ReadFile(name, keyfile.MaxSize)
	if err != nil {
		return keyfile.File{}, err
	}
	defer clear(data)
	*header = keyfile.HeaderOf(data)
	encrypted := false
	// Not s.Ctx, whose timeout could expire while the user types.
	file, err := keyfile.Parse(s.Context.Context, name, data, func() (string, error) {
		encrypted = true
		return readPassword(s, "Password", name)
	})
	if err != nil && !encrypted {
		err = FormatError{err}
	}
	return file, err
}

// readPassword reads --password-file, or prompts for the secret that label names.
func readPassword(s *cmdutil.Session, label, keyName string) (string, error) {
	if name := s.String("password-file"); name != "" {
		return readPasswordFile(s, name)
	}
	return Prompt(s, label+" for "+output.Sanitize(keyName)+": ", keyName+" is encrypted: add --password-file FILE")
}

func readPasswordFile(s *cmdutil.Session, name string) (string, error) {
	data, err := s.ReadFile(name, maxPasswordFile)
	if err != nil {
		return "", err
	}
	defer clear(data)
	return userinput.Secret(name, data)
}

// Prompt reads a secret without echo, and restores the terminal if the user interrupts it. Without a
// terminal, it returns a usage error that starts with alternative.
func Prompt(s *cmdutil.Session, text, alternative string) (string, error) {
	terminal, ok := s.In.(*os.File)
	if !ok || !s.Interactive() {
		return "", cmdutil.Usagef("%s, or run the command in a terminal", alternative)
	}
	fd := int(terminal.Fd())
	defer s.PauseTimeout()()
	state, err := term.GetState(fd)
	if err != nil {
		return "", fmt.Errorf("read password: %w", err)
	}
	fmt.Fprint(s.ErrOut, text)
	defer fmt.Fprintln(s.ErrOut)
	var password []byte
	done := make(chan error, 1)
	go func() {
		var err error
		password, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err = <-done:
	case <-s.Done():
		err = errors.Join(errors.New("interrupted"), term.Restore(fd, state))
	}
	if err != nil {
		return "", fmt.Errorf("read password: %w", err)
	}
	defer clear(password)
	return string(password), nil
}
