package pki

import (
	"crypto/x509"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CheckReissuable returns an error if a CA certificate with the constraints n, below the certificates
// of chain, could permit a name that cert forbids.
//
// Deprecated: use ChainLimits.WiderThan, which also compares purposes and path lengths.
func CheckReissuable(cert *x509.Certificate, n *lifecycle.NameConstraints, chain []*x509.Certificate) error {
	before, err := LimitsOf(cert)
	if err != nil {
		return err
	}
	above, err := chainLimits(chain)
	if err != nil {
		return err
	}
	after := append(ChainLimits{LimitsOfTerms(&lifecycle.IssuerTerms{Names: *n})}, above...)
	for _, widening := range after.WiderThan(ChainLimits{before}) {
		if widening.Kind == LimitNames {
			return errors.New(widening.Limit)
		}
	}
	return nil
}
