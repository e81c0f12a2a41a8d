// Package profiles reads from the state what package pki needs to apply a certificate profile.
package profiles

import (
	"crypto/sha256"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Find returns the configured profile of that name, or else the built-in one, or nil.
func Find(v *state.View, name string) *pki.Profile {
	if p := v.Profile(name); p != nil {
		return &pki.Profile{Name: p.Name, Version: p.Version, Terms: p.ProfileTerms, Hash: [sha256.Size]byte(p.Hash)}
	}
	if name == lifecycle.ProfileOCSP {
		return nil
	}
	return pki.Builtin(name)
}

// Roles returns the roles of a principal on an issuer, which select a profile's rule for names. It
// returns nil if p is nil or revoked.
func Roles(p *lifecycle.Principal, issuer lifecycle.KeyID) []lifecycle.Role {
	if p == nil || p.RevokedAt != 0 {
		return nil
	}
	var roles []lifecycle.Role
	for _, g := range p.Grants {
		if g.Matches(issuer) {
			roles = append(roles, g.Role)
		}
	}
	return roles
}
