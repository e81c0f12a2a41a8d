package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A shared CA key has one CACert row, with an empty Node. Its kid does not identify the node
// that signed, so certificates and CRLs record that node.

func (r rows) isSharedVersion(key lifecycle.KeyID, version uint64) bool {
	v := r.Version(key, version)
	return v != nil && v.Shared != nil
}

// caNode returns the Node of the CACert row that covers a node's instance.
func (r rows) caNode(issuer lifecycle.KeyID, version uint64, node lifecycle.NodeID) lifecycle.NodeID {
	if r.isSharedVersion(issuer, version) {
		return ""
	}
	return node
}

func (r rows) caCertByKID(kid string) *lifecycle.CACert {
	if owner := get[KIDRow](r.hot, TableKIDs, kid); owner != nil {
		return r.CACert(owner.Key, owner.Version, owner.Node)
	}
	return nil
}

func (x *tx) putCACert(ca lifecycle.CACert) {
	put(x, TableCACerts, instanceKey(ca.Issuer, ca.Version, ca.Node), &ca)
}

// heldBy returns the row of a kid if the node holds its key or, for a shared key, ever did.
func (x *tx) heldBy(node lifecycle.NodeID, kid string) *KIDRow {
	owner := x.holder(kid)
	if owner == nil || owner.Node == node {
		return owner
	}
	if shared := x.Version(owner.Key, owner.Version).Shared; shared != nil && slices.Contains(shared.Holders, node) {
		return owner
	}
	return nil
}

// sharedSigner returns the node to record as the signer: node for a shared key, otherwise "".
func (x *tx) sharedSigner(node lifecycle.NodeID, kid string) lifecycle.NodeID {
	if owner := x.holder(kid); owner != nil && x.isSharedVersion(owner.Key, owner.Version) {
		return node
	}
	return ""
}

// CATrusted reports whether a CA certificate is valid and its key is in the trust set.
func (r rows) CATrusted(ca *lifecycle.CACert, now lifecycle.Instant) bool {
	ver := r.Version(ca.Issuer, ca.Version)
	if ver == nil || ca.Revocation != nil || now > ca.NotAfter {
		return false
	}
	if ca.Shared() {
		return ver.InTrustSet()
	}
	i := r.Instance(ca.Issuer, ca.Version, ca.Node)
	return i != nil && i.InTrustSet(ver)
}

// CASigners returns the nodes that may sign a CA key's CRLs, in the order in which they take
// over from each other. The signer of the last CRL comes first, so a node that is down delays
// only one CRL.
func (v *View) CASigners(ca *lifecycle.CACert) (nodes []lifecycle.NodeID) {
	last := v.CRLState(ca.KID, 0)
	for _, i := range v.InstancesByKID(ca.KID) {
		right := v.RightToSign(SigningRequest{Use: ForNode, Node: i.Node, Key: ca.Issuer, Version: ca.Version, Itself: true})
		switch {
		case right.Lacks != 0:
		case last != nil && last.Signer == i.Node:
			nodes = slices.Insert(nodes, 0, i.Node)
		default:
			nodes = append(nodes, i.Node)
		}
	}
	return nodes
}
