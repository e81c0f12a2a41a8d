package cmdutil

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A TrustFile is the file of --root-out or issuer show --roots. It may have entries from other sources,
// so commands edit it, and never replace it.
type TrustFile struct {
	Name     string // "" if the flag is omitted
	Password string // for a Java trust store that does not have the default password
}

// TrustFileFlag declares the flag for a TrustFile.
func TrustFileFlag(name, roots string) Flag {
	return OutputFile(name, "add "+roots+" to the trust store `FILE`, and remove this cluster's distrusted roots from it")
}

// CheckTrustFileName refuses the name of a new file that implies a format without roots.
func (s *Session) CheckTrustFileName(f TrustFile) error {
	_, err := s.trustFileFormat(f.Name)
	return err
}

func (s *Session) trustFileFormat(name string) (fileformat.Format, error) {
	// certfile also reads formats in which it creates no file, and reports those that it cannot edit.
	switch existing := fileformat.Inspect(name).Format; existing {
	case fileformat.JKS, fileformat.PKCS7, fileformat.PKCS12:
		return existing, nil
	case fileformat.CRL: // OpenSSL reads roots and CRLs from one file
		return fileformat.PEM, nil
	}
	return s.OutputFormat(name, fileformat.PEM, fileformat.DER, fileformat.PKCS12)
}

// CheckTrustFile returns the errors of UpdateTrustFile that do not depend on the roots.
func (s *Session) CheckTrustFile(f TrustFile) error {
	if f.Name == "" {
		return nil
	}
	if _, _, err := s.editTrustFile(f, certfile.RootChange{Revoked: func(*x509.Certificate) bool { return false }}); err != nil {
		return err
	}
	return CheckReplaceable(f.Name)
}

// UpdateTrustFile adds the roots that the file lacks, and removes the certificates of the keys in
// revokedKIDs. It writes the file only if that changes it, and keeps its owner, mode and links.
func (s *Session) UpdateTrustFile(f TrustFile, rootsPEM string, revokedKIDs []string) error {
	roots, err := userinput.Certificates("the response", []byte(rootsPEM))
	if err != nil {
		return err
	}
	return s.updateTrustFile(f, roots, revokedKIDs)
}

// RemoveRevokedRoots is UpdateTrustFile for an issuer that has no root to add. It creates no file.
func (s *Session) RemoveRevokedRoots(f TrustFile, revokedKIDs []string) error {
	if _, err := os.Stat(f.Name); errors.Is(err, fs.ErrNotExist) || isStream(f.Name) || len(revokedKIDs) == 0 {
		return nil
	}
	return s.updateTrustFile(f, nil, revokedKIDs)
}

func (s *Session) updateTrustFile(f TrustFile, roots []*x509.Certificate, revokedKIDs []string) error {
	if !isStream(f.Name) {
		defer lockTrustFile(f.Name)()
	}
	var removed []*x509.Certificate
	before, after, err := s.editTrustFile(f, certfile.RootChange{Add: roots, Revoked: func(cert *x509.Certificate) bool {
		kid, err := publish.Thumbprint(cert.RawSubjectPublicKeyInfo)
		revoked := err == nil && slices.Contains(revokedKIDs, kid) && !slices.ContainsFunc(roots, cert.Equal)
		if revoked {
			removed = append(removed, cert)
		}
		return revoked
	}})
	switch {
	case err != nil || bytes.Equal(before, after):
		return err
	case isStream(f.Name):
		return s.WriteFile(f.Name, after, 0o644)
	}
	if err := ReplaceFile(f.Name, after, 0o644); err != nil {
		return err
	}
	for _, root := range removed {
		s.Notef("removed the distrusted root %s from %s", userinput.Described(root), f.Name)
	}
	return nil
}

// lockTrustFile keeps other commands from editing a trust file at the same time, which would lose a root.
// It locks the directory, because an edit replaces the file. Anyone who can read the directory could hold
// that lock, so after a while the edit proceeds without it.
func lockTrustFile(name string) (unlock func()) {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	dir, err := os.Open(filepath.Dir(name))
	if err != nil {
		return func() {}
	}
	const attempts, pause = 100, 50 * time.Millisecond
	for range attempts {
		if tryLockDir(dir) {
			break
		}
		time.Sleep(pause)
	}
	return func() { dir.Close() }
}

// editTrustFile returns the file's content before and after a change. It writes nothing.
func (s *Session) editTrustFile(f TrustFile, change certfile.RootChange) (before, after []byte, err error) {
	format, err := s.trustFileFormat(f.Name)
	if err != nil {
		return nil, nil, err
	}
	if format != fileformat.PKCS12 && format != fileformat.JKS { // certfile looks for keys in those
		if err := s.ProtectKeys(f.Name); err != nil {
			return nil, nil, err
		}
	}
	if _, err := os.Stat(f.Name); !errors.Is(err, fs.ErrNotExist) && !isStream(f.Name) {
		if before, err = s.ReadFile(f.Name, userinput.MaxCertificateFile); err != nil {
			return nil, nil, err
		}
	}
	content := before
	if format == fileformat.PEM && fileformat.Inspect(f.Name).Format == fileformat.DER { // with --der=false
		text, err := s.ReadCertificatePEM(f.Name)
		if err != nil {
			return nil, nil, err
		}
		content = []byte(text)
	}
	change.Password = f.Password
	if after, err = certfile.UpdateTrustFile(content, format, change); err != nil {
		hint := "choose another file, such as a new one whose name ends in .pem"
		if errors.Is(err, certfile.ErrPassword) || errors.Is(err, certfile.ErrHasKey) {
			hint = keystoreHint(f.Name)
		}
		return nil, nil, &Error{Cause: fmt.Errorf("cannot edit %s: %w", f.Name, err), ErrorInfo: ErrorInfo{Hint: hint}}
	}
	return before, after, nil
}

// isStream reports whether name is stdout, a pipe or a device, which have no content to keep.
func isStream(name string) bool {
	info, err := os.Stat(name)
	return name == "-" || (err == nil && !info.Mode().IsRegular())
}
