package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/shell"
)

// SwitchUser makes an offline command that root started run as the node's service user: the owner
// of the PIN or key file, or else the package's user if the data directory is that user's. Any
// other node may run as root, so the process then stays root. Warnings are written to stderr.
func (c *Config) SwitchUser(stderr io.Writer) error {
	if !sudo.CanSwitch() {
		return nil
	}
	secret := c.secretFile()
	u, err := sudo.SecretOwner(secret)
	switch {
	case err != nil && !notExist(err):
		return err
	case u.UID != 0:
		return c.switchTo(u)
	}
	rootOnly := err == nil
	if u, err = nearestOwner(c.DataDir); err != nil || u.Name != sudo.PackageUser {
		return err
	}
	if rootOnly {
		_, _ = fmt.Fprintf(stderr, "warning: %[1]s belongs to root. Unless systemd passes the file to the service as a credential, run: sudo chown %[2]s %[3]s\n", secret, shell.Quote(u.Name), shell.Quote(secret))
		if c.KeyStore.Driver == hsm.DriverPKCS11 {
			if c.pin, err = hsm.ReadPIN("pin_file", secret); err != nil {
				return err
			}
		}
	}
	return c.switchTo(u)
}

// DropRoot makes a server that root started run as the owner of the PIN or key file, permanently.
func (c *Config) DropRoot() error {
	if !sudo.CanSwitch() {
		return nil
	}
	switch u, err := sudo.SecretOwner(c.secretFile()); {
	case notExist(err): // opening the key store reports it
		return nil
	case err != nil || u.UID == 0:
		return err
	default:
		return errors.Join(c.switchTo(u), sudo.DropRoot())
	}
}

// secretFile returns the path of the file that unlocks the key store, or "" if none is configured.
func (c *Config) secretFile() string {
	if c.KeyStore.Driver == hsm.DriverAWSKMS {
		return ""
	}
	if c.KeyStore.Driver != hsm.DriverPKCS11 {
		return cmp.Or(c.KeyStore.KeyFile, c.KeyStore.PassphraseFile)
	}
	conf := c.keyStoreConfig("", "")
	if resolved, _, err := conf.Resolve(); err == nil { // opening the key store reports a bad URI
		return resolved.PINFile
	}
	return conf.PINFile
}

// nearestOwner returns the owner of path, or of its nearest ancestor that exists.
func nearestOwner(path string) (sudo.User, error) {
	u, err := sudo.Owner(path)
	if parent := filepath.Dir(path); notExist(err) && parent != path {
		return nearestOwner(parent)
	}
	return u, err
}

func (c *Config) switchTo(u sudo.User) error {
	owner, err := nearestOwner(c.DataDir)
	if err == nil && owner.UID != u.UID {
		err = chownEmptyDir(filepath.Clean(c.DataDir), u)
	}
	if errors.Is(err, syscall.ENOTEMPTY) {
		return fmt.Errorf("%[1]s belongs to user %[2]s, but %[3]s belongs to user %[4]s. Both must belong to the user that runs the node. If that user is %[4]s, run: sudo chown -R %[5]s %[6]s",
			c.DataDir, owner.Name, c.secretFile(), u.Name, shell.Quote(u.Name), shell.Quote(c.DataDir))
	}
	if err != nil {
		return fmt.Errorf("prepare the data directory for user %s: %w", u.Name, err)
	}
	return sudo.Switch(u)
}

// chownEmptyDir gives u a directory that is empty or does not exist yet.
func chownEmptyDir(path string, u sudo.User) (err error) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.MkdirAll(path, disk.DirMode)); err != nil {
		return err
	}
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if _, err := dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		return cmp.Or[error](err, syscall.ENOTEMPTY)
	}
	return dir.Chown(u.UID, u.GID)
}
