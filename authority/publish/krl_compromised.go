package publish

import (
	"cmp"
	"crypto/x509"
	"fmt"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// compromisedKeys is what the KRL of a CA key contains besides its revoked serials.
//
// Git checks a certificate at the date that the commit claims, so a stolen key can be used
// with any certificate it ever had. Listing the public key covers them all, but also locks
// out its plain authorized_keys entries. Only an operator's report may do that; for any
// other, the KRL lists all of the requester's certificates for the key.
type compromisedKeys struct {
	keys    [][]byte
	serials map[string][]uint64 // by kid of the CA instance
}

func findCompromisedKeys(view *state.View, name lifecycle.KeyID) (*compromisedKeys, error) {
	certs, err := compromisedCertificates(view, name)
	if err != nil {
		return nil, err
	}
	type report struct {
		keyHash, requester string
		person             lifecycle.PersonID
	}
	out, seen := &compromisedKeys{serials: map[string][]uint64{}}, map[report]bool{}
	untracked, err := untrackedCompromises(view, name)
	if err != nil {
		return nil, err
	}
	for _, r := range untracked {
		switch {
		case r.Scope < lifecycle.ScopeIssuer && r.Requester == "": // covers no other certificate
		case r.Scope >= lifecycle.ScopeIssuer && len(r.SSHKey) > 0 && !isSSHCA(view, r.SSHKey):
			out.keys = append(out.keys, r.SSHKey)
		default:
			certs = append(certs, &lifecycle.Certificate{SPKIHash: r.SPKIHash, Requester: r.Requester, Person: r.Person, Revocation: &r.CertRevocation})
		}
	}
	for _, c := range certs {
		q := state.CertQuery{Issuer: name, SPKIHash: c.SPKIHash}
		if c.Revocation.Scope < lifecycle.ScopeIssuer {
			q.Requester, q.Person = c.Requester, cmp.Or(lifecycle.PersonID(c.PersonSub), c.Person)
		}
		r := report{string(q.SPKIHash), q.Requester, q.Person}
		if seen[r] || r.keyHash == "" { // the key of an unrecorded certificate is unknown
			continue
		}
		seen[r] = true
		if err := out.add(view, q); err != nil {
			return nil, fmt.Errorf("list the key of certificate %s: %w", c.Serial, err)
		}
	}
	return out, nil
}

// add lists the certificates that match q, by their public key if q covers all requesters.
func (k *compromisedKeys) add(view *state.View, q state.CertQuery) error {
	for c, err := range view.AllCertificates(q) {
		if err != nil {
			return err
		}
		if q.Requester == "" {
			key, err := listableKey(view, c.Serial)
			if err != nil {
				return err
			}
			if key != nil {
				k.keys = append(k.keys, key)
				return nil
			}
		}
		k.serials[c.IssuerKID] = append(k.serials[c.IssuerKID], c.Serial.SSH())
	}
	return nil
}

func compromisedCertificates(view *state.View, name lifecycle.KeyID) ([]*lifecycle.Certificate, error) {
	var serials []lifecycle.Serial
	for _, v := range view.Versions(name) {
		for _, i := range view.PublicKeys(v) {
			if _, err := view.EachRevoked(i.KID, func(e state.RevokedEntry) bool {
				if lifecycle.IsCompromiseEntry(e.DER) {
					serials = append(serials, e.Serial)
				}
				return true
			}); err != nil {
				return nil, err
			}
		}
	}
	return view.CertificatesOf(serials)
}

func untrackedCompromises(view *state.View, name lifecycle.KeyID) (found []*lifecycle.UntrackedRevocation, err error) {
	for _, v := range view.Versions(name) {
		for _, i := range view.PublicKeys(v) {
			if err := view.EachUntracked(i.KID, func(_ lifecycle.RawSerial, r *lifecycle.UntrackedRevocation) {
				if r.Reason.IsCompromise() {
					found = append(found, r)
				}
			}); err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}

// listableKey returns a certificate's public key. It returns nil if the certificate was never
// stored, or if the key is one of the cluster's SSH CAs: listing that would revoke everything
// the CA has signed.
func listableKey(view *state.View, serial lifecycle.Serial) ([]byte, error) {
	blob, err := view.CertificateDER(serial)
	if err != nil || blob == nil {
		return nil, err
	}
	cert, err := lifecycle.ReadSSHCertificate(blob)
	if err != nil || isSSHCA(view, cert.Key) {
		return nil, err
	}
	return cert.Key, nil
}

func isSSHCA(view *state.View, blob []byte) bool {
	key, err := ssh.ParsePublicKey(blob)
	return err == nil && FindSSHCA(view, key) != nil
}

// FindSSHCA returns an instance of the SSH CA that has a public key, or nil if there is none.
func FindSSHCA(view *state.View, public ssh.PublicKey) *lifecycle.Instance {
	key, ok := public.(ssh.CryptoPublicKey)
	if !ok {
		return nil
	}
	spki, err := x509.MarshalPKIXPublicKey(key.CryptoPublicKey())
	if err != nil {
		return nil
	}
	kid, err := Thumbprint(spki)
	if err != nil {
		return nil
	}
	return view.SSHKeyOf(kid)
}
