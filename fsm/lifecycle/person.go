package lifecycle

import (
	"fmt"
	"strings"
)

// A PersonID identifies a person who logged in with single sign-on. Its form is PROVIDER/NAME, such
// as corp/carol@example.com, so equal names at two providers are two people. It is "" for every
// other caller. Entries and rows have one from Format 6 on.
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

// An Owner is the caller to whom a certificate, a token or a proposal belongs. People who share a
// principal are different owners.
type Owner struct {
	Principal string
	Person    PersonID
}

func (o Owner) String() string {
	if o.Person == "" {
		return o.Principal
	}
	return o.Principal + ":" + string(o.Person)
}

// Owner returns who requested the certificate.
func (c *Certificate) Owner() Owner { return Owner{c.Requester, c.Person} }

// SessionLabel is the label of a console session's token.
const SessionLabel = "console"

// Owner returns whom the token authenticates. Only a console session acts as the person from whose
// login it was derived.
func (t *Token) Owner() Owner {
	if t.Label != SessionLabel || t.Created.By != t.Principal {
		return Owner{Principal: t.Principal}
	}
	return Owner{t.Principal, t.Person}
}

// Owner returns who opened the proposal.
func (p *Proposal) Owner() Owner { return Owner{p.RequestedBy, p.Person} }
