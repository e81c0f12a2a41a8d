package daemon

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/nodecert"
)

// renewCertificate keeps the certificate of this node valid until ctx ends. The one with which
// it starts is renewed at once if it lacks a name of the configuration: the node has just
// joined, or somebody has added the name.
func (d *Daemon) renewCertificate(ctx context.Context) {
	first := d.cert.Leaf()
	due := func(leaf *x509.Certificate) bool {
		return d.issuer.Orphaned(leaf) || leaf.Equal(first) && !hasNames(leaf, d.config.hosts())
	}
	r := nodecert.Renewer{Name: "node certificate", Current: d.cert.Leaf, Take: d.cert.Take, Orphaned: due, Now: time.Now, Log: d.log,
		Ask: func(context.Context) (nodecert.Issued, error) {
			if err := d.checkClockForRenewal(d.cert.Leaf()); err != nil {
				return nodecert.Issued{}, err
			}
			return d.issuer.RenewNode(d.files.key.Public(), d.config.hosts())
		}}
	r.Run(ctx)
}

// checkClockForRenewal keeps a node with a wrong clock from replacing a working certificate with one
// that no peer accepts. Without a working certificate, the node cannot compare its clock with the
// leader's. current may be nil.
func (d *Daemon) checkClockForRenewal(current *x509.Certificate) error {
	if now := time.Now(); current != nil && now.After(current.NotBefore) && now.Before(current.NotAfter) {
		return d.node.CheckClock()
	}
	return nil
}

// hasNames reports whether a certificate is for all of the names and IP addresses.
func hasNames(leaf *x509.Certificate, names []string) bool {
	for _, name := range names {
		ip := net.ParseIP(name)
		if !slices.Contains(leaf.DNSNames, name) && !slices.ContainsFunc(leaf.IPAddresses, ip.Equal) {
			return false
		}
	}
	return true
}

// openStatusKey opens the key for signed status answers. It can be used once it has a
// certificate.
func (d *Daemon) openStatusKey() error {
	d.status = &nodecert.Status{Node: d.node.NodeID(), Cluster: d.files.member.ClusterID, Store: d.files.store, Now: time.Now,
		Use: func(key *identity.StatusKey, leaf *x509.Certificate) error {
			return d.attestor.Use(publish.StatusKey{Node: d.node.NodeID(), Private: key.Signer(), Leaf: leaf.Raw, NotAfter: leaf.NotAfter})
		}}
	unusable, err := d.status.Open(d.cert.Bundle())
	if err != nil {
		return fmt.Errorf("open the status key: %w", err)
	}
	if unusable != nil {
		d.log.Warn("the status certificate cannot be used: a new one is asked for", "err", unusable)
	}
	return nil
}

// renewStatusCertificate keeps the certificate of the status key valid until ctx ends.
func (d *Daemon) renewStatusCertificate(ctx context.Context) {
	r := nodecert.Renewer{Name: "status certificate", Current: d.status.Leaf, Take: d.status.Take, Orphaned: d.issuer.Orphaned, Now: time.Now, Log: d.log,
		Ask: func(context.Context) (nodecert.Issued, error) {
			if err := d.checkClockForRenewal(d.status.Leaf()); err != nil {
				return nodecert.Issued{}, err
			}
			return d.issuer.RenewStatus(d.status.Public())
		}}
	r.Run(ctx)
}
