package softkey

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/argon2"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// kdfKind says from which secret the encryption key is derived.
type kdfKind byte

const (
	fromKeyFile    kdfKind = 1
	fromPassphrase kdfKind = 2
)

// derivation has the parameters with which an encryption key is derived from the configured
// secret. Each file's header contains them, so that later versions can use stronger ones and
// still read old files.
type derivation struct {
	kind              kdfKind
	passes, memoryKiB uint32
	lanes             uint8
	salt              [saltSize]byte
}

// Argon2id parameters for new stores: RFC 9106 section 4, second recommended option, with two
// lanes for nodes with two cores. The maxima limit the memory that a damaged or forged header
// can use.
const (
	argonPasses, argonMemoryKiB, argonLanes          = 3, 64 << 10, 2
	maxArgonPasses, maxArgonMemoryKiB, maxArgonLanes = 16, 512 << 10, 16
)

func (d derivation) check() error {
	switch d.kind {
	case fromKeyFile:
		if d.passes != 0 || d.memoryKiB != 0 || d.lanes != 0 {
			return damaged("Argon2id parameters in a file encrypted by a key file")
		}
	case fromPassphrase:
		if d.passes == 0 || d.passes > maxArgonPasses || d.memoryKiB < 8 ||
			d.memoryKiB > maxArgonMemoryKiB || d.lanes == 0 || d.lanes > maxArgonLanes {
			return damaged("Argon2id parameters t=%d m=%d KiB p=%d are out of range", d.passes, d.memoryKiB, d.lanes)
		}
	default:
		return damaged("derivation %d is unknown", d.kind)
	}
	return nil
}

// newDerivation makes a random salt for a store without files.
func newDerivation(kind kdfKind) derivation {
	d := derivation{kind: kind}
	if kind == fromPassphrase {
		d.passes, d.memoryKiB, d.lanes = argonPasses, argonMemoryKiB, argonLanes
	}
	rand.Read(d.salt[:]) // never fails: crypto/rand ends the process instead
	return d
}

// encryptionKey is a derived key with its parameters.
type encryptionKey struct {
	kdf    derivation
	secret [32]byte
}

// keyring derives encryption keys from the configured secret and caches them, because
// Argon2id takes a tenth of a second for each salt.
type keyring struct {
	kind   kdfKind
	secret []byte
	keys   map[derivation]encryptionKey

	clean []byte   // the secret for new stores, nil = secret
	spare [][]byte // other possible contents of the passphrase file, for stores that secret does not open
}

// next switches to another possible secret; false if there is none.
func (k *keyring) next() bool {
	if len(k.spare) == 0 {
		return false
	}
	k.use(k.spare[0])
	k.spare = k.spare[1:]
	return true
}

func (k *keyring) use(secret []byte) {
	k.secret, k.keys = secret, make(map[derivation]encryptionKey)
}

// maxDerived limits the number of different salts in one store.
const maxDerived = 64

func (k *keyring) derive(d derivation) (encryptionKey, error) {
	if key, ok := k.keys[d]; ok {
		return key, nil
	}
	if d.kind != k.kind {
		return encryptionKey{}, damaged("it was encrypted with a %s, but a %s is configured", d.kind, k.kind)
	}
	if len(k.keys) >= maxDerived {
		return encryptionKey{}, damaged("more than %d different salts in one store", maxDerived)
	}
	key := encryptionKey{kdf: d}
	switch d.kind {
	case fromPassphrase:
		copy(key.secret[:], argon2.IDKey(k.secret, d.salt[:], d.passes, d.memoryKiB, d.lanes, 32))
	default:
		okm, err := hkdf.Key(sha256.New, k.secret, d.salt[:], "chancery softkey sealing key v1", 32)
		if err != nil {
			return encryptionKey{}, fmt.Errorf("derive encryption key: %w", err)
		}
		copy(key.secret[:], okm)
	}
	k.keys[d] = key
	return key, nil
}

// forget overwrites the secrets. Copies that the Go runtime made remain until the process
// ends.
func (k *keyring) forget() {
	for _, secret := range append(k.spare, k.secret, k.clean) {
		clear(secret)
	}
	clear(k.keys)
}

