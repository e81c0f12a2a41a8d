// Package nodecert issues and renews the certificates of nodes: the one by which a node shows
// who it is, and the one of its status key. From state format 6 on, each node issues its own, so
// that removing its CA from the bundle invalidates them all. In earlier formats the leader issues
// them, because released nodes request that and their clients may know only the leader's CA.
package nodecert

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/internal/certsig"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxHosts bounds the names in one certificate.
const maxHosts = 32

// Issuer issues certificates with this node's CA instance.
type Issuer struct {
	Node  lifecycle.NodeID
	CA    *identity.Authority
	Store identity.Store
	View  func() *state.View
	Now   func() time.Time
}

// NodeRequest asks for a new certificate for the caller's own identity key.
type NodeRequest struct {
	SPKI  []byte   `json:"spki"`
	Hosts []string `json:"hosts"`
}

// StatusRequest asks for a certificate of the caller's status key.
type StatusRequest struct {
	Request []byte `json:"request"` // PKCS #10, DER
}

// Issued is a new certificate with the CA certificates of all nodes.
type Issued struct {
	Leaf   []byte `json:"leaf"`   // DER
	Bundle []byte `json:"bundle"` // PEM
}

func (a Issued) parse() (*x509.Certificate, *identity.Bundle, error) {
	leaf, err := x509.ParseCertificate(a.Leaf)
	if err != nil {
		return nil, nil, fmt.Errorf("read the new certificate: %w", err)
	}
	bundle, err := identity.ParseBundle(a.Bundle)
	if err != nil {
		return nil, nil, fmt.Errorf("read the new CA bundle: %w", err)
	}
	return leaf, bundle, nil
}

// Bundle returns the CA certificates of all members, and those of removed nodes while a
// certificate from them may be valid: a node that was off for days still uses one.
func (i *Issuer) Bundle() (*identity.Bundle, error) {
	v := i.View()
	var certs []*x509.Certificate
	ders := v.NodeCAs(lifecycle.Instant(i.Now().Add(-identity.LeafLifetime).UnixMilli()))
	for _, der := range ders {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("read the CA certificate of a node: %w", err)
		}
		certs = append(certs, c)
	}
	if v.Node(i.Node) != nil {
		bundle, err := identity.NewBundle(certs...)
		if err != nil {
			return nil, err
		}
		return bundle.WithComments(nodetrust.FormerComments(v.Nodes(), ders)), nil
	}
	// This node has not applied the entry of its own join yet.
	bundle, err := i.Store.LoadBundle()
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle: %w", err)
	}
	return bundle.With(certs...)
}

// SelfCertifies reports whether each node issues its own certificates.
func (i *Issuer) SelfCertifies() bool {
	c := i.View().Cluster()
	return c != nil && c.Format >= command.Format6
}

// checkSubject refuses to certify the key of another node once nodes certify themselves. That
// certificate would outlive the other node's removal.
func (i *Issuer) checkSubject(node lifecycle.NodeID) error {
	if node != i.Node && i.SelfCertifies() {
		return fmt.Errorf("node %s must issue its own certificates from format %d on", node.Short(), command.Format6)
	}
	return nil
}

// Orphaned reports whether a certificate of this node has the wrong issuer, so that renewal is due
// at once. From format 6 on, that is any other node. Before, it is a node that is quarantined or no
// longer a voter, because join tokens do not pin its CA.
func (i *Issuer) Orphaned(leaf *x509.Certificate) bool {
	if i.SelfCertifies() {
		return certsig.Check(leaf, i.CA.Certificate()) != nil
	}
	return slices.ContainsFunc(i.View().Nodes(), func(n *lifecycle.Node) bool {
		if n.Voter && !n.Distrusted() {
			return false
		}
		c, err := x509.ParseCertificate(n.CACert)
		return err == nil && leaf.CheckSignatureFrom(c) == nil
	})
}

// Issue makes the certificate of a node that has these addresses and host names.
func (i *Issuer) Issue(public crypto.PublicKey, a lifecycle.Addrs, hosts []string) (Issued, error) {
	id, err := identity.SPKIHash(public)
	if err != nil {
		return Issued{}, err
	}
	if err := i.checkSubject(lifecycle.NodeID(id)); err != nil {
		return Issued{}, err
	}
	for _, addr := range []string{a.API, a.Public, a.Node} {
		if host, _, err := net.SplitHostPort(addr); err == nil && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	leaf, err := i.CA.IssueNode(public, hosts, i.Now())
	if err != nil {
		return Issued{}, fmt.Errorf("issue a node certificate: %w", err)
	}
	return i.withBundle(leaf)
}

// Welcome returns the bundle for a node that has just joined, and before format 6 its certificate.
func (i *Issuer) Welcome(public crypto.PublicKey, a lifecycle.Addrs) (Issued, error) {
	if !i.SelfCertifies() {
		return i.Issue(public, a, nil)
	}
	bundle, err := i.Bundle()
	if err != nil {
		return Issued{}, err
	}
	return Issued{Bundle: bundle.PEM()}, nil
}

func (i *Issuer) withBundle(leaf *x509.Certificate) (Issued, error) {
	bundle, err := i.Bundle()
	if err != nil {
		return Issued{}, err
	}
	return Issued{Leaf: leaf.Raw, Bundle: bundle.PEM()}, nil
}

// RenewNode issues a certificate for the identity key of the member that asks. from is
// proven by its TLS handshake.
func (i *Issuer) RenewNode(from lifecycle.NodeID, req NodeRequest) (Issued, error) {
	public, err := x509.ParsePKIXPublicKey(req.SPKI)
	if err != nil {
		return Issued{}, fmt.Errorf("read the public key: %w", err)
	}
	if hash, err := identity.SPKIHash(public); err != nil || hash != string(from) {
		return Issued{}, fmt.Errorf("node %s may renew its own certificate only", from.Short())
	}
	n := i.View().Node(from)
	if n == nil || n.Status == lifecycle.Removed {
		return Issued{}, fmt.Errorf("node %s is not a member", from.Short())
	}
	if len(req.Hosts) > maxHosts {
		return Issued{}, fmt.Errorf("%d host names: at most %d are allowed", len(req.Hosts), maxHosts)
	}
	return i.Issue(public, n.Addrs, req.Hosts)
}

// RenewStatus issues a certificate for a status key of the member that asks. A node in
// quarantine gets none and keeps what it has until that expires, after a week at most.
func (i *Issuer) RenewStatus(from lifecycle.NodeID, req StatusRequest) (Issued, error) {
	n := i.View().Node(from)
	if n == nil || n.Status != lifecycle.Member {
		return Issued{}, fmt.Errorf("node %s is no member, or in quarantine: it gets no status certificate", from.Short())
	}
	if err := i.checkSubject(from); err != nil {
		return Issued{}, err
	}
	public, err := identity.ParseStatusRequest(req.Request)
	if err != nil {
		return Issued{}, err
	}
	hash, err := identity.SPKIHash(public)
	if err != nil {
		return Issued{}, err
	}
	if i.View().Node(lifecycle.NodeID(hash)) != nil {
		return Issued{}, errors.New("an identity key is no status key")
	}
	leaf, err := i.CA.IssueStatus(from, public, i.Now())
	if err != nil {
		return Issued{}, fmt.Errorf("issue a status certificate: %w", err)
	}
	return i.withBundle(leaf)
}
