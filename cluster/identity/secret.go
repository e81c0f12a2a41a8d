package identity

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/cluster/disk"
)

// SecretFile is the name of a file in the identity directory that holds a secret.
type SecretFile string

// Secret files that other packages read and write through a Store.
const (
	OCSPKeyFile     SecretFile = "ocsp.key"
	GossipKeysFile  SecretFile = "gossip.keys"
	ACMESecretsFile SecretFile = "acme.keys"
)

// secretFiles lists every file that ConvertSecrets encrypts or decrypts.
var secretFiles = []SecretFile{keyFile, caKeyFile, statusKeyFile, OCSPKeyFile, GossipKeysFile, ACMESecretsFile}

// ErrEncrypted is returned when a secret file is encrypted with a key that the Store lacks.
var ErrEncrypted = errors.New("the file is encrypted with a key that is not available")

// An encrypted file is one PEM block with the AES-256-GCM nonce, ciphertext and tag. The file name
// is authenticated. This format must not change.
const (
	encryptedBlock = "CHANCERY ENCRYPTED SECRET"
	keyIDHeader    = "Key-Id"
	keyIDSize      = 8
	aesKeySize     = 32
)

// secretKeys holds the ciphers of a Store by key ID.
type secretKeys struct {
	ciphers map[string]cipher.AEAD
	writeID string // "" = write plaintext
}

// WithKeys returns a Store that decrypts secret files with any of keys. If encrypt is set, it writes
// them encrypted with the first key.
func (s Store) WithKeys(keys [][]byte, encrypt bool) (Store, error) {
	if encrypt && len(keys) == 0 {
		return s, errors.New("cannot encrypt the identity without a key")
	}
	s.keys = &secretKeys{ciphers: map[string]cipher.AEAD{}}
	for i, key := range keys {
		derived, err := hkdf.Key(sha256.New, key, nil, "chancery-identity-files/1", keyIDSize+aesKeySize)
		if err != nil {
			return s, err
		}
		block, err := aes.NewCipher(derived[keyIDSize:])
		if err != nil {
			return s, err
		}
		id := hex.EncodeToString(derived[:keyIDSize])
		clear(derived)
		if s.keys.ciphers[id], err = cipher.NewGCMWithRandomNonce(block); err != nil {
			return s, err
		}
		if encrypt && i == 0 {
			s.keys.writeID = id
		}
	}
	return s, nil
}

// lateKeys holds the keys from StartEncrypting. All copies of a Store share it.
type lateKeys struct {
	mu   sync.Mutex // held for each read and write of a secret, so that a conversion never undoes a write
	keys *secretKeys
}

// lock returns s with the keys from StartEncrypting, if any. The result does not lock again.
func (s Store) lock() (locked Store, unlock func()) {
	late := s.late
	if late == nil {
		return s, func() {}
	}
	late.mu.Lock()
	if late.keys != nil {
		s.keys = late.keys
	}
	s.late = nil
	return s, late.mu.Unlock
}

// StartEncrypting makes every copy of s encrypt with the first of keys, and converts the existing
// files. It returns their names. Other goroutines may use the Store meanwhile. The former keys of s
// still decrypt, so the next call completes a conversion that failed.
func (s Store) StartEncrypting(keys [][]byte) ([]SecretFile, error) {
	locked, unlock := s.lock()
	defer unlock()
	former := locked.keys
	locked, err := locked.WithKeys(keys, true)
	if err != nil {
		return nil, err
	}
	if former != nil {
		maps.Copy(locked.keys.ciphers, former.ciphers)
	}
	s.late.keys = locked.keys
	return locked.ConvertSecrets()
}

// NeedsOtherKeys reports whether a secret file is encrypted with a key that s has, and that is not
// among keys.
func (s Store) NeedsOtherKeys(keys [][]byte) (bool, error) {
	s, unlock := s.lock()
	defer unlock()
	other, err := s.WithKeys(keys, false)
	if err != nil || s.keys == nil {
		return false, err
	}
	encrypted, _, err := s.ListSecrets()
	return slices.ContainsFunc(encrypted, func(name SecretFile) bool {
		id := s.keyID(name)
		return s.keys.ciphers[id] != nil && other.keys.ciphers[id] == nil
	}), err
}

