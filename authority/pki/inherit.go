package pki

import (
	"crypto/x509"
	"net"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
)

// maxRepeatedBytes leaves half of the largest certificate to its key, signature and other extensions.
const maxRepeatedBytes = command.MaxCertBytes / 2

// repeatConstraints narrows the name constraints in the template of a CA certificate to those of the
// chain above it. That changes nothing for RFC 5280, but strongSwan 5.9.8 rejects a CA that
// does not repeat the constraints of its parent.
func (ca *CA) repeatConstraints(t *x509.Certificate) error {
	if !ca.constrained || slices.ContainsFunc(ca.chain, hasUnusualRange) {
		return nil
	}
	own := Limits{Names: compose.NameConstraints(t)}
	names := slices.Concat(ChainLimits{own}, ca.limits).Names()
	size := 0
	for _, kind := range constraintKinds(names) {
		for _, name := range slices.Concat(kind.permitted, kind.excluded) {
			size += max(len(name), 2*net.IPv6len) + 4
		}
	}
	if size > maxRepeatedBytes {
		return nil
	}
	// An outside CA may have left its constraints non-critical, for verifiers that do not support them.
	critical := constrained(t) || slices.ContainsFunc(ca.chain, func(c *x509.Certificate) bool { return c.PermittedDNSDomainsCritical })
	if err := constrain(t, &names); err != nil {
		return err
	}
	t.PermittedDNSDomainsCritical = critical
	return nil
}

// hasUnusualRange reports whether an outside CA has an address range that constrain cannot write again
// with the same meaning: one with host bits, or of IPv4-mapped IPv6 addresses.
func hasUnusualRange(c *x509.Certificate) bool {
	hasHostBits := func(r *net.IPNet) bool { return !r.IP.Equal(r.IP.Mask(r.Mask)) }
	return hasMappedRange(c) || slices.ContainsFunc(slices.Concat(c.PermittedIPRanges, c.ExcludedIPRanges), hasHostBits)
}
