package est

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// caCerts responds with the issuer's trusted CA certificates of all versions, and their chains. The
// active version comes first, for devices that store only one.
func (c *call) caCerts() error {
	v, err := c.freshView()
	if err != nil {
		return err
	}
	issuer, now := c.label.issuer, lifecycle.Instant(c.Clock().UnixMilli())
	if err := transport.CheckConfirmed(v, append(v.IssuersAbove(issuer), issuer)...); err != nil {
		return err
	}
	var active, others, certs [][]byte
	for _, ca := range v.CACerts(issuer) {
		if ca.Version == v.Key(issuer).Active {
			active = append(active, trustedChain(v, ca, now)...)
		} else {
			others = append(others, trustedChain(v, ca, now)...)
		}
	}
	for _, der := range slices.Concat(active, others) {
		if !slices.ContainsFunc(certs, func(seen []byte) bool { return bytes.Equal(seen, der) }) {
			certs = append(certs, der)
		}
	}
	if len(certs) == 0 {
		return wire.Errorf(wire.NotFound, "issuer %s has no valid CA certificate: contact the CA's operator", issuer)
	}
	if !slices.ContainsFunc(certs, isRoot) {
		c.warn("EST clients may reject CA certificates without a root",
			fmt.Errorf("the chain of %s has no root: if it is external, run chancery issuer import %[1]s with the whole chain", issuer))
	}
	return c.respond(typePKCS7, certs...)
}

// trustedChain returns ca and the certificates above it in DER, or nil if devices must not trust ca.
func trustedChain(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) [][]byte {
	chain := v.CAChain(ca)
	invalid := func(ca *lifecycle.CACert) bool {
		return v.CurrentLink(ca).Revocation() != nil || now > ca.NotAfter || v.CAKeyDistrustedAt(ca) != 0
	}
	if !v.CATrusted(ca, now) || !v.HasValidChain(ca, now) || slices.ContainsFunc(chain, invalid) {
		return nil
	}
	certs, top := state.ChainCertificates(chain), chain[len(chain)-1]
	// Devices install a root as a trust anchor. If it is retired, they get only its cross-certificate.
	if top.IsRoot() && !v.CATrusted(top, now) {
		certs = certs[:len(certs)-1]
	}
	// Every certificate must chain to a root in the response (RFC 7030, section 4.1.3).
	if cross := v.CrossCertificate(top, now); cross != nil {
		if signer := v.CACertByKID(cross.IssuerKID); !invalid(signer) {
			certs = append(certs, cross.DER, signer.DER)
		}
	}
	return certs
}

func isRoot(der []byte) bool {
	cert, err := lifecycle.ReadCertificate(der)
	return err == nil && bytes.Equal(cert.Issuer, cert.Subject)
}
