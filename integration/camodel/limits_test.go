package camodel

import (
	"crypto/x509"
	"slices"
)

// These are the limits that docs/reference/certificates.md states under "A CA with several
// certificates". Add one here only together with its sentence there.

// lost reports whether a restore has lost a CA certificate, which must then be revoked by file.
func (c *certificate) lost() bool { return c.key != nil && c.unrecorded }

// pool returns the CA certificates from which a thief can build a chain that the cluster knows of.
func (w *world) pool() []*x509.Certificate {
	return chain(slices.DeleteFunc(slices.Clone(w.caCerts), (*certificate).lost)).parsed()
}

// belowFormerOutsideRoot reports whether the chain ends at an outside root that one of its CAs has no
// valid current chain to. The issuer's roots omit it.
func (w *world) belowFormerOutsideRoot(l *leaf) bool {
	root := l.delivered[len(l.delivered)-1].signer
	return root.issuer == nil && slices.ContainsFunc(l.delivered, func(c *certificate) bool {
		current := c.signer.currentChain()
		return !slices.Contains(current, root.current) || !w.untouched(current)
	})
}

// predatesReleaseOfCross reports whether the chain has a cross-certificate whose hold ended later. No
// record shows when the hold began, so the status assumes that the chain lacks it.
func (l *leaf) predatesReleaseOfCross() bool {
	return slices.ContainsFunc(l.delivered, func(c *certificate) bool { return c.isCross() && c.releasedAt.After(l.seenAt) })
}

// mayHaveAnyChain reports whether a certificate is unstored, and its CA's reservation for those may
// still last. No record shows status which chains they have.
func (w *world) mayHaveAnyChain(l *leaf) bool {
	return l.unstored && w.clock.Now().Before(l.NotAfter.Add(day))
}
