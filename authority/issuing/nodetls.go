package issuing

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// nodeTLSProfile is the built-in server profile with a shorter lifetime, and the node's name as the
// common name. A profile that an admin stores cannot replace it.
var nodeTLSProfile = func() *pki.Profile {
	terms := pki.Builtin("server").Terms
	terms.DefaultValidity, terms.MaxValidity, terms.CommonName = lifecycle.NodeTLSLifetime, lifecycle.NodeTLSLifetime, "request"
	return pki.NewProfile(lifecycle.ProfileNode, 0, terms)
}()

// nodeTLSTasks lists the missing certificates for the setting tls_names that this node has to sign.
func nodeTLSTasks(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []Task) {
	me := v.Node(self)
	if me == nil || !me.Signs() {
		return nil
	}
	settings := v.Cluster().Settings
	is := v.Issuer(lifecycle.KeyID(settings.TLSIssuer))
	if is == nil {
		return nil
	}
	for _, n := range v.Nodes() {
		ca := signingParent(v, is.Name, n.ID, now)
		if ca == nil || !n.Trusted() || len(n.IdentityKey) == 0 {
			continue
		}
		signers := []lifecycle.NodeID{ca.Node}
		if ca.Shared() {
			signers = v.CASigners(ca)
		}
		if rank := slices.Index(signers, self); rank >= 0 && needsNodeTLS(v, n.ID, ca, now) {
			tasks = append(tasks, Task{Kind: lifecycle.ProfileNode, Issuer: is, Node: n, Parent: v.CACert(is.Name, ca.Version, self), Rank: rank})
		}
	}
	return tasks
}

// needsNodeTLS reports whether a node needs a certificate from ca, the CA that would sign it now. A
// certificate from any other CA is replaced, which covers a rotated, revoked or lost one.
func needsNodeTLS(v *state.View, node lifecycle.NodeID, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	have, err := v.NodeTLSCertificate(node, now)
	switch {
	case err != nil:
		return false // the state file cannot be read now; the next pass retries
	case have == nil, have.Revocation != nil, have.IssuerKID != ca.KID, !v.Cluster().Settings.AreTLSNames(have.DNS):
		return true
	case now > have.NotBefore+(have.NotAfter-have.NotBefore)/2 && have.NotAfter < ca.NotAfter:
		return true
	}
	der, err := v.CertificateDER(have.Serial)
	return err == nil && !issuedUnder(der, ca.DER) // the CA has a new name
}

// firstNodeTLSWait is how long after joining a node waits for its certificate for the setting tls_names.
// That usually takes a second or two. The limit keeps a CA that fails to issue from blocking the
// replacement of nodes; status reports it as node_tls_missing.
const firstNodeTLSWait = 20 * lifecycle.Second

// AwaitsFirstNodeTLS reports whether a node has just joined, and is about to get its certificate for the
// setting tls_names. Until then, clients that trust only the root cannot connect to it.
func AwaitsFirstNodeTLS(v *state.View, n *lifecycle.Node, now lifecycle.Instant) bool {
	if !n.Trusted() || now > n.Joined.At.Add(firstNodeTLSWait) {
		return false
	}
	if signingParent(v, lifecycle.KeyID(v.Cluster().Settings.TLSIssuer), n.ID, now) == nil {
		return false
	}
	cert, err := v.NodeTLSCertificate(n.ID, now)
	return err != nil || cert == nil
}

// issueNodeTLS certifies a node's identity key. Nothing else in the certificate comes from the node.
func (s *Service) issueNodeTLS(ctx context.Context, v *state.View, n *lifecycle.Node, parent *lifecycle.CACert) error {
	key, err := x509.ParsePKIXPublicKey(n.IdentityKey)
	if err != nil {
		return fmt.Errorf("read the identity key of %s: %w", n.Name, err)
	}
	kind, err := pki.KeyType(key)
	if err != nil {
		return fmt.Errorf("the identity key of %s: %w", n.Name, err)
	}
	subject := lifecycle.NodeTLSSubjectPrefix + n.Name
	request := &pki.Request{Key: key, KeyType: kind, SPKI: n.IdentityKey, CommonName: subject[:min(len(subject), lifecycle.MaxSubjectBytes)],
		Names: pki.Names{DNS: slices.Clone(v.Cluster().Settings.TLSNames)}}
	return s.issueOwn(ctx, v, ownCertificate{parent: parent, profile: lifecycle.ProfileNode,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			return ca.Draft(pki.Order{Request: request, Requester: pki.Requester{Roles: []lifecycle.Role{lifecycle.Admin}}, Profile: nodeTLSProfile, Serial: serial, Now: serial.At()})
		}})
}

// KeepNodeTLS issues and renews the nodes' certificates for the setting tls_names, until ctx ends.
// It is separate from KeepCertificates, because status reports its failures as another problem.
func (s *Service) KeepNodeTLS(ctx context.Context) {
	s.keep(ctx, nodeTLSTasks, new(failureStreak)) // status reports node_tls_missing instead
}

// NodeTLSChain returns the certificate that a node presents for the setting tls_names, followed by
// its CA certificates without the root. It returns nil if the node has none.
//
// A revoked certificate stays in use until its successor exists, which can take an offline
// ceremony. Whether to accept it is the verifier's decision, and no verifier would accept the
// node's other certificate instead.
func NodeTLSChain(v *state.View, node lifecycle.NodeID, now lifecycle.Instant) ([][]byte, error) {
	c, err := v.NodeTLSCertificate(node, now)
	if c == nil {
		return nil, err
	}
	der, err := v.CertificateDER(c.Serial)
	ca := v.CACertByKID(c.IssuerKID)
	if der == nil || ca == nil {
		return nil, err
	}
	below, _ := Path(Chain(v, ca))
	return append([][]byte{der}, below...), nil
}
