package custody

import (
	"crypto/rsa"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// ReadPublicKit reads and validates a public kit file that the user specified, and prints its
// fingerprint.
func ReadPublicKit(s *cmdutil.Session, name string) (*kit.Public, error) {
	content, err := s.ReadFile(name, kit.MaxDocumentSize)
	if err != nil {
		return nil, err
	}
	public, fingerprint, err := kit.ParsePublic(name, content)
	if err != nil {
		return nil, err
	}
	s.Notef("kit fingerprint: %s", fingerprint)
	if public.Root == nil { // a root must sign the cluster's CAs in a ceremony anyway
		s.Notef("A kit from chancery ceremony init cannot verify the cluster's backups until you have held one ceremony: chancery ceremony request --out request")
	}
	return public, nil
}

// EnsureKit returns the kit whose public file is in dir, or else creates a kit without a root there.
// It prompts for the passphrase on a terminal, and otherwise generates one and writes it to dir.
func EnsureKit(s *cmdutil.Session, dir string, founders kit.Founders) (*kit.Public, error) {
	source, err := PrepareKit(s, dir)
	if err != nil {
		return nil, err
	}
	return source(founders)
}

// PrepareKit is like EnsureKit for a caller that does not know the founders yet. It prompts now, and
// the result creates the kit.
func PrepareKit(s *cmdutil.Session, dir string) (kit.Source, error) {
	public, err := kit.ReadPublic(filepath.Join(dir, kit.PublicFileName))
	if !errors.Is(err, fs.ErrNotExist) {
		return public.Source(), err
	}
	if err := guard.Secrets(); err != nil {
		return nil, err
	}
	passphrase := ""
	if s.Interactive() {
		fmt.Fprintln(s.ErrOut, "Creating the kit, an encrypted file with the keys that restore the cluster from its backups.")
		if passphrase, err = (PassphraseSource{Owner: "the kit"}).ReadNew(s); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return func(founders kit.Founders) (*kit.Public, error) { return kit.Create(dir, passphrase, founders) }, nil
}

// KitAdvice tells the user to move the secret files of a kit out of dir. It returns "" once they are gone.
func KitAdvice(dir string) string {
	exists := func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	}
	file, passphrase := filepath.Join(dir, kit.FileName), filepath.Join(dir, kit.PassphraseFileName)
	switch {
	case exists(file) && exists(passphrase):
		return fmt.Sprintf("Move %s and %s offline, and store them apart: together they restore the cluster, and open its backups and keys.", file, passphrase)
	case exists(file):
		return fmt.Sprintf("Move %s offline: with its passphrase, it restores the cluster, and opens its backups and keys.", file)
	}
	return ""
}

// ReadEscrowKey reads a private escrow key from a key file, or from a kit with one passphrase.
func ReadEscrowKey(s *cmdutil.Session, name string) (*rsa.PrivateKey, error) {
	file, err := ReadKey(s, name)
	if _, notKeyFile := errors.AsType[FormatError](err); notKeyFile {
		return readKitEscrowKey(s, name, err)
	}
	if err != nil {
		return nil, err
	}
	key, ok := file.Key.(*rsa.PrivateKey)
	if !ok {
		return nil, &userinput.Error{Name: name, Cause: "is not an RSA key, so it cannot be the escrow key"}
	}
	return key, nil
}

// readKitEscrowKey returns notKeyFile if the file is not a kit either.
func readKitEscrowKey(s *cmdutil.Session, name string, notKeyFile error) (*rsa.PrivateKey, error) {
	data, err := s.ReadFile(name, kit.MaxSize)
	if err != nil {
		return nil, err
	}
	f, err := kit.Parse(name, data)
	if err != nil {
		return nil, notKeyFile
	}
	if f.Threshold() > 0 {
		return nil, cmdutil.Usagef("%s is shared among custodians: first give it one passphrase with chancery ceremony rekey", name)
	}
	passphrase, err := readPassword(s, "Passphrase", name)
	if err != nil {
		return nil, err
	}
	k, _, err := f.Open(passphrase)
	if err != nil {
		return nil, err
	}
	return k.PrivateEscrowKey(), nil
}
