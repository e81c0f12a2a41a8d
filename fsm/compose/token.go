package compose

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Default lifetimes.
const (
	TokenTTL     = 30 * lifecycle.Day
	LoginTTL     = 8 * lifecycle.Hour
	JoinTokenTTL = 10 * lifecycle.Minute
	WaiverTTL    = 7 * lifecycle.Day

	EnrolledTTL = 366 * lifecycle.Day // of the token of an enrolled consumer, if the settings allow that long
)

// EnrolledLabel is the default label of the token that an enrolment creates.
const EnrolledLabel = "enrolled"

// LoginLabel is the label of the token that a login creates.
const LoginLabel = command.LoginLabel

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// NewTokenID returns a random id for a bearer token or a join token.
func NewTokenID() string { return hex.EncodeToString(random(8)) }

// NewToken draws the secret of a bearer token.
func NewToken(prefix, id string) string {
	return prefix + id + "_" + base64.RawURLEncoding.EncodeToString(random(32))
}

// JoinSeed derives the key of a join token from its secret.
func JoinSeed(secret [16]byte) [32]byte {
	return sha256.Sum256(append([]byte("chancery-join/1\x00"), secret[:]...))
}

// JoinPublicKey returns what the state stores of a join token from format 5 on.
func JoinPublicKey(seed [32]byte) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)
}

// Replacing returns the roles of a join token whose node replaces old, and inherits its roles. Those
// of a removed node are unknown, so the new node gets all.
func Replacing(p lifecycle.Place, id lifecycle.NodeID, old command.NodeBase, adopts bool) lifecycle.Place {
	p.Replaces, p.Adopts, p.Signer = id, adopts, p.Signer || old.Signer || old.Removed
	if p.Vote == "" && (old.Voter || old.Removed) {
		p.Vote = lifecycle.VoteSoon
	}
	return p
}
