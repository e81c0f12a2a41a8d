package certcmd

import (
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxFileChain is the most CA certificates that cert status checks above a certificate.
const maxFileChain = 16

// chainIn returns cert, followed by the certificates of cas above it. Like OpenSSL, it takes the
// first that fits. It takes none twice, so CAs that have cross-signed each other end the chain.
func chainIn(cas []*x509.Certificate, cert *x509.Certificate) ([]*x509.Certificate, error) {
	chain := []*x509.Certificate{cert}
	for !selfSigned(cert) {
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool {
			return !slices.ContainsFunc(chain, ca.Equal) && pki.SignedBy(cert, ca)
		})
		if i < 0 {
			break
		}
		if len(chain) > maxFileChain {
			return nil, fmt.Errorf("its chain has more than %d CA certificates", maxFileChain)
		}
		cert = cas[i]
		chain = append(chain, cert)
	}
	return chain, nil
}

func selfSigned(cert *x509.Certificate) bool { return pki.SignedBy(cert, cert) }

// checkFileChain compares a good status with the chain in the certificate's file, which need not be
// one that the cluster has delivered. It returns a passed deadline if a CA certificate is revoked.
func checkFileChain(s *cmdutil.Session, n named, status *client.CertificateStatus, opts []client.Option) (*wire.ChainDeadline, error) {
	chain, err := chainIn(n.all, n.cert)
	if err != nil {
		return nil, cmdutil.CheckFailedf("cannot determine the certificate's status: %v", err)
	}
	if status.FingerprintSHA256 == "" { // anyone can copy an issuer name and a serial number
		return nil, cmdutil.CheckFailedf("cannot determine the certificate's status: the response has no fingerprint, so it may be about another certificate")
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	for i, cert := range chain {
		var signer *x509.Certificate
		if i+1 < len(chain) {
			signer = chain[i+1]
		} else if i == 0 || selfSigned(cert) {
			break
		}
		link, err := c.CertificateStatusInChain(s.Ctx, cert, signer, opts...)
		switch {
		case err != nil:
			return nil, err
		case link.Revocation != nil:
			return &wire.ChainDeadline{At: link.Revocation.At, Passed: true, Cause: string(health.CARevoked),
				Detail: fmt.Sprintf("in the file's chain, the certificate of %q is %s", cert.Subject, link.Status)}, nil
		case link.Status == wire.Indeterminate:
			return nil, cmdutil.CheckFailedf("the status of %q, which is in the file's chain, is %s", cert.Subject, link.Status)
		case link.IssuerIsRoot: // verifiers that trust the root ignore its cross-certificate
			return nil, nil
		}
	}
	return nil, nil
}

// casAbove returns the CA certificates above cert that a CRL can revoke. The chain in --issuer-cert
// (given) and the one in the certificate's file can have different certificates for one CA, so both
// count. The latter ends at a given root, because verifiers then ignore that root's cross-certificate.
func casAbove(cert, issuer *x509.Certificate, given, inFile []*x509.Certificate) ([]*x509.Certificate, error) {
	roots := slices.DeleteFunc(slices.Clone(given), func(ca *x509.Certificate) bool { return !selfSigned(ca) })
	ofIssuer, err := chainIn(slices.Concat(given, inFile), issuer)
	if err != nil {
		return nil, err
	}
	ofFile, err := chainIn(slices.Concat(roots, inFile, given), cert)
	if err != nil {
		return nil, err
	}
	var cas []*x509.Certificate
	for _, ca := range slices.Concat(ofIssuer, ofFile[1:]) {
		if !selfSigned(ca) && !slices.ContainsFunc(cas, ca.Equal) {
			cas = append(cas, ca)
		}
	}
	return cas, nil
}
