package health

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A row has neither a certificate's key algorithm nor its purposes. This file reads them from the
// certificate itself, to decide whether another one can take its place.

// keyAlgorithm identifies the type of the key in an X.509 or SSH certificate. It is empty if der is neither.
func keyAlgorithm(der []byte) string {
	if facts, err := lifecycle.ReadCertificate(der); err == nil {
		var spki struct{ Algorithm pkix.AlgorithmIdentifier }
		if _, err := asn1.Unmarshal(facts.SPKI, &spki); err != nil {
			return ""
		}
		return spki.Algorithm.Algorithm.String()
	}
	key, _ := ssh.ParsePublicKey(der) // nil after an error
	if cert, ok := key.(*ssh.Certificate); ok {
		return cert.Key.Type()
	}
	return ""
}

// derOf returns a stored or archived certificate, or nil if this node lacks it.
func (v *Validity) derOf(cert *lifecycle.Certificate) []byte {
	der, err := v.cluster.View.CertificateDER(cert.Serial)
	v.err = cmp.Or(v.err, err)
	if der == nil {
		_, der, _ = v.cluster.View.ArchivedCertificate(cert.Serial) // a node can lack an archive file
	}
	return der
}

// readAlgorithms sets the algorithm of every member, and reports whether they differ.
func (m *matcher) readAlgorithms() (mixed bool) {
	for _, c := range m.members {
		switch algorithm, archived := m.archive.algorithmOf(c.Serial); {
		case c.imported != nil:
			c.algorithm = keyAlgorithm(c.imported.DER)
		case archived:
			c.algorithm = algorithm
		default:
			der, err := m.view.CertificateDER(c.Serial)
			m.validity.err = cmp.Or(m.validity.err, err)
			c.algorithm = keyAlgorithm(der)
		}
		mixed = mixed || c.algorithm != m.members[0].algorithm
	}
	return mixed
}

// isSibling reports whether next is meant to be served beside old, as by a server with an RSA and an
// ECDSA certificate, or a host with several SSH keys.
func isSibling(old, next *member) bool {
	return old.algorithm != next.algorithm && mayBeReplica(old, next) && !isRemedy(old, next)
}

// servesPurposes reports whether next is fit for what old is used for. A profile's certificates always
// are, or a change of the profile would make all of them late.
func (m *matcher) servesPurposes(old, next *member) bool {
	sameProfile := old.imported == nil && old.Profile == next.Profile
	if sameProfile || old.SSH() {
		return true
	}
	isServer := len(old.DNS)+len(old.IPs) > 0
	return old.CA == next.CA && m.purposesOf(next).cover(m.purposesOf(old), isServer)
}

// purposes are a certificate's extended key usages. The zero value allows every purpose.
type purposes struct {
	known   []x509.ExtKeyUsage
	unknown []asn1.ObjectIdentifier
}

func (m *matcher) purposesOf(c *member) *purposes {
	if c.purposes != nil {
		return c.purposes
	}
	var der []byte
	if c.imported != nil {
		der = c.imported.DER
	} else {
		der = m.validity.derOf(c.Certificate)
	}
	c.purposes = new(purposes)
	if cert, err := userinput.ParseCertificate(der); err == nil && !slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny) {
		c.purposes = &purposes{known: cert.ExtKeyUsage, unknown: cert.UnknownExtKeyUsage}
	}
	return c.purposes
}

func (p *purposes) allowAny() bool { return len(p.known)+len(p.unknown) == 0 }

func (p *purposes) has(usage x509.ExtKeyUsage) bool { return slices.Contains(p.known, usage) }

// cover reports whether p allows what a certificate with the purposes old was used for. Many CAs allow
// both sides of TLS, or any purpose, by default. A server's successor then needs only the server's side,
// and another certificate's successor needs either side.
func (p *purposes) cover(old *purposes, isServer bool) bool {
	const server, client = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	switch {
	case p.allowAny():
		return true
	case old.allowAny():
		return p.has(server) || !isServer
	}
	coversTLS := old.has(server) && old.has(client) && (p.has(server) || (p.has(client) && !isServer))
	for _, usage := range old.known {
		isTLS := usage == server || usage == client
		if covered := p.has(usage) || (isTLS && coversTLS); !covered {
			return false
		}
	}
	return !slices.ContainsFunc(old.unknown, func(oid asn1.ObjectIdentifier) bool { return !slices.ContainsFunc(p.unknown, oid.Equal) })
}
