package issuing

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// preparedCA is a parsed CA certificate, valid for one set of chains, the settings of their issuers, and one list of links.
type preparedCA struct {
	rows   []*lifecycle.CACert // its chain, followed by the root that cross-signs it, if any
	cross  []byte              // the cross-certificate
	links  pki.Links
	chains []calimits.Chain
	ca     *pki.CA // drafts by the direct chain

	settingsRev uint64 // see settingsRevision
}

// prepareCA prepares the CA certificate of an instance for drafting.
func (s *Service) prepareCA(v *state.View, row *lifecycle.CACert) (*pki.CA, error) {
	// A draft checks only row, and the CAs above it that have name constraints.
	if now := s.now(); now <= row.NotAfter && chainExpired(v, row, now) {
		return nil, authority.Refuse(state.CertificateRefused, "chancery status reports which CA needs a new certificate",
			"%s cannot issue: a certificate in its chain has expired", row.Issuer)
	}
	prepared, err := s.prepare(v, row)
	if err != nil {
		return nil, err
	}
	return prepared.ca, nil
}

// prepare parses the chains of a CA certificate, unless they are cached.
func (s *Service) prepare(v *state.View, row *lifecycle.CACert) (*preparedCA, error) {
	links, rows := s.links(row), Chain(v, row)
	cross := state.ChainCrossCertificate(rows)
	if cross != nil {
		link, _ := v.CrossLink(rows[len(rows)-1]) // it has one
		rows = append(rows, link.Signer)
	}
	settingsRev := settingsRevision(v, rows)
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.cas[row.KID]; p != nil && p.settingsRev == settingsRev && slices.EqualFunc(p.rows, rows, sameCertificates) && bytes.Equal(p.cross, cross) && p.links.Equal(links) {
		return p, nil
	}
	k, err := authority.FindKey(v, string(row.Issuer))
	if err != nil {
		return nil, err
	}
	graph := calimits.Graph{View: v, Now: v.Clock()}
	chains, err := graph.Chains(row)
	if err != nil {
		return nil, err
	}
	ca, err := chains[0].NewCA(v, k.Alg, links)
	if err != nil {
		return nil, err
	}
	for kid, p := range s.cas { // rows that were replaced or dropped are not asked for again
		if now := v.CACertByKID(kid); now == nil || !sameCertificates(now, p.rows[0]) {
			delete(s.cas, kid)
		}
	}
	s.cas[row.KID] = &preparedCA{rows, cross, links, chains, ca, settingsRev}
	return s.cas[row.KID], nil
}

// settingsRevision returns the log index of the last change to an issuer among rows, or 0 while their
// settings do not limit certificates.
func settingsRevision(v *state.View, rows []*lifecycle.CACert) (rev uint64) {
	if !v.EnforcesLimitSettings() {
		return 0
	}
	for _, row := range rows {
		rev = max(rev, v.Issuer(row.Issuer).Rev)
	}
	return rev
}

func sameCertificates(a, b *lifecycle.CACert) bool {
	return a == b || bytes.Equal(a.DER, b.DER) && slices.EqualFunc(a.Above, b.Above, bytes.Equal)
}

// links returns the addresses that certificates of an instance name. Every node serves
// these paths.
func (s *Service) links(row *lifecycle.CACert) (out pki.Links) {
	for _, base := range s.Bases() {
		out.CA = append(out.CA, base+"/issuers/"+string(row.Issuer)+"/"+row.KID+".crt")
		out.CRL = append(out.CRL, base+"/crl/"+string(row.Issuer)+"/"+row.KID+".crl")
		out.OCSP = append(out.OCSP, base+"/ocsp")
	}
	if publish.OneName(s.Ledger.View(), s.Ledger.NodeID()) {
		out.OCSP = out.OCSP[:1]
	}
	return out
}

// Chain returns a CA certificate and the known ones above it, the root last. The root has its
// cross-certificate only while that is valid; see state.View.CrossCertificateToDeliver.
func Chain(v *state.View, row *lifecycle.CACert) []*lifecycle.CACert { return v.DeliveryChain(row) }

// Path splits a chain into the CA certificates that a server sends, the issuer's own
// first, and the root that a verifier must already trust. root is nil if it belongs to an
// external issuer and was not imported. below ends with the root's cross-certificate, if any,
// so that verifiers may trust either root.
func Path(chain []*lifecycle.CACert) (below [][]byte, root []byte) {
	below, root = directPath(chain)
	if cross := state.ChainCrossCertificate(chain); cross != nil {
		below = append(below, cross)
	}
	return below, root
}

// InstancePath returns the CA certificates between the certificate of a signing key and its root.
func InstancePath(v *state.View, i *lifecycle.Instance) (below [][]byte) {
	if ca := v.CACertByKID(i.Certificate.IssuerKID); ca != nil {
		below, _ = Path(Chain(v, ca))
	} else if i.Certificate.Imported() {
		below = slices.DeleteFunc(slices.Clone(v.Version(i.Key, i.Version).Shared.Chain[1:]), selfIssued)
	}
	return below
}

func selfIssued(der []byte) bool {
	c, err := lifecycle.ReadCertificate(der)
	return err == nil && bytes.Equal(c.Issuer, c.Subject)
}

// directPath is Path without a cross-certificate.
func directPath(chain []*lifecycle.CACert) (below [][]byte, root []byte) {
	ders := state.ChainCertificates(chain)
	top := ders[len(ders)-1]
	if selfIssued(top) {
		return ders[:len(ders)-1], top
	}
	return ders, nil
}
