package bootstrap

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// MinSecretBytes is the length of the shortest secret. A node sends an HMAC to whatever answers at
// a peer's address, so the secret must resist offline guessing.
const MinSecretBytes = 32

// Secret is the secret that the peers share. Printing it shows only a pointer.
type Secret struct{ key *string }

// NewSecretFile returns the content of a file with a new random secret.
func NewSecretFile() []byte {
	var key [MinSecretBytes]byte
	rand.Read(key[:])
	return []byte(hex.EncodeToString(key[:]) + "\n")
}

// ParseSecret parses the content of a secret file, which is one line of text. name is for errors.
func ParseSecret(name string, content []byte) (Secret, error) {
	const remedy = "create one with: openssl rand -hex 32"
	key, err := userinput.Token(name, content)
	if err != nil {
		// The cause is left out because it may quote the content.
		return Secret{}, fmt.Errorf("%s must contain the secret as one line of text without spaces; %s", name, remedy)
	}
	if len(key) < MinSecretBytes {
		return Secret{}, fmt.Errorf("the secret in %s is shorter than %d bytes; %s", name, MinSecretBytes, remedy)
	}
	return Secret{&key}, nil
}

// A purpose separates the uses of the secret.
type purpose string

const (
	purposeRequest   purpose = "chancery-bootstrap/1 request"
	purposeResponse  purpose = "chancery-bootstrap/1 response"
	purposeJoinToken purpose = "chancery-bootstrap/1 join token" //nolint:gosec // a label
	purposeFounder   purpose = "chancery-bootstrap/1 founder"
)

func (s Secret) mac(p purpose, parts ...[]byte) []byte {
	m := hmac.New(sha256.New, []byte(*s.key))
	for _, part := range append([][]byte{[]byte(p)}, parts...) {
		m.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		m.Write(part)
	}
	return m.Sum(nil)
}

// JoinSecret returns the secret of the join token with which a peer joins a new cluster.
func (s Secret) JoinSecret(clusterID string, peer Address) [16]byte {
	return [16]byte(s.mac(purposeJoinToken, []byte(clusterID), []byte(peer)))
}

// FounderKey returns the key that endorses the node that creates the cluster. A kit that is created
// before any node exists records this key, and can then verify the cluster's backups.
func (s Secret) FounderKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(s.mac(purposeFounder))
}

// JoinTokenID returns the ID of that token.
func JoinTokenID(clusterID string, peer Address) string {
	sum := sha256.Sum256([]byte(string(purposeJoinToken) + "\x00" + clusterID + "\x00" + string(peer)))
	return hex.EncodeToString(sum[:8])
}
