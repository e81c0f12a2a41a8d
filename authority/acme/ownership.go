package acme

import (
	"bytes"
	"crypto/x509"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A bound account is a credential of its principal and may manage that principal's
// certificates. All unbound accounts of an issuer share one principal, so for them the
// principal says nothing about who owns a certificate.

// holdsKey reports whether the request was signed with the certificate's private key.
func (s *sender) holdsKey(cert *x509.Certificate) bool {
	return bytes.Equal(s.spki, cert.RawSubjectPublicKeyInfo)
}

// authorizeRevocation applies RFC 8555 section 7.6 to a sender that does not hold the
// certificate's key. The authority checks the principal's permission afterwards.
func (d *Service) authorizeRevocation(v *state.View, s *sender, c *lifecycle.Certificate, reason lifecycle.Reason) error {
	switch {
	case s.account == nil:
		return refuse(Unauthorized, "sign with an account that may revoke the certificate, or with its own private key")
	case !s.account.Account.Unbound:
		return nil
	case !d.controls(s.account, c):
		return refuse(Unauthorized, "this account may not revoke certificate %s: sign with the account that ordered it, or with the certificate's private key", c.Serial)
	case !reason.IsCompromise():
		return nil
	}
	// A compromise revokes every certificate for the key. Having ordered one of them is not
	// enough, because a CSR can be copied.
	for other, err := range v.AllCertificates(state.CertQuery{SPKIHash: c.SPKIHash}) {
		if err != nil {
			return err
		}
		if c.Account != s.account.ID || other.Account != s.account.ID {
			return refuse(Unauthorized, "%s revokes every certificate for this key, and this account is not known to have ordered them all: sign with the certificate's private key, or give another reason", reason)
		}
	}
	return nil
}

// mayReplace reports whether the account may mark c as replaced by an order for names.
func (d *Service) mayReplace(account *lifecycle.Token, c *lifecycle.Certificate, names []string) bool {
	if c.Owner() != account.Owner() {
		return false
	}
	// Certificates from before format 5 record no account, and their authorizations have
	// expired by renewal time. The order cannot be finalized until its names are validated,
	// so covering all the old names is equivalent to holding authorizations for them.
	return !account.Account.Unbound || d.controls(account, c) || c.Account == "" && coversNames(names, c)
}

// mayDownload reports whether the account may fetch c.
func mayDownload(account *lifecycle.Token, c *lifecycle.Certificate) bool {
	return c.Owner() == account.Owner() && (!account.Account.Unbound || c.Account == "" || c.Account == account.ID)
}

// controls reports whether an unbound account ordered c or holds valid authorizations for
// all its names. It never controls another principal's certificate.
func (d *Service) controls(account *lifecycle.Token, c *lifecycle.Certificate) bool {
	var validated []string
	for _, a := range account.Account.Authorizations {
		if a.Status == lifecycle.NameProved && d.now() < a.Until {
			validated = append(validated, a.Name)
		}
	}
	return c.Owner() == account.Owner() && (c.Account == account.ID || coversNames(validated, c))
}

// coversNames reports whether identifiers, as a client spelled them, include all names of c.
func coversNames(identifiers []string, c *lifecycle.Certificate) bool {
	if len(c.DNS)+len(c.IPs) == 0 || len(c.URIs)+len(c.Emails)+len(c.UPNs) > 0 || c.CA {
		return false // no challenge validates such a certificate
	}
	var have pki.Names
	for one := range slices.Chunk(identifiers, 1) { // together they may exceed the limit for one certificate
		if n, err := (&order{Names: one}).names().Normalize(); err == nil {
			have.DNS, have.IPs = append(have.DNS, n.DNS...), append(have.IPs, n.IPs...)
		}
	}
	return len(namesOnlyIn(pki.Names{DNS: c.DNS, IPs: c.IPs}, have)) == 0
}
