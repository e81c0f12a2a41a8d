package api

import (
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// trustedRevocations names the certificates among found, and omits those that the caller may not read.
func (c *call) trustedRevocations(found []health.TrustedRevocation) (out []wire.TrustedRevocation) {
	for _, r := range found {
		w := wire.TrustedRevocation{Key: string(r.Key), Serial: string(r.Serial)}
		if r.Serial != "" && !c.reads().certificatesOf(r.Key) {
			continue
		}
		if serial, isOwn := lifecycle.SerialOf(r.Serial.Bytes()); isOwn {
			// Without its record, the serial number still identifies the certificate.
			if row, err := c.snap.Certificate(serial); err == nil && row != nil && row.Issuer == r.Key {
				w.Name = nameOf(row)
			}
		}
		out = append(out, w)
	}
	return out
}

// readsRevocation reports whether any of the caller's keys, or a CA above them, has a revocation that a
// verifier could lack.
func (c *call) readsRevocation(accepting *health.Acceptance) bool {
	var keys []lifecycle.KeyID
	c.snap.EachKey("", func(k *lifecycle.Key) bool {
		if c.readsKey(k.ID) || c.reads().issuer(k.ID) {
			keys = append(keys, k.ID)
		}
		return true
	})
	return slices.ContainsFunc(keys, accepting.HasRevocations)
}
