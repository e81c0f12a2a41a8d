package cmdutil

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"filippo.io/age/armor"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// WriteFile writes b to a file, or to stdout for "" and "-". It never writes a secret (mode 0600)
// into an existing file, because another process may have it open.
func (s *Session) WriteFile(name string, b []byte, mode fs.FileMode) error {
	if name == "" || name == "-" {
		if _, err := s.Out.Write(b); err != nil {
			return fmt.Errorf("write output: %w", err)
		}
		return nil
	}
	s.recordFile(name)
	flags := os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	if mode == SecretMode {
		flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	} else if err := s.ProtectKeys(name); err != nil {
		return err
	}
	f, err := os.OpenFile(name, flags, mode)
	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	_, err = f.Write(b)
	if err = errors.Join(err, SyncFile(f), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// WriteNewFile creates a file with mode 0600 that must not exist yet. The file gets its name only
// after fill has succeeded, so no failure leaves a part of the content under that name.
func WriteNewFile(name string, fill func(*os.File) error) error {
	checkAbsent := func(*os.File) error {
		if _, err := os.Lstat(name); err == nil {
			return &fs.PathError{Op: "open", Path: name, Err: syscall.EEXIST}
		}
		return nil
	}
	if err := checkAbsent(nil); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	var errFill error
	err := osfile.AtomicWriter{Perm: SecretMode, Sync: osfile.SyncIfSupported, Check: checkAbsent}.Write(name, func(f *os.File) error {
		errFill = fill(f)
		return errFill
	})
	return cmp.Or(errFill, err)
}

// SyncFile syncs a file to its disk. Devices and pipes cannot be synced, which is no error.
func SyncFile(f *os.File) error {
	if at, err := f.Stat(); err != nil || !at.Mode().IsRegular() {
		return err
	}
	return f.Sync()
}

// SecretMode is the mode of files that contain secrets.
const SecretMode fs.FileMode = 0o600

// ProtectKeys refuses to overwrite a private key or a keystore, because it may be the only copy. Commands
// call it before they send a request.
func (s *Session) ProtectKeys(outs ...string) error {
	for _, name := range outs {
		if name == "-" {
			continue // stdout
		}
		if err := s.protectKeystore(name); err != nil {
			return err
		}
		if at, err := os.Stat(name); err != nil || !at.Mode().IsRegular() || at.Size() > userinput.MaxKeyFile {
			continue // no file, or a file that holds no key
		}
		b, err := s.ReadFile(name, userinput.MaxKeyFile)
		if err != nil {
			return err
		}
		if userinput.HoldsPrivateKey(b) || holdsKit(b) {
			return &wire.Error{Code: "key_exists", Message: name + " holds a private key and will not be overwritten",
				Hint: "choose another file"}
		}
		if _, err := config.ReadFile(name); err == nil {
			return &wire.Error{Code: "key_exists", Message: name + " is a context file and will not be overwritten", Hint: "choose another file"}
		}
	}
	return nil
}

// holdsKit recognizes a kit in every encoding and layout in which it opens, and also a damaged one.
func holdsKit(b []byte) bool {
	if text, err := userinput.Normalize("", b); err == nil {
		b = text
	}
	b = bytes.ReplaceAll(b, []byte{0}, nil) // UTF-16 that does not decode
	return bytes.Contains(bytes.Join(bytes.Fields(b), []byte(" ")), []byte(armor.Header))
}

// SecretFile is the file for a secret that the cluster shows only once. It is created before
// the request is sent, so that the secret is not lost because the file exists or the
// directory is read-only. nil = stdout.
type SecretFile struct{ f *os.File }

// NewSecretFile creates a file that must not exist yet. It returns nil for "" and "-".
func NewSecretFile(name string) (*SecretFile, error) {
	if name == "" || name == "-" {
		return nil, nil
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, SecretMode)
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, Usagef("%s already exists: choose a new file for the secret; no request was sent", name)
	case err != nil:
		return nil, fmt.Errorf("create the file for the secret (no request was sent): %w", err)
	}
	return &SecretFile{f}, nil
}

// PrepareSecret returns a client that can ask for a secret, and the file of --out for it.
func (s *Session) PrepareSecret() (*client.Client, *SecretFile, error) {
	c, err := s.Client()
	if err != nil {
		return nil, nil, err
	}
	file, err := NewSecretFile(s.String("out"))
	return c, file, err
}

// Write stores the secret. If it cannot, its error contains undo, the command that makes the
// secret useless.
func (n *SecretFile) Write(secret, undo string) error {
	_, err := n.f.WriteString(secret + "\n")
	if err = errors.Join(err, SyncFile(n.f)); err != nil {
		return fmt.Errorf("write %s: %w; the secret is lost: %s", n.f.Name(), err, undo)
	}
	kept := n.f
	n.f = nil
	return kept.Close()
}

// Close removes the file if no secret was written.
func (n *SecretFile) Close() {
	if n != nil && n.f != nil {
		// If this fails, an empty file remains. The next attempt reports it, and this command
		// already returns a more important error.
		_ = errors.Join(n.f.Close(), os.Remove(n.f.Name()))
	}
}

// SameFile reports whether two names refer to the same file.
func SameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil || !x.Mode().IsRegular() {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

// SamePath is like SameFile, but also for a file that does not exist yet.
func SamePath(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) || SameFile(a, b) {
		return true
	}
	dirA, baseA := filepath.Split(a)
	dirB, baseB := filepath.Split(b)
	x, errA := os.Stat(dirA + ".")
	y, errB := os.Stat(dirB + ".")
	return baseA == baseB && errA == nil && errB == nil && os.SameFile(x, y)
}

// ReplacePublicFile replaces a file with mode 0644 in one step, so that readers get either the
// old or the new text.
func ReplacePublicFile(file string, b []byte) error {
	return osfile.AtomicWriter{Perm: 0o644, Sync: osfile.SyncIfSupported}.WriteFile(file, b)
}

// ReplacePrivateFile atomically replaces a file with mode 0600, creating its directory if needed.
func ReplacePrivateFile(path string, b []byte, sync osfile.SyncMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return osfile.AtomicWriter{Perm: 0o600, Sync: sync}.WriteFile(path, b)
}

// MaxSSHFile is the size limit for SSH key and certificate files.
const MaxSSHFile = 64 << 10
