package config

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/ssh"
)

// TokenKeySuffix follows the name of a token file in the name of the file with the token's signing key.
const TokenKeySuffix = ".key"

const (
	tokenKeyBlock   = "OPENSSH PRIVATE KEY"
	tokenKeyComment = "chancery-token-key"
)

// A TokenKey is the private key that signs changes for one API token, as the text of an OpenSSH private
// key file. The empty value is no key. Unlike the token, it must never be sent to a node.
type TokenKey string

// NewTokenKey generates an Ed25519 key.
func NewTokenKey() (TokenKey, error) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", fmt.Errorf("generate a signing key: %w", err)
	}
	block, err := ssh.MarshalPrivateKey(private, tokenKeyComment)
	if err != nil {
		return "", fmt.Errorf("encode a signing key: %w", err)
	}
	return TokenKey(pem.EncodeToMemory(block)), nil
}

// Signer parses the key. It accepts only a result of NewTokenKey, so that another key that happens to be
// beside a token file is never used or replaced. Its errors never quote the key.
func (k TokenKey) Signer() (ssh.Signer, error) {
	errInvalid := errors.New("it is damaged, or is not the signing key of a token")
	block, _ := pem.Decode([]byte(k))
	if block == nil || !bytes.Contains(block.Bytes, []byte(tokenKeyComment)) {
		return nil, errInvalid
	}
	signer, err := ssh.ParsePrivateKey([]byte(k))
	if err != nil {
		return nil, errInvalid
	}
	return signer, nil
}

// Public returns the public key as in authorized_keys, or "" if the key is empty or invalid.
func (k TokenKey) Public() string {
	signer, err := k.Signer()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
}

// line returns the key as one line of base64, or "" if it is empty.
func (k TokenKey) line() string {
	block, _ := pem.Decode([]byte(k))
	if block == nil {
		return ""
	}
	return base64.StdEncoding.EncodeToString(block.Bytes)
}

// parseTokenKeyLine reverses TokenKey.line. It returns "" unless text is a key.
func parseTokenKeyLine(text string) TokenKey {
	b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return ""
	}
	key := TokenKey(pem.EncodeToMemory(&pem.Block{Type: tokenKeyBlock, Bytes: b}))
	if key.Public() == "" {
		return ""
	}
	return key
}
