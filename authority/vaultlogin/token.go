package vaultlogin

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A token is tokenPrefix, followed by a header and a ciphertext in unpadded base64url. The header is the
// epoch, the log index and the login's ID. The plaintext is the first expiry and PRINCIPAL:CREDENTIAL.
// Numbers have eight bytes, big-endian.
const (
	tokenPrefix = "chylogin_v2."

	numberBytes = 8
	headerBytes = 2*numberBytes + command.VaultLoginIDBytes
	keyBytes    = 32
)

// IsToken reports whether text has the form of a login's token.
func IsToken(text string) bool {
	return strings.HasPrefix(text, tokenPrefix) && !strings.Contains(text, ":")
}

// header is the part of a token that is authenticated, but not encrypted.
type header struct {
	epoch, index uint64 // the position of the node that issued the token
	id           []byte
}

func newHeader(at state.Position) header {
	h := header{epoch: at.Epoch, index: at.Index, id: make([]byte, command.VaultLoginIDBytes)}
	rand.Read(h.id) // never fails: crypto/rand ends the process instead
	return h
}

func (h header) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, h.epoch)
	b = binary.BigEndian.AppendUint64(b, h.index)
	return append(b, h.id...)
}

func parse(token string) (h header, ciphertext []byte, ok bool) {
	encoded, hasPrefix := strings.CutPrefix(token, tokenPrefix)
	b, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if !hasPrefix || err != nil || len(b) < headerBytes {
		return header{}, nil, false
	}
	h = header{epoch: binary.BigEndian.Uint64(b), index: binary.BigEndian.Uint64(b[numberBytes:]), id: b[2*numberBytes : headerBytes]}
	return h, b[headerBytes:], true
}

// newAEAD derives a key for each login, so that GCM's limit on random nonces does not apply.
func newAEAD(secret []byte, clusterID string, h header) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, secret, h.id, "chancery-vault-login/1 "+clusterID, keyBytes)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func seal(secret []byte, clusterID string, h header, login *Login) (string, error) {
	aead, err := newAEAD(secret, clusterID, h)
	if err != nil {
		return "", fmt.Errorf("encrypt a login: %w", err)
	}
	plaintext := binary.BigEndian.AppendUint64(nil, uint64(login.FirstExpiry))
	plaintext = append(plaintext, login.Principal+":"+login.Credential...)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(aead.Seal(h.encode(), nil, plaintext, h.encode())), nil
}

// open returns nil if none of the secrets decrypts the ciphertext.
func open(secrets [][]byte, clusterID string, h header, ciphertext []byte) *Login {
	for _, secret := range secrets {
		aead, err := newAEAD(secret, clusterID, h)
		if err != nil {
			continue
		}
		plaintext, err := aead.Open(nil, nil, ciphertext, h.encode())
		if err != nil || len(plaintext) < numberBytes {
			continue
		}
		expiry := lifecycle.Instant(binary.BigEndian.Uint64(plaintext))
		principal, credential, _ := strings.Cut(string(plaintext[numberBytes:]), ":")
		return &Login{Credential: credential, VaultLogin: command.VaultLogin{Principal: principal, ID: h.id, FirstExpiry: expiry}}
	}
	return nil
}
