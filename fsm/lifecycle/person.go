package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// A PersonID is the name of a person who logged in with single sign-on. Its form is PROVIDER/NAME, such
// as corp/carol@example.com, so equal names at two providers are two people. It is "" for every
// other caller. Entries and rows have one from Format 6 on.
//
// A provider can change a name or reassign it, so the name identifies a person only if there is no PersonSub.
type PersonID string

// maxPersonName is the length of the longest email address (RFC 5321, section 4.5.3.1.3).
const maxPersonName = 254

// NewPersonID returns the ID of the person with a name at a provider. The name must not contain a
// slash, which precedes the serial number in an SSH key ID.
func NewPersonID(provider, name string) (PersonID, error) {
	if err := CheckName("identity provider", provider); err != nil {
		return "", err
	}
	if name == "" || len(name) > maxPersonName || !Printable(name) || strings.Contains(name, "/") || strings.TrimSpace(name) != name {
		return "", fmt.Errorf("invalid person %q: a name has 1 to %d bytes, without slashes, control characters or surrounding spaces", short(name), maxPersonName)
	}
	return PersonID(provider + "/" + name), nil
}

// Provider returns the name of the person's identity provider.
func (p PersonID) Provider() string {
	provider, _, _ := strings.Cut(string(p), "/")
	return provider
}

// Name returns the value of the provider's person claim.
func (p PersonID) Name() string {
	_, name, _ := strings.Cut(string(p), "/")
	return name
}

// Source returns the source of what the person has requested, or "" if p is "".
func (p PersonID) Source() Source {
	if p == "" {
		return ""
	}
	return FromPerson.Of(string(p))
}

// Check validates an ID, which may be "".
func (p PersonID) Check() (err error) {
	if p != "" {
		_, err = NewPersonID(p.Provider(), p.Name())
	}
	return err
}

// A PersonSub identifies a person by the claim sub, which a provider never changes or reassigns (OpenID
// Connect Core, section 5.7). Its form is PROVIDER/sub/VALUE. VALUE is opaque and case-sensitive.
// Entries and rows have one from Format 7 on, unless the ID token lacks the claim.
type PersonSub string

const (
	subPrefix   = "sub/" // a name has no slash, so it cannot start with this
	maxSubBytes = 255    // OpenID Connect Core, section 2
)

// NewPersonSub returns the PersonSub for the claim sub of a provider's ID token, or "" if sub is "". It
// hashes a value that is too long or unprintable.
func NewPersonSub(provider, sub string) PersonSub {
	if sub == "" {
		return ""
	}
	if len(sub) > maxSubBytes || !Printable(sub) {
		sum := sha256.Sum256([]byte(sub))
		sub = "sha256:" + hex.EncodeToString(sum[:])
	}
	return PersonSub(provider + "/" + subPrefix + sub)
}

// Provider returns the name of the person's identity provider.
func (s PersonSub) Provider() string { return PersonID(s).Provider() }

// Value returns the claim sub, or "" if s does not have the form of a PersonSub.
func (s PersonSub) Value() string {
	if value, ok := strings.CutPrefix(PersonID(s).Name(), subPrefix); ok {
		return value
	}
	return ""
}

// Source returns the source of what the person has requested under any name, or "" if s is "".
func (s PersonSub) Source() Source { return PersonID(s).Source() }

// Check validates a PersonSub, which may be "".
func (s PersonSub) Check() error {
	if s != "" && (CheckName("identity provider", s.Provider()) != nil || s != NewPersonSub(s.Provider(), s.Value())) {
		return fmt.Errorf("invalid person %q: the form is PROVIDER/sub/VALUE, with a printable value of 1 to %d bytes", short(string(s)), maxSubBytes)
	}
	return nil
}

// A PersonName records that a person has logged in under a name. From Format 7 on.
type PersonName struct {
	Rev       uint64    `cbor:"1,keyasint"`
	Person    PersonID  `cbor:"2,keyasint"`
	PersonSub PersonSub `cbor:"3,keyasint"`
}

// An Owner is the caller to whom a certificate, a token or a proposal belongs. People who share a
// principal are different owners. Compare owners with Same.
type Owner struct {
	Principal string
	Person    PersonID
	PersonSub PersonSub
}

// Same reports whether o and other are the same caller. It compares names only if one of them has no
// PersonSub, like the rows from before Format 7.
func (o Owner) Same(other Owner) bool {
	if o.PersonSub != "" && other.PersonSub != "" {
		return o.Principal == other.Principal && o.PersonSub == other.PersonSub
	}
	return o.Principal == other.Principal && o.Person == other.Person
}

func (o Owner) String() string {
	if o.Person == "" {
		return o.Principal
	}
	return o.Principal + ":" + string(o.Person)
}

// Owner returns who requested the certificate.
func (c *Certificate) Owner() Owner { return Owner{c.Requester, c.Person, c.PersonSub} }

// SessionLabel is the label of a console session's token.
const SessionLabel = "console"

// Owner returns whom the token authenticates. Only a console session acts as the person from whose
// login it was derived.
func (t *Token) Owner() Owner {
	if t.Label != SessionLabel || t.Created.By != t.Principal {
		return Owner{Principal: t.Principal}
	}
	return Owner{t.Principal, t.Person, t.PersonSub}
}

// Owner returns who opened the proposal.
func (p *Proposal) Owner() Owner { return Owner{p.RequestedBy, p.Person, p.PersonSub} }