// Encrypts reports whether s writes secret files encrypted.
func (s Store) Encrypts() bool {
	s, unlock := s.lock()
	defer unlock()
	return s.keys != nil && s.keys.writeID != ""
}

func (s Store) secretPath(name SecretFile) string { return s.path(string(name)) }

// ReadSecret returns the plaintext of a secret file, or fs.ErrNotExist.
func (s Store) ReadSecret(name SecretFile) ([]byte, error) {
	s, unlock := s.lock()
	defer unlock()
	data, err := os.ReadFile(s.secretPath(name))
	if err != nil || !isEncrypted(data) {
		return data, err
	}
	damaged := fmt.Errorf("read %s: the encrypted file is damaged", s.secretPath(name))
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, damaged
	}
	var aead cipher.AEAD
	if s.keys != nil {
		aead = s.keys.ciphers[block.Headers[keyIDHeader]]
	}
	if aead == nil {
		return nil, fmt.Errorf("read %s: %w", s.secretPath(name), ErrEncrypted)
	}
	if data, err = aead.Open(nil, nil, block.Bytes, []byte(name)); err != nil {
		return nil, damaged
	}
	return data, nil
}

// WriteSecret replaces a secret file atomically.
func (s Store) WriteSecret(name SecretFile, plaintext []byte) error {
	s, unlock := s.lock()
	defer unlock()
	return s.writeSecret(name, plaintext, disk.FileMode)
}

func (s Store) writeSecret(name SecretFile, data []byte, mode fs.FileMode) error {
	if s.Encrypts() {
		id := s.keys.writeID
		data = pem.EncodeToMemory(&pem.Block{Type: encryptedBlock, Headers: map[string]string{keyIDHeader: id},
			Bytes: s.keys.ciphers[id].Seal(nil, nil, data, []byte(name))})
	}
	return disk.WriteFileAtomic(s.secretPath(name), data, mode)
}

func isEncrypted(data []byte) bool {
	return bytes.HasPrefix(data, []byte("-----BEGIN "+encryptedBlock))
}

// ListSecrets returns the existing secret files by how they are stored. It needs no key.
func (s Store) ListSecrets() (encrypted, plaintext []SecretFile, err error) {
	for _, name := range secretFiles {
		switch data, err := os.ReadFile(s.secretPath(name)); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, nil, err
		case isEncrypted(data):
			encrypted = append(encrypted, name)
		default:
			clear(data)
			plaintext = append(plaintext, name)
		}
	}
	return encrypted, plaintext, nil
}

// ConvertSecrets rewrites the secret files that are not stored the way this Store writes them, and
// returns their names. Each file is replaced atomically and both forms are readable, so a crash
// loses nothing and the next call continues.
func (s Store) ConvertSecrets() ([]SecretFile, error) {
	names, plaintext, err := s.ListSecrets()
	if err != nil {
		return nil, err
	}
	if s.Encrypts() {
		names = append(plaintext, slices.DeleteFunc(names, func(name SecretFile) bool { return !s.usesOtherKey(name) })...)
	}
	for _, name := range names {
		if err := s.rewriteSecret(name); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// usesOtherKey reports whether a file is encrypted with a key that s has, but does not write with.
// That key may be lost, or readable without a login.
func (s Store) usesOtherKey(name SecretFile) bool {
	id := s.keyID(name)
	return id != s.keys.writeID && s.keys.ciphers[id] != nil
}

// keyID returns the ID of the key that encrypted a file, or "". ReadSecret reports any fault of the file.
func (s Store) keyID(name SecretFile) string {
	data, err := os.ReadFile(s.secretPath(name))
	block, _ := pem.Decode(data)
	if err != nil || block == nil {
		return ""
	}
	return block.Headers[keyIDHeader]
}

// rewriteSecret preserves the mode, so that a key that others could read is still rejected.
func (s Store) rewriteSecret(name SecretFile) error {
	info, err := os.Stat(s.secretPath(name))
	if err != nil {
		return err
	}
	data, err := s.ReadSecret(name)
	if err != nil {
		return err
	}
	defer clear(data)
	return s.writeSecret(name, data, info.Mode().Perm())
}
