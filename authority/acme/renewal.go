package acme

import (
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Window is when a certificate should be renewed (RFC 9773).
type Window struct {
	From, To lifecycle.Instant
	Again    time.Duration // until the client should ask again
}

const (
	askAgain     = 6 * time.Hour
	askAgainSoon = time.Hour // while the certificate lives a day
)

// Renewal says when to renew a certificate: between half and two thirds of its life, and at
// once when nobody may rely on it any more, because it or what is above it was revoked.
// If a CRL of its chain can no longer be signed, the window ends well before that CRL expires.
// While the issuer's chain allows no longer certificate, the window moves to the end of that chain.
func (d *Service) Renewal(issuer, id string) (w Window, err error) {
	v := d.Ledger.View()
	c, err := findCertificate(v, issuer, id)
	if err != nil {
		return w, err
	}
	life := c.NotAfter - c.NotBefore
	w = Window{From: c.NotBefore + life/2, To: c.NotBefore + life/3*2, Again: askAgain}
	if life <= lifecycle.Instant(lifecycle.Day+lifecycle.Hour) {
		w.Again = askAgainSoon
	}
	validity := health.NewValidity(v, d.now())
	if early, ok := validity.EarlyRenewal(c); ok && early.To < w.To {
		w.From, w.To, w.Again = min(w.From, early.From), early.To, askAgainSoon
	}
	end := validity.End(c)
	dueSoon := d.now().Add(lifecycle.Milliseconds(w.Again.Milliseconds())) >= min(w.From, end)
	if dueSoon && validity.RenewalObstacle(c) != "" {
		w.From = max(w.From, end.Add(-lifecycle.Hour))
		w.To = max(w.To, end)
		w.Again = askAgainSoon
	}
	if r := c.Revocation; r != nil {
		w.From, w.To = r.At.Add(-lifecycle.Hour), min(r.At, d.now()-1)
	}
	return w, nil
}

// findCertificate reads an id of RFC 9773 section 4.1: the key id of the CA and the serial.
func findCertificate(v *state.View, issuer, id string) (*lifecycle.Certificate, error) {
	ca, number, ok := strings.Cut(id, ".")
	key, err := base64.RawURLEncoding.DecodeString(ca)
	if err != nil || !ok {
		return nil, refuse(Malformed, "%.100q is no id of a certificate: it has the CA's key id and the serial, with a dot between", id)
	}
	raw, err := base64.RawURLEncoding.DecodeString(number)
	serial, ours := lifecycle.SerialOf(raw)
	if err != nil || !ours {
		return nil, refuse(NotFound, "the serial in %.100q is none of this cluster", id)
	}
	c, err := v.Certificate(serial)
	if err != nil {
		return nil, err
	}
	if c == nil || string(c.Issuer) != issuer || string(keyID(v, c)) != string(key) {
		return nil, refuse(NotFound, "issuer %s has no certificate %.100q", issuer, id)
	}
	return c, nil
}

// keyID is that of the CA certificate above one.
func keyID(v *state.View, c *lifecycle.Certificate) []byte {
	if ca := v.CACertByKID(c.IssuerKID); ca != nil {
		if cert, err := pki.ParseCA(ca.DER); err == nil {
			return cert.SubjectKeyId
		}
	}
	return nil
}

// renewalID writes the id of a certificate that an order replaces.
func (d *Service) renewalID(serial []byte) string {
	v := d.Ledger.View()
	c, err := v.Certificate(lifecycle.Serial(serial))
	if err != nil || c == nil {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(keyID(v, c)) + "." + base64.RawURLEncoding.EncodeToString(serial)
}

// checkReplaces finds the certificate that an order says it replaces.
func (d *Service) checkReplaces(s *sender, id string, names []string) ([]byte, error) {
	const longest = 200 // a key id of 64 bytes and a serial number of 32 need 130
	if len(id) > longest {
		return nil, refuse(Malformed, "replaces must have at most %d characters, got %d", longest, len(id))
	}
	c, err := findCertificate(d.Ledger.View(), string(s.account.Account.Issuer), id)
	if p, ok := errors.AsType[*Problem](err); ok && p.Kind == NotFound && mayBeUntracked(d.Ledger.View(), s.account.Account.Issuer, id) {
		return nil, nil // there is no row to mark, and the order is authorized like any other
	}
	switch {
	case err != nil:
		return nil, err
	case !d.mayReplace(s.account, c, names):
		return nil, refuse(Unauthorized, "the certificate %s, which the order replaces, is somebody else's", c.Serial)
	case c.ReplacedBy != nil:
		return nil, refuse(AlreadyReplaced, "the certificate %s was replaced by %s", c.Serial, *c.ReplacedBy)
	}
	return c.Serial[:], nil
}
