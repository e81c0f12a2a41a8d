package issuing

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ResponderPath returns the CA certificates between an OCSP responder's certificate and its root.
func ResponderPath(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) [][]byte {
	if earlier := earlierChain(v, ca, now); earlier != nil {
		return slices.DeleteFunc(earlier, selfIssued)
	}
	below, _ := Path(Chain(v, ca))
	return below
}

// earlierChain returns a chain of a CA key that still verifies although the key's current chain has
// expired, or nil. Certificates that were delivered with that chain still need OCSP responses.
func earlierChain(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) [][]byte {
	var below [][]byte
	for _, row := range v.CAChain(ca) {
		if current := unexpiredCertificates(v.CurrentLink(row), now); current != nil {
			below = append(below, current...)
			continue
		}
		links, err := v.AcceptedLinks(row, now)
		if err != nil {
			return nil // the next pass reads the state file again
		}
		for _, link := range slices.Backward(links) {
			earlier := unexpiredCertificates(link, now)
			switch {
			case earlier == nil || !bytes.Equal(subjectOf(earlier[0]), subjectOf(row.DER)):
			case link.Signer == nil:
				return append(below, earlier...)
			case !chainExpired(v, link.Signer, now): // the former parent is in the cluster
				return slices.Concat(below, earlier, state.ChainCertificates(v.CAChain(link.Signer)))
			}
		}
		return nil
	}
	return nil
}

// unexpiredCertificates returns the certificates of a link, or nil if one has expired or is not stored.
func unexpiredCertificates(link state.CALink, now lifecycle.Instant) [][]byte {
	var ders [][]byte
	for _, cert := range link.Certs {
		if now > cert.NotAfter || cert.DER == nil {
			return nil
		}
		ders = append(ders, cert.DER)
	}
	return ders
}

// prepareResponderCA is prepareCA for a responder's certificate, which does not depend on the current chain.
func (s *Service) prepareResponderCA(v *state.View, row *lifecycle.CACert) (*pki.CA, error) {
	if earlierChain(v, row, s.now()) == nil {
		return s.prepareCA(v, row)
	}
	key, err := authority.FindKey(v, string(row.Issuer))
	if err != nil {
		return nil, err
	}
	return withCertificate(&pki.CA{Links: s.links(row)}, row.DER, key.Alg)
}
