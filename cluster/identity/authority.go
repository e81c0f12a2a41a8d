package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Lifetimes of certificates. Those of nodes and principals are short, because they are never
// revoked: a node is removed from the configuration instead, and a principal's key from the
// state.
const (
	AuthorityLifetime = 10 * 365 * 24 * time.Hour
	LeafLifetime      = 7 * 24 * time.Hour

	// Backdate is how far a certificate's start lies in the past, for peers whose clocks are
	// slow.
	Backdate = 5 * time.Minute
)

// Authority is the CA instance of one voter. It never leaves that node. Clients get the
// Bundle with the CA certificates of all voters.
type Authority struct {
	cert    *x509.Certificate
	private *ecdsa.PrivateKey
	cluster string
}

// NewAuthority creates a CA instance for a voter. Each has its own subject name, because some
// verifiers look up issuers by name and would confuse two equal ones. Package nodetrust reads the
// node's ID from that name.
func NewAuthority(cluster string, node lifecycle.NodeID, now time.Time) (*Authority, error) {
	if err := CheckCluster(cluster); err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	if err := lifecycle.CheckNodeID(node); err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate CA key: %w", err)
	}
	key, err := SPKIHash(private.Public())
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          newSerial(now),
		Subject:               pkix.Name{Organization: []string{"chancery " + cluster}, CommonName: "chancery node CA " + node.Short() + " " + key[:8]},
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(AuthorityLifetime),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return nil, fmt.Errorf("create CA certificate: %w", err)
	}
	return newAuthority(cluster, der, private)
}

func newAuthority(cluster string, der []byte, private *ecdsa.PrivateKey) (*Authority, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse CA certificate: %w", err)
	}
	if err := checkAuthority(cert); err != nil {
		return nil, err
	}
	if !private.PublicKey.Equal(cert.PublicKey) {
		return nil, fmt.Errorf("load CA: %w", ErrMismatch)
	}
	if org := cert.Subject.Organization; len(org) != 1 || org[0] != "chancery "+cluster {
		return nil, fmt.Errorf("load CA: %w: it belongs to %v, not to cluster %s", ErrUntrusted, org, cluster)
	}
	return &Authority{cert: cert, private: private, cluster: cluster}, nil
}

// Certificate returns the CA certificate. Do not change it.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// IssueNode issues a node's certificate for its identity key. hosts are the DNS names and IP
// addresses under which clients reach the node. They help tools that check host names;
// Chancery's own clients check the URI.
func (a *Authority) IssueNode(public crypto.PublicKey, hosts []string, now time.Time) (*x509.Certificate, error) {
	id, err := SPKIHash(public)
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, h := range hosts {
		if err := addHost(t, h); err != nil {
			return nil, err
		}
	}
	return a.issue(t, Subject{a.cluster, Node, id}, public, LeafLifetime, now)
}

// IssuePrincipal issues a client certificate for a principal's public key. It gives no rights
// until the hash of the key's SPKI is registered in the state.
func (a *Authority) IssuePrincipal(name string, public crypto.PublicKey, lifetime time.Duration, now time.Time) (*x509.Certificate, error) {
	if lifetime <= 0 {
		return nil, fmt.Errorf("issue certificate for principal %s: lifetime %s is not positive", name, lifetime)
	}
	t := &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	return a.issue(t, Subject{a.cluster, Principal, name}, public, lifetime, now)
}

func (a *Authority) issue(t *x509.Certificate, s Subject, public crypto.PublicKey, lifetime time.Duration, now time.Time) (*x509.Certificate, error) {
	if err := s.Check(); err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	if now.After(a.cert.NotAfter) || now.Before(a.cert.NotBefore) {
		return nil, fmt.Errorf("issue certificate: CA %s: %w (valid %s to %s): check the clock; a CA instance of ten years that has really ended is replaced by a new node",
			a.cert.Subject.CommonName, ErrExpired, a.cert.NotBefore.Format(time.RFC3339), a.cert.NotAfter.Format(time.RFC3339))
	}
	t.SerialNumber = newSerial(now)
	t.Subject = pkix.Name{CommonName: string(s.Kind) + " " + s.Name[:min(len(s.Name), 48)]} // the limit of a common name is 64 characters (ub-common-name)
	t.NotBefore, t.NotAfter = now.Add(-Backdate), now.Add(lifetime)
	// Verifiers would refuse a certificate that is valid for longer than its CA's.
	if t.NotAfter.After(a.cert.NotAfter) {
		t.NotAfter = a.cert.NotAfter
	}
	if t.NotBefore.Before(a.cert.NotBefore) {
		t.NotBefore = a.cert.NotBefore
	}
	t.BasicConstraintsValid = true
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.URIs = []*url.URL{s.uri()}
	der, err := x509.CreateCertificate(rand.Reader, t, a.cert, public, a.private)
	if err != nil {
		return nil, fmt.Errorf("issue certificate for %s: %w", s, err)
	}
	return x509.ParseCertificate(der)
}

// addHost accepts "name", "ip", "name:port" or "[ip]:port".
func addHost(t *x509.Certificate, host string) error {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if ip := net.ParseIP(host); ip != nil {
		t.IPAddresses = append(t.IPAddresses, ip)
		return nil
	}
	if !isDNSName(host) {
		return fmt.Errorf("advertised host %q is neither an IP address nor a DNS name: correct [advertise] in the configuration", host)
	}
	t.DNSNames = append(t.DNSNames, host)
	return nil
}

// isDNSName accepts letters, digits and hyphens, and no wildcards.
func isDNSName(s string) bool {
	if len(s) == 0 || len(s) > 253 {
		return false
	}
	label := 0
	for i := 0; i < len(s); i++ {
		c := s[i]
		edge := label == 0 || i+1 == len(s) || s[i+1] == '.'
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-' && !edge:
			if label++; label > 63 {
				return false
			}
		case c == '.' && label > 0 && i+1 < len(s):
			label = 0
		default:
			return false
		}
	}
	return true
}

// newSerial returns a serial number that grows with time: 0x01, 48 bits of Unix milliseconds
// and 104 random bits. That is a positive number of 20 octets, the most that RFC 5280,
// section 4.1.2.2 allows.
func newSerial(now time.Time) *big.Int {
	var b [20]byte
	_, _ = rand.Read(b[7:]) // never fails: crypto/rand ends the process instead
	var ms [8]byte
	binary.BigEndian.PutUint64(ms[:], uint64(now.UnixMilli()))
	b[0] = 0x01
	copy(b[1:7], ms[2:])
	return new(big.Int).SetBytes(b[:])
}
