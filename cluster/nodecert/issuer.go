// Package nodecert issues and renews the certificates of nodes: the one by which a node shows
// who it is, and the one of its status key. Each node issues its own, so that removing its CA
// from the bundle invalidates them all.
package nodecert

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/internal/certsig"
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

func (i *Issuer) withBundle(leaf *x509.Certificate) (Issued, error) {
	bundle, err := i.Bundle()
	if err != nil {
		return Issued{}, err
	}
	return Issued{Leaf: leaf.Raw, Bundle: bundle.PEM()}, nil
}

// Orphaned reports whether another node has issued a certificate of this node, as leaders did
// before state format 6. Its renewal is due at once.
func (i *Issuer) Orphaned(leaf *x509.Certificate) bool {
	return certsig.Check(leaf, i.CA.Certificate()) != nil
}

// RenewNode issues a certificate for this node's identity key, with the given host names and those
// of its addresses.
func (i *Issuer) RenewNode(public crypto.PublicKey, hosts []string) (Issued, error) {
	n := i.View().Node(i.Node)
	if n == nil || n.Status == lifecycle.Removed {
		return Issued{}, fmt.Errorf("node %s is not a member", i.Node.Short())
	}
	if len(hosts) > maxHosts {
		return Issued{}, fmt.Errorf("%d host names: at most %d are allowed", len(hosts), maxHosts)
	}
	for _, addr := range []string{n.Addrs.API, n.Addrs.Public, n.Addrs.Node} {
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

// RenewStatus issues a certificate for this node's status key. A node in quarantine gets none and
// keeps what it has until that expires, after a week at most.
func (i *Issuer) RenewStatus(public crypto.PublicKey) (Issued, error) {
	n := i.View().Node(i.Node)
	if n == nil || n.Status != lifecycle.Member {
		return Issued{}, fmt.Errorf("node %s is no member, or in quarantine: it gets no status certificate", i.Node.Short())
	}
	leaf, err := i.CA.IssueStatus(i.Node, public, i.Now())
	if err != nil {
		return Issued{}, fmt.Errorf("issue a status certificate: %w", err)
	}
	return i.withBundle(leaf)
}
