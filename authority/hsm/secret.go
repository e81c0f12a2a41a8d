package hsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// ErrSecretFile is returned if the file of a secret is unsafe or unreadable. The message
// names the file and the solution, but never the content.
var ErrSecretFile = errors.New("unsafe secret file")

// maxSecret is the longest PIN, passphrase or key file, in bytes.
const maxSecret = 4096

// ReadSecret reads a PIN, a passphrase or a key from a file that only its owner can read:
// mode 0600 or 0400, owned by this user or by root. It removes one newline at the end. what
// is the name of the setting for messages, for example "pin_file".
//
// It accepts mode 0440 for systemd credentials. systemd gives the service's user access with
// an ACL, which appears as a group permission, and the file belongs to root in a directory
// that nobody else can enter.
//
// As root, it follows no symbolic link of another user.
func ReadSecret(what, path string) ([]byte, error) {
	if path == "" {
		return nil, fmt.Errorf("%w: %s is not set", ErrSecretFile, what)
	}
	var trusted os.FileInfo
	if os.Geteuid() == 0 {
		var err error
		if trusted, err = osfile.StatTrusted(path); err != nil {
			return nil, fmt.Errorf("%w: open %s: %w", ErrSecretFile, what, err)
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: open %s: %w", ErrSecretFile, what, err)
	}
	defer f.Close()
	info, err := f.Stat() // of the open file, so that nobody can replace it in between
	if err != nil {
		return nil, fmt.Errorf("%w: stat %s: %w", ErrSecretFile, what, err)
	}
	if trusted != nil && !os.SameFile(trusted, info) {
		return nil, fmt.Errorf("%w: %s %s was replaced while it was being opened", ErrSecretFile, what, path)
	}
	if err := checkSecret(what, path, info); err != nil {
		return nil, err
	}
	secret, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	if err != nil {
		return nil, fmt.Errorf("%w: read %s: %w", ErrSecretFile, what, err)
	}
	if len(secret) > maxSecret {
		return nil, fmt.Errorf("%w: %s %s is larger than %d bytes", ErrSecretFile, what, path, maxSecret)
	}
	secret = bytes.TrimSuffix(bytes.TrimSuffix(secret, []byte("\n")), []byte("\r"))
	if len(secret) == 0 {
		return nil, fmt.Errorf("%w: %s %s is empty", ErrSecretFile, what, path)
	}
	return secret, nil
}

// ReadPIN is ReadSecret for the PIN of a token. It refuses a file to which an editor may have
// added something, because tokens lock after a few wrong PINs.
func ReadPIN(what, path string) ([]byte, error) {
	raw, err := ReadSecret(what, path)
	if err != nil {
		return nil, err
	}
	pin, err := userinput.Secret(what+" "+path, raw)
	clear(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %w. The token was not asked", ErrSecretFile, err)
	}
	return []byte(pin), nil
}

func checkSecret(what, path string, info os.FileInfo) error {
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%w: %s %s is not a regular file", ErrSecretFile, what, path)
	}
	forbidden := os.FileMode(0o077)
	if inCredentials(path) {
		forbidden = 0o037
	}
	if perm := info.Mode().Perm(); perm&forbidden != 0 {
		return fmt.Errorf("%w: %s %s has mode %04o, so other users can use it. Run: chmod 600 %s", ErrSecretFile, what, path, perm, shell.Quote(path))
	}
	return checkOwner(what, path, info)
}

// inCredentials reports whether path is in the directory that systemd made for the
// credentials of this service.
func inCredentials(path string) bool {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	return dir != "" && Inside(dir, path)
}

// Inside reports whether path is in dir. It resolves symbolic links as far as the paths
// exist.
func Inside(dir, path string) bool {
	rel, err := filepath.Rel(resolve(dir), resolve(path))
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

func resolve(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return filepath.Clean(path)
	}
	if real, err := filepath.EvalSymlinks(abs); err == nil {
		return real
	}
	// The file may not exist yet, but its directory may contain links.
	parent, err := filepath.EvalSymlinks(filepath.Dir(abs))
	if err != nil {
		return abs
	}
	return filepath.Join(parent, filepath.Base(abs))
}

// ReadPIN returns the PIN of the configured token: PIN if it is set, otherwise the content of
// the file. The caller may clear the slice.
func (c *Config) ReadPIN() ([]byte, error) {
	if len(c.PIN) > 0 {
		return bytes.Clone(c.PIN), nil
	}
	resolved, _, err := c.Resolve()
	if err != nil {
		return nil, err
	}
	return ReadPIN("pin_file", resolved.PINFile)
}
