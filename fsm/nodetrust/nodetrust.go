// Package nodetrust decides whether a node's TLS, status or backup certificate is accepted. The
// SDK, the CLI and restore all use Verify for that.
//
// From state format 6 on, each node certifies its own keys, so its certificates stop verifying when
// its CA leaves the bundle. In earlier formats the leader's CA issues them, and they would outlive
// the node's removal. Verify therefore also requires that the node's own CA is still trusted.
package nodetrust

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ErrNotMember is returned for a valid certificate of a node whose own CA is not trusted.
var ErrNotMember = errors.New("the node was removed, or joined after the CA bundle was exported")

// Verify verifies leaf with opts, and returns the root of its chain. If leaf specifies a node and a
// node's CA issued it, memberCAs must contain the CA of the node that it specifies. The caller
// checks what leaf may be used for.
//
// If memberCAs is nil, the node CAs in opts.Roots stand for the members, unless there is only one.
// That is the file from `chancery init`, which predates every other member, and clusters before
// format 5 cannot send a member list to complete it.
func Verify(leaf *x509.Certificate, opts x509.VerifyOptions, memberCAs []*x509.Certificate) (*x509.Certificate, error) {
	chains, err := leaf.Verify(opts)
	if err != nil {
		return nil, err
	}
	root, node := chains[0][len(chains[0])-1], nodeOf(leaf)
	if node == "" || owner(root.Subject) == "" {
		return root, nil
	}
	var members []pkix.Name
	for _, ca := range memberCAs {
		members = append(members, ca.Subject)
	}
	if memberCAs == nil {
		members = slices.DeleteFunc(Subjects(opts.Roots), func(ca pkix.Name) bool { return owner(ca) == "" })
		if len(members) == 1 {
			return root, nil
		}
	}
	if !slices.ContainsFunc(members, func(ca pkix.Name) bool { return owner(ca) == node.Short() }) {
		return nil, fmt.Errorf("node %s is not a known member: %w", node.Short(), ErrNotMember)
	}
	return root, nil
}

// nodeOf returns the node in the URI of a TLS or status certificate, or "" for other certificates.
func nodeOf(leaf *x509.Certificate) lifecycle.NodeID {
	for _, u := range leaf.URIs {
		for _, kind := range []string{"/node/", "/status/"} {
			if id, ok := strings.CutPrefix(u.Path, kind); ok && u.Scheme == "chancery" {
				return lifecycle.NodeID(id)
			}
		}
	}
	return ""
}

// owner returns the short ID of the node that a CA belongs to, or "" for other CAs. Every release
// has used this subject; see identity.NewAuthority.
func owner(ca pkix.Name) string {
	rest, ok := strings.CutPrefix(ca.CommonName, "chancery node CA ")
	if !ok {
		return ""
	}
	id, _, _ := strings.Cut(rest, " ")
	return id
}

// Subjects returns the subjects of the certificates that were added to pool, which may be nil. A
// subject that cannot be parsed is empty.
func Subjects(pool *x509.CertPool) []pkix.Name {
	if pool == nil {
		return nil
	}
	//lint:ignore SA1019 It omits the system's roots, which are never node CAs.
	subjects := pool.Subjects() //nolint:staticcheck // see above
	names := make([]pkix.Name, len(subjects))
	for i, der := range subjects {
		var rdns pkix.RDNSequence
		if _, err := asn1.Unmarshal(der, &rdns); err == nil {
			names[i].FillFromRDNSequence(&rdns)
		}
	}
	return names
}
