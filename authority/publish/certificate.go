package publish

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Expired is the answer for a certificate that was good until it expired.
const Expired Answer = "expired"

// Certificate is the status of a certificate, with the reasons.
type Certificate struct {
	Answer     Answer
	Serial     lifecycle.Serial
	Issuer     lifecycle.KeyID // "" when the serial is not known, or not yet recorded
	IssuerKID  string
	NotBefore  lifecycle.Instant
	NotAfter   lifecycle.Instant
	Revocation *lifecycle.CertRevocation // nil = never put on the CRL, or taken off
	Deadline   *health.Deadline          // nil = it verifies until NotAfter
	Warning    string                    // why some verifiers reject it; see health.LimitCheck

	Fingerprint  []byte // SHA-256 of the stored certificate; CertificateStatus leaves it empty
	IssuerIsRoot bool   // set only if the caller specified the issuer by its key

	issued   *lifecycle.Certificate // selects the delivered chain; nil if the CA is unknown
	imported []byte                 // the DER of an imported certificate
}

// DeadlineFor returns the certificate's deadline according to validity, which may know more than the
// replicated state.
func (c Certificate) DeadlineFor(validity *health.Validity) *health.Deadline {
	if c.issued == nil {
		return validity.ChainDeadline(c.IssuerKID)
	}
	return validity.Deadline(c.issued)
}

// CertificateStatus returns the status of one certificate. fresh means that the View is as
// fresh as the caller requested. "Revoked" may come from any state; on hold, good and
// expired need a fresh one. A certificate that was announced and not recorded is unknown.
func CertificateStatus(view *state.View, serial lifecycle.Serial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	out := Certificate{Answer: absent(fresh), Serial: serial}
	c, err := view.Certificate(serial)
	if err != nil {
		return out, fmt.Errorf("look up a certificate: %w", err)
	}
	if c == nil {
		status, err := untrackedStatusBySerial(view, serial, fresh)
		if err != nil || status.Revocation != nil {
			return status, err
		}
		if c, _, err = view.ArchivedCertificate(serial); c == nil || err != nil {
			return status, nil // without its archive file, an expired certificate is unknown
		}
	}
	if c.State == lifecycle.CertIntent {
		return out, nil
	}
	out.Issuer, out.IssuerKID, out.NotBefore, out.NotAfter, out.Revocation = c.Issuer, c.IssuerKID, c.NotBefore, c.NotAfter, c.Revocation
	validity := health.NewValidity(view, now)
	out.issued = c
	out.Deadline = validity.Deadline(c)
	caRevoked := validity.CARevocation(c)
	if err := validity.Err(); err != nil {
		return out, err
	}
	ca := view.CACertByKID(c.IssuerKID)
	if c.SSH() {
		ca = &lifecycle.CACert{Issuer: c.Issuer, Version: c.Version, Node: c.Node} // the key pair itself
	}
	if ca != nil && c.State != lifecycle.CertRevoked {
		if fell := view.CACompromise(ca); fell != nil { // whoever has the key signs what is like it
			out.Answer, out.Revocation = Revoked, fell
			return out, nil
		}
	}
	switch {
	case c.State == lifecycle.CertRevoked:
		out.Answer = Revoked
	case caRevoked != nil && caRevoked.At <= c.NotAfter:
		out.Answer, out.Revocation = Revoked, caRevoked
	case !fresh:
		out.Answer = Indeterminate
	case c.State == lifecycle.CertHeld:
		out.Answer = OnHold
	case now > c.NotAfter:
		out.Answer = Expired
	default:
		out.Answer = Good
	}
	out.applyLimits(validity, nil)
	return out, nil
}

// applyLimits adds what the limits of its CAs mean for a certificate that is good. der may be nil.
func (c *Certificate) applyLimits(validity *health.Validity, der []byte) {
	if c.Answer == Good {
		check := validity.CheckLimits(c.issued, der)
		c.Deadline, c.Warning = check.Or(c.Deadline), check.Warning
	}
}

// CATrusted reports whether a CA certificate is valid and its instance is trusted.
func CATrusted(view *state.View, c *lifecycle.CACert, now lifecycle.Instant) bool {
	return view.CATrusted(c, now)
}

// Chain returns the valid CA certificates of an issuer's instances in DER, followed by the
// known ones between an external issuer and its root.
func Chain(view *state.View, issuer lifecycle.KeyID, now lifecycle.Instant) (ders [][]byte) {
	var between [][]byte
	for _, c := range view.CACerts(issuer) {
		if !CATrusted(view, c, now) {
			continue
		}
		ders = append(ders, c.DER)
		if view.Issuer(issuer).Kind != lifecycle.ExternalIssuer {
			continue
		}
		for _, above := range state.ChainCertificates(view.CAChain(c))[1:] {
			facts, err := lifecycle.ReadCertificate(above)
			root := err != nil || bytes.Equal(facts.Issuer, facts.Subject)
			if !root && !slices.ContainsFunc(between, func(b []byte) bool { return bytes.Equal(b, above) }) {
				between = append(between, above)
			}
		}
	}
	return append(ders, between...)
}

// RevokedRootKIDs returns the kids of this cluster's roots that are revoked as compromised or distrusted.
// It omits a root that is merely superseded or destroyed, because its certificates may still be in use.
func RevokedRootKIDs(view *state.View) (kids []string) {
	for _, is := range view.Issuers() {
		if is.Kind != lifecycle.RootIssuer {
			continue
		}
		for _, ca := range view.CACerts(is.Name) {
			if view.CAKeyRevoked(ca) {
				kids = append(kids, ca.KID)
			}
		}
	}
	return kids
}

// Roots returns the certificates of this cluster's roots in DER, without those of external
// CAs.
func Roots(view *state.View, now lifecycle.Instant) (ders [][]byte) {
	for _, is := range view.Issuers() {
		if is.Kind == lifecycle.RootIssuer {
			ders = append(ders, Chain(view, is.Name, now)...)
		}
	}
	return ders
}
