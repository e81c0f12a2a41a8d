package identity

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
)

// VerifyNode is how a client checks a server. The certificate must chain to the bundle, allow
// serving TLS, and name a node of the cluster by its own key. The host name does not matter,
// because addresses change and any node of the cluster will do. cluster may be "" if only the
// bundle is known.
func (b *Bundle) VerifyNode(chain []*x509.Certificate, cluster string, now time.Time) (lifecycle.NodeID, error) {
	s, err := b.verify(chain, cluster, Node, x509.ExtKeyUsageServerAuth, now)
	return lifecycle.NodeID(s.Name), err
}

// VerifyMember is VerifyNode, and also requires that the bundle contains the node's own CA. If it
// does not, the error wraps nodetrust.ErrNotMember.
func (b *Bundle) VerifyMember(chain []*x509.Certificate, cluster string, now time.Time) (lifecycle.NodeID, error) {
	id, err := b.VerifyNode(chain, cluster, now)
	if err == nil {
		_, err = nodetrust.Verify(chain[0], x509.VerifyOptions{Roots: b.pool, CurrentTime: now}, b.certs)
	}
	if err != nil {
		return "", err
	}
	return id, nil
}

func (b *Bundle) verify(chain []*x509.Certificate, cluster string, kind Kind, usage x509.ExtKeyUsage, now time.Time) (Subject, error) {
	if len(chain) == 0 {
		return Subject{}, fmt.Errorf("%w: there is none", ErrUntrusted)
	}
	leaf := chain[0]
	// There are no intermediates: a CA instance issues every certificate directly.
	_, err := leaf.Verify(x509.VerifyOptions{Roots: b.pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return Subject{}, fmt.Errorf("%w: it is valid from %s to %s and it is %s here", ErrExpired,
			leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case err != nil:
		return Subject{}, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	s, err := SubjectOf(leaf)
	if err != nil {
		return Subject{}, err
	}
	if s.Kind != kind {
		return Subject{}, fmt.Errorf("%w: it names a %s where a %s is needed", ErrSubject, s.Kind, kind)
	}
	if cluster != "" && s.Cluster != cluster {
		return Subject{}, fmt.Errorf("%w: it is of cluster %s and this is %s", ErrUntrusted, s.Cluster, cluster)
	}
	return s, nil
}

// RenewAt returns the middle of a certificate's lifetime, so that renewals can fail for days
// before the certificate expires.
func RenewAt(notBefore, notAfter time.Time) time.Time {
	return notBefore.Add(notAfter.Sub(notBefore) / 2)
}

// RenewalDue reports whether to renew now. That includes a certificate that is not valid yet:
// it was issued under a wrong clock, and nobody accepts it.
func RenewalDue(cert *x509.Certificate, now time.Time) bool {
	return !now.Before(RenewAt(cert.NotBefore, cert.NotAfter)) || now.Before(cert.NotBefore)
}
