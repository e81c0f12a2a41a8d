package userinput

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
)

// Package ssh does not parse DSA keys. Chancery never certifies one, but an imported CA may have,
// and such a certificate must still be found and revoked.

const (
	dsaKeyType  = "ssh-dss"
	dsaCertType = "ssh-dss-cert-v01@openssh.com"
)

// An opaqueSSHKey can be encoded, but verifies nothing.
type opaqueSSHKey struct {
	keyType string
	blob    []byte
}

func (k opaqueSSHKey) Type() string    { return k.keyType }
func (k opaqueSSHKey) Marshal() []byte { return k.blob }

func (opaqueSSHKey) Verify([]byte, *ssh.Signature) error {
	return errors.New("DSA signatures are not supported")
}

// sshField is a string in SSH wire format, and the bytes that follow it.
type sshField struct {
	Value string
	Rest  []byte `ssh:"rest"`
}

type dsaFields struct {
	P, Q, G, Y []byte
	Rest       []byte `ssh:"rest"`
}

// ParseSSHKey is ssh.ParsePublicKey that also accepts DSA keys and their certificates.
// Pass a certificate through EncodableSSHKey before encoding it.
func ParseSSHKey(blob []byte) (ssh.PublicKey, error) {
	var name sshField
	if err := ssh.Unmarshal(blob, &name); err != nil {
		return nil, err
	}
	switch name.Value {
	case dsaCertType:
		return parseDSACertificate(name.Rest)
	case dsaKeyType:
		var key dsaFields
		if err := ssh.Unmarshal(name.Rest, &key); err != nil || len(key.Rest) > 0 {
			return nil, errors.New("invalid DSA key")
		}
		return opaqueSSHKey{dsaKeyType, slices.Clone(blob)}, nil
	}
	return ssh.ParsePublicKey(blob)
}

// parseDSACertificate lets package ssh parse the certificate with a placeholder for its key.
func parseDSACertificate(body []byte) (ssh.PublicKey, error) {
	var nonce sshField
	if err := ssh.Unmarshal(body, &nonce); err != nil {
		return nil, err
	}
	var key dsaFields
	if err := ssh.Unmarshal(nonce.Rest, &key); err != nil {
		return nil, err
	}
	nonce.Rest = ssh.Marshal(sshField{string(make([]byte, ed25519.PublicKeySize)), key.Rest})
	parsed, err := ssh.ParsePublicKey(ssh.Marshal(sshField{ssh.CertAlgoED25519v01, ssh.Marshal(nonce)}))
	if err != nil {
		return nil, err
	}
	key.Rest = nil
	// The key keeps the placeholder's type, because Certificate.Marshal panics on an unknown one.
	parsed.(*ssh.Certificate).Key = opaqueSSHKey{ssh.KeyAlgoED25519, ssh.Marshal(sshField{dsaKeyType, ssh.Marshal(key)})}
	return parsed, nil
}

// EncodableSSHKey restores the type of a DSA certificate from ParseSSHKey or SSHCertificate.
// It returns any other key unchanged.
func EncodableSSHKey(key ssh.PublicKey) ssh.PublicKey {
	cert, ok := key.(*ssh.Certificate)
	if !ok {
		return key
	}
	if _, isDSA := cert.Key.(opaqueSSHKey); !isDSA {
		return key
	}
	body := cert.Marshal()[4+len(cert.Type()):]
	return opaqueSSHKey{dsaCertType, ssh.Marshal(sshField{dsaCertType, body})}
}

// parseAuthorizedKey is ssh.ParseAuthorizedKey that also accepts a DSA certificate in the first line.
func parseAuthorizedKey(text string) (key ssh.PublicKey, rest []byte, err error) {
	line, after, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if fields := strings.Fields(line); len(fields) > 1 && fields[0] == dsaCertType {
		blob, err := base64.StdEncoding.DecodeString(fields[1])
		if err != nil {
			return nil, nil, err
		}
		key, err = ParseSSHKey(blob)
		return key, []byte(after), err
	}
	key, _, _, rest, err = ssh.ParseAuthorizedKey([]byte(text))
	return key, rest, err
}
