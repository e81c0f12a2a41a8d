package lifecycle

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
)

// Account is an ACME account (RFC 8555). The owner of its private key orders certificates of
// one issuer as the principal of the token.
type Account struct {
	Issuer  KeyID    `cbor:"1,keyasint"`
	SPKI    []byte   `cbor:"2,keyasint"` // its public key, DER
	Contact []string `cbor:"3,keyasint,omitempty"`

	// Unbound says that the account was opened without a binding, so it must prove every
	// name.
	Unbound bool `cbor:"4,keyasint,omitempty"`

	// Authorizations are the latest results, the oldest first.
	Authorizations []Authorization `cbor:"5,keyasint,omitempty"`
}

// Authorization says whether an account may have a certificate for a name.
type Authorization struct {
	ID        []byte     `cbor:"1,keyasint"` // for one name in one order
	Name      string     `cbor:"2,keyasint"`
	Status    NameStatus `cbor:"3,keyasint"`
	Challenge string     `cbor:"4,keyasint,omitempty"` // the challenge that decided it
	Problem   string     `cbor:"5,keyasint,omitempty"` // an error type of the protocol
	Detail    string     `cbor:"6,keyasint,omitempty"` // why the name was not proven
	At        Instant    `cbor:"7,keyasint,omitempty"` // set by the entry
	Until     Instant    `cbor:"8,keyasint"`           // when it is deleted
}

// NameStatus is the result of an Authorization, in the terms of the protocol.
type NameStatus string

const (
	NameProved    NameStatus = "valid"       // also valid for later orders, until Until
	NameNotProved NameStatus = "invalid"     // only for this order; the next one may try again
	NameGivenUp   NameStatus = "deactivated" // by the account itself
)

// AuthorizationIDBytes is long enough that two random ids are never equal.
const AuthorizationIDBytes = 16

// MaxAuthorizations is the most that an account has. The oldest are deleted, and their names
// must be proven again.
const MaxAuthorizations = 256

// AccountHash identifies an account by its public key. A hash of this form never matches a
// bearer token, so the public key alone lets nobody in.
func AccountHash(issuer KeyID, spki []byte) [sha256.Size]byte {
	return sha256.Sum256(append([]byte("chancery/acme-account\n"+string(issuer)+"\n"), spki...))
}

// Authorized returns the result for an id, or another valid one for its name; nil = it is
// open.
func (a *Account) Authorized(id []byte, name string, now Instant) (found *Authorization) {
	for i := range a.Authorizations {
		r := &a.Authorizations[i]
		switch {
		case now >= r.Until:
		case string(r.ID) == string(id):
			return r
		case r.Status == NameProved && r.Name == name:
			found = r
		}
	}
	return found
}

// Types of challenges (RFC 8555 section 8, RFC 8737).
const (
	HTTP01    = "http-01"
	DNS01     = "dns-01"
	TLSALPN01 = "tls-alpn-01"
)

// ACMEChallenges lets ACME clients without a binding get certificates: they prove that they
// control each name. All of them act as one principal.
type ACMEChallenges struct {
	Types     []string `cbor:"1,keyasint" json:"types"`
	Networks  []string `cbor:"2,keyasint" json:"networks"` // CIDR: addresses that names may have
	Principal string   `cbor:"3,keyasint" json:"principal"`
}

// NeverOfAHost reports whether an address is of a kind at which no name is checked: loopback,
// link-local, multicast or broadcast.
func NeverOfAHost(a netip.Addr) bool {
	return a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

func (c *ACMEChallenges) check() error {
	if c == nil {
		return nil
	}
	if err := CheckPrincipalName(c.Principal); err != nil {
		return fmt.Errorf("whom clients without a binding act as: %w", err)
	}
	if len(c.Types) == 0 || len(c.Types) > 3 {
		return fmt.Errorf("%d types of challenges: name one to three of %s, %s and %s", len(c.Types), HTTP01, DNS01, TLSALPN01)
	}
	for i, t := range c.Types {
		if t != HTTP01 && t != DNS01 && t != TLSALPN01 || slices.Contains(c.Types[:i], t) {
			return fmt.Errorf("the type of challenge %.40q is unknown or named twice: choose from %s, %s and %s", t, HTTP01, DNS01, TLSALPN01)
		}
	}
	if len(c.Networks) == 0 {
		return fmt.Errorf("no network for challenges: name those where the clients are, for example 10.0.0.0/8")
	}
	return CheckNames("network", c.Networks)
}

// Narrows reports whether an account could get a certificate with old that it cannot get with
// t.
func (t *IssuerTerms) Narrows(old *IssuerTerms) bool {
	if len(old.ACME) > 0 && len(t.ACME) == 0 {
		return true
	}
	return old.ACMEChallenges != nil && (t.ACMEChallenges == nil || t.ACMEChallenges.Principal != old.ACMEChallenges.Principal)
}
