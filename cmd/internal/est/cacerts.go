package est

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/authority/issuing"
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
	if err := transport.CheckConfirmed(v, issuer); err != nil {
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
		return wire.Errorf(wire.NotFound, "issuer %s has no valid CA certificate", issuer).WithHint("chancery issuer show %s", issuer)
	}
	return c.respond(typePKCS7, certs...)
}

// trustedChain returns ca and the certificates above it in DER, or nil if devices must not trust ca.
func trustedChain(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) [][]byte {
	chain := issuing.Chain(v, ca)
	invalid := func(ca *lifecycle.CACert) bool {
		return v.CurrentLink(ca).Revocation() != nil || now > ca.NotAfter || v.CAKeyDistrustedAt(ca) != 0
	}
	if !v.CATrusted(ca, now) || !v.HasValidChain(ca, now) || slices.ContainsFunc(chain, invalid) {
		return nil
	}
	below, root := issuing.Path(chain)
	// Devices install a root as a trust anchor. If it is retired, they get only its cross-certificate.
	top := chain[len(chain)-1]
	retired := bytes.Equal(root, top.DER) && !v.CATrusted(top, now)
	if root == nil || retired {
		return below
	}
	return append(below, root)
}
