// Package sshsign creates SSH signatures in the format of `ssh-keygen -Y sign` (OpenSSH's
// PROTOCOL.sshsig). It is separate from sshsig, which verifies them, because Apply must stay pure.
package sshsign

import (
	"crypto"
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/sshsig"
	"golang.org/x/crypto/ssh"
)

const (
	magic      = "SSHSIG"
	hashName   = "sha512"
	lineLength = 70
)

// Sign returns an armored signature over message.
func Sign(key ssh.Signer, namespace string, message []byte) ([]byte, error) {
	digest := sha512.Sum512(message)
	signed := ssh.Marshal(struct {
		Namespace, Reserved, Hash string
		Digest                    []byte
	}{namespace, "", hashName, digest[:]})
	sig, err := key.Sign(rand.Reader, append([]byte(magic), signed...))
	if err != nil {
		return nil, fmt.Errorf("sign with %s: %w", ssh.FingerprintSHA256(key.PublicKey()), err)
	}
	blob := ssh.Marshal(struct {
		Version                   uint32
		PublicKey                 []byte
		Namespace, Reserved, Hash string
		Signature                 []byte
	}{1, key.PublicKey().Marshal(), namespace, "", hashName, ssh.Marshal(sig)})
	return armor(append([]byte(magic), blob...)), nil
}

// SignWith is Sign for the private key of a node or a client certificate.
func SignWith(key crypto.Signer, namespace string, message []byte) ([]byte, error) {
	signer, err := ssh.NewSignerFromSigner(key)
	if err != nil {
		return nil, fmt.Errorf("use the key for an SSH signature: %w", err)
	}
	return Sign(signer, namespace, message)
}

func armor(blob []byte) []byte {
	out := []byte("-----BEGIN SSH SIGNATURE-----\n")
	for line := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, blob), lineLength) {
		out = append(append(out, line...), '\n')
	}
	return append(out, "-----END SSH SIGNATURE-----\n"...)
}

// Supports reports whether nodes can verify the signatures of this type of key.
func Supports(public crypto.PublicKey) bool {
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		return false
	}
	_, err = sshsig.ParseKey(key.Marshal())
	return err == nil
}
