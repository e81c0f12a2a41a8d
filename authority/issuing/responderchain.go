package issuing

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ResponderPath returns the CA certificates between an OCSP responder's certificate and its root.
func ResponderPath(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) [][]byte {
	if earlier := earlierChain(v, ca, nil, now); earlier != nil {
		return slices.DeleteFunc(earlier, selfIssued)
	}
	below, _ := Path(Chain(v, ca))
	return below
}

// earlierChain returns a chain of a CA key that still verifies although the key's current chain has
// expired, or nil. Certificates that were delivered with that chain still need OCSP responses. The chain
// has the key's current name, or that of the certificate former, unless that is nil.
func earlierChain(v *state.View, ca *lifecycle.CACert, former []byte, now lifecycle.Instant) [][]byte {
	if !chainExpired(v, ca, now) {
		return nil
	}
	if former == nil {
		former = ca.DER
	}
	return unexpiredChain(v, ca, subjectOf(former), now, map[string]bool{})
}

// unexpiredChain returns a chain from a certificate of ca with the subject up to a root, or nil. It prefers
// current certificates. visited has the kids that it has tried.
func unexpiredChain(v *state.View, ca *lifecycle.CACert, subject []byte, now lifecycle.Instant, visited map[string]bool) [][]byte {
	if visited[ca.KID] {
		return nil
	}
	visited[ca.KID] = true
	accepted, err := v.AcceptedLinks(ca, now)
	if err != nil {
		return nil // the next pass reads the state file again
	}
	slices.Reverse(accepted)
	for _, link := range slices.Concat([]state.CALink{v.CurrentLink(ca)}, accepted) {
		certs := unexpiredCertificates(v, link, now)
		if certs == nil || !bytes.Equal(subjectOf(certs[0]), subject) {
			continue
		}
		if link.Signer == nil {
			return certs
		}
		top, _ := lifecycle.ReadCertificate(certs[len(certs)-1]) // Apply has read it
		if above := unexpiredChain(v, link.Signer, top.Issuer, now, visited); above != nil {
			return append(certs, above...)
		}
	}
	return nil
}

// unexpiredCertificates returns the certificates of a link, or nil if one has expired or is not stored.
func unexpiredCertificates(v *state.View, link state.CALink, now lifecycle.Instant) [][]byte {
	var ders [][]byte
	for _, cert := range link.Certs {
		der := cert.DER
		if der == nil && cert.Record != nil {
			der, _ = v.CertificateDER(cert.Record.Serial) // nil after an error
		}
		if now > cert.NotAfter || der == nil {
			return nil
		}
		ders = append(ders, der)
	}
	return ders
}

// prepareResponderCA is prepareCA for a responder's certificate, which may depend on an earlier chain.
// Plan has checked that some chain is valid.
func (s *Service) prepareResponderCA(v *state.View, row *lifecycle.CACert) (*pki.CA, error) {
	until := v.RevocationDataUntil(row)
	if until == row.NotAfter && !chainExpired(v, row, s.now()) {
		return s.prepareCA(v, row)
	}
	key, err := authority.FindKey(v, string(row.Issuer))
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(row.DER)
	if err != nil {
		return nil, fmt.Errorf("read the CA certificate of %s: %w", row.Issuer, err)
	}
	cert.NotAfter = time.UnixMilli(int64(until)).UTC() // so that OCSP has no gap when the current certificate expires
	return pki.NewCA(cert, key.Alg, s.links(row))
}
