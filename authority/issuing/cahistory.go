package issuing

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CACertificate is a certificate for a CA key that one of the cluster's CAs can revoke.
type CACertificate struct {
	ID         lifecycle.UntrackedID // its KID is that of the signing CA
	Serial     lifecycle.Serial      // zero if the certificate has no row
	NotAfter   lifecycle.Instant
	Revocation *lifecycle.CertRevocation
}

// CertificatesOfCA returns the unexpired certificates for the key of ca. A renewal, a move and
// cross-signing each add one and leave the others valid.
func CertificatesOfCA(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []CACertificate, err error) {
	links, err := v.CALinks(ca)
	return revocableCertificates(links, now), err
}

func revocableCertificates(links []state.CALink, now lifecycle.Instant) (all []CACertificate) {
	for _, link := range links {
		own := link.Own()
		repeated := slices.ContainsFunc(all, func(c CACertificate) bool { return c.ID == own.ID })
		if link.Parent() == nil || now > own.NotAfter || repeated {
			continue
		}
		cert := CACertificate{ID: own.ID, NotAfter: own.NotAfter, Revocation: own.Revocation}
		if own.Record != nil {
			cert.Serial = own.Record.Serial
		}
		all = append(all, cert)
	}
	return all
}
