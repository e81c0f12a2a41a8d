package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestProfile returns the profile of a test certificate. A profile that an admin stores cannot replace it.
// An SSH certificate has no extensions, and an X.509 certificate can only authenticate a client.
func TestProfile(purpose lifecycle.Purpose, use lifecycle.TestUse) *Profile {
	terms := Builtin("client").Terms
	terms.Names, terms.Keys = nil, KeyTypes
	if purpose == lifecycle.ForSSH {
		terms = Builtin(lifecycle.ProfileSSHLogin).Terms
		terms.ExtendedUsage = nil
	}
	terms.DefaultValidity, terms.MaxValidity = use.MaxLifetime(), use.MaxLifetime()
	return NewProfile(lifecycle.ProfileTest, 0, terms)
}

// DraftTest drafts an X.509 certificate for the probe key of a test identity, or else for a new key whose
// private half it discards. The names were authorized when the identity was set, so only the limits of the
// CA apply to them.
func (ca *CA) DraftTest(id *lifecycle.TestIdentity, profile *Profile, serial lifecycle.Serial) (*Draft, error) {
	spki := id.PublicKey
	if len(spki) == 0 {
		discarded, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		if spki, err = x509.MarshalPKIXPublicKey(discarded.Public()); err != nil {
			return nil, err
		}
	}
	key, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil, fmt.Errorf("%w: read the probe key: %w", ErrOrder, err)
	}
	keyType, err := KeyType(key)
	if err != nil {
		return nil, fmt.Errorf("%w: the probe key: %w", ErrOrder, err)
	}
	request := &Request{Key: key, KeyType: keyType, SPKI: spki, CommonName: id.Name, Names: Names{DNS: id.DNS, URIs: id.URIs}}
	return ca.Draft(Order{Request: request, Profile: profile, Serial: serial, Now: serial.At(), namesAuthorized: true})
}

// testIdentity returns exactly the requested names. The profile has no rules, so acceptSubject adds none.
func (ca *CA) testIdentity(o Order) (Subject, Names, error) {
	names, err := o.Request.Names.Normalize()
	if err != nil {
		return nil, names, err
	}
	if err := ca.acceptSubject(o, o.Request.CommonName, &names); err != nil {
		return nil, names, err
	}
	return Subject{{oidCommonName, o.Request.CommonName}}, names, nil
}

// DraftTestSSH drafts an SSH user certificate for a consumer's test identity. The caller must discard the
// private key. The certificate is then no credential, so the max_ttl of the CA does not apply.
func DraftTestSSH(consumer string, id *lifecycle.TestIdentity, key ssh.PublicKey, caKey []byte, profile *Profile, serial lifecycle.Serial) (*Draft, error) {
	return DraftSSH(SSHOrder{Key: key, Logins: []string{id.Name}, Requester: Requester{Name: consumer, Roles: []lifecycle.Role{lifecycle.Admin}},
		Profile: profile, Serial: serial, Now: serial.At(), CA: caKey})
}
