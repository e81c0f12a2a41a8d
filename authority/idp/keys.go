package idp

import (
	"github.com/chancery-project/chancery/fsm/jwkset"
)

// ErrNoKeys reports a valid JWK set without a signing key: the provider has withdrawn all keys.
var ErrNoKeys = jwkset.ErrNoKeys

// KeySet is a parsed JWK set.
type KeySet = jwkset.Set

// ParseKeySet reads a JWK set. See jwkset.Parse.
func ParseKeySet(b []byte) (KeySet, error) { return jwkset.Parse(b) }
