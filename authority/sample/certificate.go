package sample

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Certificate is a TLS client certificate or an SSH user certificate.
type Certificate struct {
	X509 *x509.Certificate // nil for SSH
	SSH  *ssh.Certificate  // nil for X.509

	// class describes everything but names that can make a server reject an unrevoked certificate.
	class string
	names string // "" for SSH
}

var errNotClient = errors.New("the certificate is not for a client or a login")

// ParseCertificate parses DER or the SSH wire format. It fails for a certificate that cannot
// authenticate a client, because a server would reject that even without a revocation list.
func ParseCertificate(raw []byte) (*Certificate, error) {
	if lifecycle.IsSSHCertificate(raw) {
		return parseSSH(raw)
	}
	c, err := userinput.ParseCertificate(raw)
	if err != nil {
		return nil, err
	}
	unrestricted := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0
	if c.IsCA || !unrestricted && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) ||
		c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageDigitalSignature == 0 {
		return nil, errNotClient
	}
	return &Certificate{X509: c, class: fmt.Sprint(keyType(c.PublicKey), c.KeyUsage, slices.Sorted(slices.Values(c.ExtKeyUsage)),
		c.UnknownExtKeyUsage, c.Policies, c.UnhandledCriticalExtensions),
		names: fmt.Sprintf("%q %q %q %q %q", c.Subject, c.DNSNames, c.EmailAddresses, c.IPAddresses, c.URIs)}, nil
}

// WhyUntestable explains why no probe can show that verifiers reject a certificate, or returns "" if one
// can. raw is as for ParseCertificate, or nil if the certificate is unknown.
func WhyUntestable(raw []byte) string {
	if raw == nil {
		return "the certificate is not stored, so it may be for a server, and a probe tests only clients"
	}
	c, err := ParseCertificate(raw)
	if err != nil && isOnlyForServers(raw) {
		return state.AlsoForServers // a verifier of clients needs only to have a later list
	}
	if err != nil {
		return "the certificate is not only for clients, and a probe does not test which servers or signatures a service accepts"
	}
	if c.X509 != nil && authenticatesServers(c.X509) {
		if lifecycle.SignsForLater(raw) {
			return "the certificate is not only for clients, and a probe does not test which signatures a service accepts"
		}
		return state.AlsoForServers
	}
	return ""
}

func isOnlyForServers(der []byte) bool {
	c, err := userinput.ParseCertificate(der)
	if err != nil || c.IsCA || lifecycle.SignsForLater(der) {
		return false
	}
	return slices.Equal(c.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}) && len(c.UnknownExtKeyUsage) == 0
}

func authenticatesServers(c *x509.Certificate) bool {
	return len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

func parseSSH(raw []byte) (*Certificate, error) {
	key, err := ssh.ParsePublicKey(raw)
	if err != nil {
		return nil, err
	}
	c, ok := key.(*ssh.Certificate)
	if !ok || c.CertType != ssh.UserCert || len(c.ValidPrincipals) == 0 {
		return nil, errNotClient
	}
	class := fmt.Sprintf("%s %q", c.Type(), c.CriticalOptions)
	if public, ok := c.Key.(ssh.CryptoPublicKey); ok {
		class += keyType(public.CryptoPublicKey())
	}
	return &Certificate{SSH: c, class: class}, nil
}

func keyType(key any) string {
	switch k := key.(type) {
	case *rsa.PublicKey:
		return fmt.Sprint("RSA-", k.N.BitLen())
	case *ecdsa.PublicKey:
		return k.Params().Name
	}
	return fmt.Sprintf("%T", key)
}

// Controls reports whether c is a control for sample: a server that accepts c would accept sample too,
// unless it is revoked. They need the same usage and type of key. For SSH, they need the same critical
// options, and sample needs all logins of c, because sshd can map any of them to an account.
func (c *Certificate) Controls(sample *Certificate) bool {
	if c.class != sample.class {
		return false
	}
	return c.SSH == nil || !slices.ContainsFunc(c.SSH.ValidPrincipals, func(login string) bool {
		return !slices.Contains(sample.SSH.ValidPrincipals, login)
	})
}

// SameNames reports whether a server that authorizes clients by name treats both certificates alike.
// For SSH, Controls has compared the names.
func (c *Certificate) SameNames(other *Certificate) bool { return c.names == other.names }
