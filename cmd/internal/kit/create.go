package kit

import (
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Names of the files of a kit that a command creates together with a cluster.
const (
	FileName           = "kit"
	PublicFileName     = "kit.pub"
	PassphraseFileName = "kit.passphrase" // only if the passphrase was generated
)

// throwawayCost is the scrypt cost of a development cluster's kit, whose passphrase lies beside it.
const throwawayCost = 2

// A Source returns the kit for a cluster. If it creates one, that kit records the founders.
type Source func(Founders) (*Public, error)

// Source returns a Source for a kit that already exists.
func (p *Public) Source() Source {
	return func(Founders) (*Public, error) { return p, nil }
}

// Create writes a new kit without a root to dir. If passphrase is empty, it generates one and writes
// that to dir too.
func Create(dir, passphrase string, founders Founders) (*Public, error) {
	return create(dir, passphrase, Options{Founders: founders}, workFactor)
}

// CreateThrowaway is like Create for a development cluster. It is fast, and protects nothing.
func CreateThrowaway(dir string, founders Founders) (*Public, error) {
	escrow, err := rsa.GenerateKey(rand.Reader, envelope.MinRecipientBits)
	if err != nil {
		return nil, fmt.Errorf("generate the escrow key: %w", err)
	}
	return create(dir, "", Options{EscrowKey: escrow, Founders: founders}, throwawayCost)
}

// create writes the public file last, so that no cluster gets a kit whose keys were not stored.
func create(dir, passphrase string, o Options, cost int) (*Public, error) {
	path := filepath.Join(dir, FileName)
	if _, err := os.Lstat(path); err == nil {
		return nil, fmt.Errorf("%s already exists, and may be the only copy of its keys: use its %s, or move it away", path, PublicFileName)
	}
	k, err := New(o)
	if err != nil {
		return nil, fmt.Errorf("generate the kit's keys: %w", err)
	}
	secret := osfile.AtomicWriter{Perm: 0o600, Sync: osfile.SyncIfSupported}
	if passphrase == "" {
		passphrase = rand.Text()
		file := filepath.Join(dir, PassphraseFileName)
		if _, err := os.Lstat(file); err == nil {
			return nil, fmt.Errorf("%s already exists, and may belong to another kit: move it away", file)
		}
		if err := secret.WriteFile(file, []byte(passphrase+"\n")); err != nil {
			return nil, fmt.Errorf("write the kit's passphrase: %w", err)
		}
	}
	encrypted, err := k.encryptFile(PassphraseKey(passphrase), cost)
	if err != nil {
		return nil, fmt.Errorf("encrypt the kit: %w", err)
	}
	if err := secret.WriteFile(path, encrypted); err != nil {
		return nil, fmt.Errorf("write the kit: %w", err)
	}
	return k.Public(), k.Public().WriteFile(filepath.Join(dir, PublicFileName))
}

// WriteFile writes p as a public kit file.
func (p *Public) WriteFile(path string) error {
	content, _, err := Marshal(p)
	if err != nil {
		return err
	}
	return osfile.AtomicWriter{Perm: 0o644, Sync: osfile.SyncIfSupported}.WriteFile(path, content)
}

// ReadPublic reads and validates a public kit file. If the file does not exist, the error is
// fs.ErrNotExist.
func ReadPublic(path string) (*Public, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := userinput.Read(path, f, MaxSize)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	p, _, err := ParsePublic(path, content)
	return p, err
}

// ParsePublic parses and validates the content of a public kit file. name is used in errors.
func ParsePublic(name string, content []byte) (*Public, Fingerprint, error) {
	p := new(Public)
	fingerprint, err := Unmarshal(name, content, p)
	if err != nil {
		return nil, "", err
	}
	if err := p.Check(time.Now()); err != nil {
		return nil, "", &userinput.Error{Name: name, Cause: "is not a valid public kit file", Remedy: err.Error()}
	}
	return p, fingerprint, nil
}
