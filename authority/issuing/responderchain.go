package issuing

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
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
// expired or exceeds a limit, or nil. Certificates that were delivered with that chain still need OCSP
// responses. The chain has the key's current name, or that of the certificate former, unless that is nil.
func earlierChain(v *state.View, ca *lifecycle.CACert, former []byte, now lifecycle.Instant) [][]byte {
	if !currentChainFails(v, ca, now) {
		return nil
	}
	if former == nil {
		former = ca.DER
	}
	search := chainSearch{view: v, now: now, visited: map[chainPosition]bool{}}
	return search.extend(nil, ca, subjectOf(former))
}

// currentChainFails reports whether verifiers would reject a responder with the current chain of ca.
func currentChainFails(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	return chainExpired(v, ca, now) || exceedsOwnLimits(state.ChainCertificates(v.CAChain(ca)))
}

// exceedsOwnLimits reports whether a CA in a chain forbids the number or the names of the CAs below it.
// It ignores a certificate that it cannot read, which issuance reports.
func exceedsOwnLimits(chain [][]byte) bool {
	var all pki.ChainLimits
	for _, der := range chain {
		cert, err := pki.ParseCA(der)
		if err != nil {
			return false
		}
		limits, err := pki.LimitsOf(cert)
		if err != nil {
			return false
		}
		all = append(all, limits)
	}
	violation := all.Check(&pki.Claims{})
	return violation != nil && violation.Kind != pki.LimitPurposes
}

// A chainSearch finds a chain that has not expired, and is within its own limits.
type chainSearch struct {
	view    *state.View
	now     lifecycle.Instant
	visited map[chainPosition]bool
}

// A chainPosition is a CA key with a number of certificates below it.
type chainPosition struct {
	kid   string
	depth int
}

// extend continues a chain with a certificate of ca that has the subject, and up to a root. It prefers
// current certificates, and returns nil if there is no such chain.
func (s chainSearch) extend(below [][]byte, ca *lifecycle.CACert, subject []byte) [][]byte {
	position := chainPosition{ca.KID, len(below)}
	if s.visited[position] || position.depth > maxChainDepth {
		return nil
	}
	s.visited[position] = true
	accepted, err := s.view.AcceptedLinks(ca, s.now)
	if err != nil {
		return nil // the next pass reads the state file again
	}
	slices.Reverse(accepted)
	for _, link := range slices.Concat([]state.CALink{s.view.CurrentLink(ca)}, accepted) {
		certs := unexpiredCertificates(s.view, link, s.now)
		if certs == nil || !bytes.Equal(subjectOf(certs[0]), subject) {
			continue
		}
		chain := slices.Concat(below, certs)
		if exceedsOwnLimits(chain) {
			continue
		}
		if link.Signer == nil {
			return chain
		}
		top, _ := lifecycle.ReadCertificate(certs[len(certs)-1]) // Apply has read it
		if complete := s.extend(chain, link.Signer, top.Issuer); complete != nil {
			return complete
		}
	}
	return nil
}

// maxChainDepth ends the search among roots that have cross-signed each other.
const maxChainDepth = 16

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
// Plan has checked that some chain has not expired.
func (s *Service) prepareResponderCA(v *state.View, row *lifecycle.CACert) (*pki.CA, error) {
	until := v.RevocationDataUntil(row)
	if until == row.NotAfter && !chainExpired(v, row, s.now()) && earlierChain(v, row, nil, s.now()) == nil {
		return s.prepareCA(v, row)
	}
	key, err := authority.FindKey(v, string(row.Issuer))
	if err != nil {
		return nil, err
	}
	cert, err := userinput.ParseCertificate(row.DER)
	if err != nil {
		return nil, fmt.Errorf("read the CA certificate of %s: %w", row.Issuer, err)
	}
	cert.NotAfter = time.UnixMilli(int64(until)).UTC() // so that OCSP has no gap when the current certificate expires
	return pki.NewCA(cert, key.Alg, s.links(row))
}
