package calimits

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/state"
)

// ChainsOfLinks is Chains for a chain that a CA key had earlier. Each link must be followed by one of its
// Signer. A certificate that is no longer stored limits nothing.
func (g Graph) ChainsOfLinks(links []state.CALink) ([]Chain, error) {
	var direct []CA
	for _, link := range links {
		for n, cert := range link.Certs {
			ca, err := g.readLinkCert(cert)
			if err != nil {
				return nil, fmt.Errorf("read an earlier chain of %s: %w", link.CA.Issuer, err)
			}
			if n == 0 {
				ca.Issuer, ca.Row = link.CA.Issuer, link.CA
			}
			direct = append(direct, ca)
		}
	}
	return g.withCrossChain(direct)
}

func (g Graph) readLinkCert(cert state.LinkCert) (_ CA, err error) {
	der := cert.DER
	if der == nil && cert.Record != nil {
		if der, err = g.View.CertificateDER(cert.Record.Serial); err != nil {
			return CA{}, err
		}
	}
	if der == nil {
		return CA{NotAfter: cert.NotAfter, Limits: pki.Limits{PathLen: -1}}, nil
	}
	return parse(der, nil)
}