func (k kdfKind) String() string {
	if k == fromPassphrase {
		return "passphrase"
	}
	return "key file"
}

// keyFilePrefix begins a key file, so that a PIN or PEM file in its place is recognized.
const keyFilePrefix = "chancery-softkey-1:"

// CreateKeyFile writes a new random 256-bit encryption key to path with mode 0600. It never
// replaces a file, because all keys that are encrypted with it would be lost.
func CreateKeyFile(path string) error {
	var key [32]byte
	rand.Read(key[:]) // never fails: crypto/rand ends the process instead
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create key file: %s exists. It is kept, because keys may be encrypted with it; choose another path", path)
	}
	if err != nil {
		return fmt.Errorf("create key file: %w", err)
	}
	_, err = f.WriteString(keyFilePrefix + base64.StdEncoding.EncodeToString(key[:]) + "\n")
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return fmt.Errorf("write key file: %w", err)
	}
	return osfile.SyncDir(filepath.Dir(path))
}

// openKeyring reads the configured secret.
func openKeyring(cfg hsm.Config) (*keyring, error) {
	what, path, kind := "key_file", cfg.KeyFile, fromKeyFile
	switch {
	case cfg.KeyFile != "" && cfg.PassphraseFile != "":
		return nil, fmt.Errorf("open software key store: key_file and passphrase_file are both set; keep one")
	case cfg.KeyFile == "" && cfg.PassphraseFile == "":
		return nil, fmt.Errorf("open software key store: neither key_file nor passphrase_file is set. Make one with: chancery keystore create-key-file <path>")
	case cfg.PassphraseFile != "":
		what, path, kind = "passphrase_file", cfg.PassphraseFile, fromPassphrase
	}
	for _, dir := range []string{cfg.DataDir, cfg.Dir} {
		if dir != "" && hsm.Inside(dir, path) {
			return nil, fmt.Errorf("open software key store: %s %s lies inside %s, so one stolen backup would hold the keys and what opens them. Move it out", what, path, dir)
		}
	}
	secret, err := hsm.ReadSecret(what, path)
	if errors.Is(err, fs.ErrNotExist) && kind == fromKeyFile {
		return nil, fmt.Errorf("open software key store: %w. Bring its copy back, which alone opens the keys of this node; a new node gets one with: chancery keystore create-key-file %s", err, path)
	}
	if err != nil {
		return nil, fmt.Errorf("open software key store: %w", err)
	}
	if kind == fromKeyFile {
		secret, err = decodeKeyFile(path, secret)
	} else if len(secret) < minPassphrase {
		err = fmt.Errorf("open software key store: the passphrase in %s is shorter than %d bytes", path, minPassphrase)
	}
	if err != nil {
		return nil, err
	}
	ring := &keyring{kind: kind, secret: secret, keys: make(map[derivation]encryptionKey)}
	if kind == fromPassphrase {
		ring.readAgain()
	}
	return ring, nil
}

// readAgain adds other possible contents of a passphrase file. Earlier versions read a
// byte-order mark as a part of the passphrase and encrypted keys with it. These keys open
// whether the file still has the mark or not.
func (k *keyring) readAgain() {
	text, isText := passphraseText(k.secret)
	if !isText {
		return // any bytes can be a passphrase
	}
	clean := strings.TrimRight(text, "\r\n")
	if len(clean) < minPassphrase {
		return
	}
	k.clean = []byte(clean)
	for _, reading := range []string{clean, "\ufeff" + clean} {
		if reading != string(k.secret) {
			k.spare = append(k.spare, []byte(reading))
		}
	}
}

// minPassphrase is the shortest accepted passphrase, in bytes.
const minPassphrase = 12

func decodeKeyFile(path string, text []byte) ([]byte, error) {
	word, _ := userinput.Token(path, text) // an unreadable text has no prefix
	encoded, ok := strings.CutPrefix(word, keyFilePrefix)
	key, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if !ok || err != nil || len(key) != 32 {
		return nil, fmt.Errorf("open software key store: %s is not a key file of this program. Restore the right one; a new one opens no existing key", path)
	}
	return key, nil
}
