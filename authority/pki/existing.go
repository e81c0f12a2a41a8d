package pki

import (
	"crypto/sha1" //nolint:gosec // a key identifier, not a signature
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

var oidNameConstraints = asn1.ObjectIdentifier{2, 5, 29, 30}

// ParseCA parses a CA certificate. Certificates and CRLs must identify the key that signed
// them, so a missing SubjectKeyId is derived by method 1 of RFC 5280, section 4.2.1.2.
func ParseCA(der []byte) (*x509.Certificate, error) {
	cert, err := userinput.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse CA certificate: %w", err)
	}
	if len(cert.SubjectKeyId) == 0 {
		var spki struct {
			Algorithm pkix.AlgorithmIdentifier
			Key       asn1.BitString
		}
		if _, err := asn1.Unmarshal(cert.RawSubjectPublicKeyInfo, &spki); err != nil {
			return nil, fmt.Errorf("parse CA public key: %w", err)
		}
		sum := sha1.Sum(spki.Key.Bytes) //nolint:gosec // see the import
		cert.SubjectKeyId = sum[:]
	}
	return cert, nil
}

// SignedBy reports whether cert has ca as its issuer and was signed by its key. Unlike
// CheckSignatureFrom it accepts SHA-1, so that old certificates can be revoked.
func SignedBy(cert, ca *x509.Certificate) bool {
	var issuer pkix.RDNSequence
	_, _ = asn1.Unmarshal(cert.RawIssuer, &issuer) // if this fails, the comparison of the text remains
	return (cert.Issuer.String() == ca.Subject.String() || hasSubject(ca, issuer)) &&
		ca.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil
}

// hasSubject compares names as RFC 5280 section 7.1 does: without case, extra spaces and string types.
func hasSubject(c *x509.Certificate, name pkix.RDNSequence) bool {
	var subject pkix.RDNSequence
	_, err := asn1.Unmarshal(c.RawSubject, &subject)
	return err == nil && len(subject) == len(name) && coversSubject(name, subject)
}

// ExistingCA is the validated certificate chain of a CA that was created outside the cluster.
type ExistingCA struct {
	Cert       *x509.Certificate
	Above      []*x509.Certificate // nearest first; it may end below the root
	MaxPathLen int                 // the most that the whole chain allows below Cert
	Warnings   []string
}

// CheckExistingCA verifies that the cluster can issue valid certificates and CRLs under a
// chain. The CA's own certificate comes first, the others in any order.
func CheckExistingCA(chain [][]byte, now lifecycle.Instant) (*ExistingCA, error) {
	if len(chain) == 0 {
		return nil, errors.New("the CA's certificate is missing")
	}
	certs := make([]*x509.Certificate, len(chain))
	for i, der := range chain {
		var err error
		if certs[i], err = ParseCA(der); err != nil {
			return nil, err
		}
		if err := checkUsableCA(certs[i], timeOf(now)); err != nil {
			return nil, fmt.Errorf("certificate %q %w", certs[i].Subject, err)
		}
	}
	ca := &ExistingCA{Cert: certs[0], MaxPathLen: PathLen(certs[0])}
	if usage := ca.Cert.KeyUsage; usage != 0 && usage&usageOfCA != usageOfCA {
		return nil, fmt.Errorf("certificate %q must allow keyCertSign and cRLSign: reissue it with the same key and subject", ca.Cert.Subject)
	}
	var err error
	if ca.Above, err = Above(ca.Cert, certs[1:], now); err != nil {
		return nil, err
	}
	top := ca.Cert
	for i, c := range ca.Above {
		if top = c; c.MaxPathLen >= 0 {
			ca.MaxPathLen = min(ca.MaxPathLen, c.MaxPathLen-i-1)
		}
		if c.NotAfter.Before(ca.Cert.NotAfter) {
			ca.warnf("%q expires at %s, before the CA below it", c.Subject, c.NotAfter.UTC().Format(time.RFC3339))
		}
	}
	if !SelfIssued(top) {
		ca.warnf("the chain lacks %q, so its constraints are not checked at issuance", top.Issuer)
	}
	if len(ca.Cert.ExtKeyUsage)+len(ca.Cert.UnknownExtKeyUsage) > 0 {
		ca.warnf("the CA certificate restricts extended key usage: the issuer refuses certificates for other purposes, and some verifiers may reject its OCSP responses")
	}
	ca.Warnings = append(ca.Warnings, PolicyWarnings(append([]*x509.Certificate{ca.Cert}, ca.Above...)...)...)
	// Issuance copies the chain with a throwaway key. Fail now if it cannot.
	if _, err := NewCA(ca.Cert, lifecycle.ES256, Links{}, ca.Above...); err != nil {
		return nil, err
	}
	return ca, nil
}

func (ca *ExistingCA) warnf(format string, args ...any) {
	ca.Warnings = append(ca.Warnings, fmt.Sprintf(format, args...))
}

func checkUsableCA(c *x509.Certificate, now time.Time) error {
	weak := []x509.SignatureAlgorithm{x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1}
	switch {
	case !c.BasicConstraintsValid || !c.IsCA:
		return errors.New("is not a CA certificate: it needs basicConstraints with CA:TRUE")
	case !now.Before(c.NotAfter):
		return fmt.Errorf("expired at %s", c.NotAfter.UTC().Format(time.RFC3339))
	case c.NotBefore.After(now.Add(clockTolerance)):
		return fmt.Errorf("is not valid before %s", c.NotBefore.UTC().Format(time.RFC3339))
	case !enforceableConstraints(c):
		return errors.New("has unsupported name constraints: only DNS, IP, email and URI constraints can be enforced")
	case len(c.UnhandledCriticalExtensions) > 0:
		return fmt.Errorf("has the unsupported critical extension %v", c.UnhandledCriticalExtensions[0])
	case !SelfIssued(c) && slices.Contains(weak, c.SignatureAlgorithm):
		return fmt.Errorf("is signed with %s, which verifiers reject", c.SignatureAlgorithm)
	case SelfIssued(c) && c.SignatureAlgorithm != x509.MD5WithRSA && !SignedBy(c, c): // Go cannot verify MD5
		return errors.New("has itself as issuer but is not self-signed")
	}
	return nil
}

// clockTolerance is how far the clock of a previous CA may be ahead.
const clockTolerance = time.Minute

// enforceableConstraints reports whether crypto/x509 parsed all name constraints. It drops other
// name forms silently if the extension is not critical, but OpenSSL enforces them.
func enforceableConstraints(c *x509.Certificate) bool {
	i := slices.IndexFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidNameConstraints) })
	if i < 0 {
		return true
	}
	var subtrees struct {
		Permitted []asn1.RawValue `asn1:"optional,tag:0"`
		Excluded  []asn1.RawValue `asn1:"optional,tag:1"`
	}
	_, err := asn1.Unmarshal(c.Extensions[i].Value, &subtrees)
	return err == nil && len(subtrees.Permitted)+len(subtrees.Excluded) == countConstraints(c)
}

// Kind returns the kind of issuer that the CA becomes.
func (ca *ExistingCA) Kind() lifecycle.IssuerKind {
	if SelfIssued(ca.Cert) {
		return lifecycle.RootIssuer
	}
	return lifecycle.ExternalIssuer
}

// Terms returns the default settings of the issuer, taken from the certificate. A subject that
// does not fit is replaced by name, which only affects later key versions.
func (ca *ExistingCA) Terms(name string) lifecycle.IssuerTerms {
	return compose.ImportedCATerms(ca.Cert, ca.Kind(), name, ca.MaxPathLen)
}
