package camodel

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// revocable returns the unexpired CA certificates that are not revoked for good, and whose signer is
// in the cluster or is not.
func (w *world) revocable(inCluster bool) []*certificate {
	return filter(w.caCerts, func(c *certificate) bool {
		if c.isRoot() || !w.published.current(c.Certificate) {
			return false
		}
		return (c.signer.issuer != nil) == inCluster && (c.revoked == "" || c.revoked == lifecycle.CertificateHold)
	})
}

func (w *world) certificates() []*certificate {
	all := slices.Clone(w.caCerts)
	for _, l := range w.leaves {
		all = append(all, l.certificate)
	}
	return all
}

func (w *world) watchedLeaves() []*leaf {
	return filter(w.leaves, func(l *leaf) bool { return l.watched })
}

func (w *world) revokeLeaf() bool {
	l := pick(w, "leaf", filter(w.watchedLeaves(), func(l *leaf) bool { return l.revoked == "" })...)
	if l.renewed || l.isRenewal { // any other reason covers the whole series, which has a model of its own
		return w.revoke(l.certificate, lifecycle.Superseded)
	}
	return w.revoke(l.certificate, pick(w, "reason", lifecycle.Superseded, lifecycle.CertificateHold))
}

func (w *world) revokeCACert() bool {
	return w.revoke(pick(w, "certificate", w.revocable(true)...),
		pick(w, "reason", lifecycle.Superseded, lifecycle.PrivilegeWithdrawn, lifecycle.KeyCompromise, lifecycle.CACompromise))
}

func (w *world) hold() bool {
	return w.revoke(pick(w, "certificate", w.revocable(true)...), lifecycle.CertificateHold)
}

func (w *world) revoke(c *certificate, reason lifecycle.Reason) bool {
	in := wire.RevokeCertificates{Certificates: []string{encodePEM(c.Certificate)}, Reason: reason, CA: c.IsCA}
	if !w.did(w.change(wire.PathRevokeCertificates, "", in), "cert revoke %s --reason %s", c, reason) {
		return false
	}
	if isCompromise(reason) && c.key != nil && c.key.issuer != nil {
		w.checkKeyRevoked(c, reason)
	}
	c.markRevoked(reason)
	if c.key != nil && c != c.key.current {
		w.done["revoke-other-cert"] = true
	}
	return true
}

// checkKeyRevoked requires that the compromise of a CA's own certificate has revoked its key pair, and
// no other. A destroyed key pair stays destroyed, and checkEndedKeys covers its certificates too.
func (w *world) checkKeyRevoked(c *certificate, reason lifecycle.Reason) {
	k := c.key
	if k.ended || c.lost() {
		return
	}
	isRevoked := func(i wire.IssuerInstance) bool {
		return i.State == lifecycle.Compromised.String() || i.Condition == lifecycle.InstanceBad
	}
	shown := must(call[wire.Issuer](w.leader(), wire.Path(wire.PathIssuer, k.issuer.Name), nil))
	for _, i := range shown.Instances {
		wasRevoked := slices.ContainsFunc(k.issuer.Instances, func(old wire.IssuerInstance) bool { return old.KID == i.KID && isRevoked(old) })
		switch {
		case i.KID == k.kid && !isRevoked(i) && i.State != lifecycle.Destroyed.String():
			broken("key-unrevoked", "%s is compromised, but its key pair is %s and %s", c, i.State, i.Condition)
		case i.KID != k.kid && isRevoked(i) && !wasRevoked:
			broken("key-bystander", "%s is compromised, but %s was revoked too", c, w.keyByKID(i.KID))
		}
	}
	keyRevocation{reason: reason}.apply([]*caKey{k})
	w.done["compromise-revokes-key"] = true
}

func (c *certificate) markRevoked(reason lifecycle.Reason) {
	c.revoked = reason
	switch k := c.key; {
	case !isCompromise(reason):
	case c == k.current:
		k.end(reason)
	case c.signer.issuer == nil && c.signer != k.current.signer: // the operator decides
		k.suspected = true
		k.disturbed = true
	default: // if the key or its current certificate was revoked before, that reason stays
		k.end(lifecycle.Unspecified)
	}
}

func (w *world) release() bool {
	c := pick(w, "certificate", filter(w.certificates(), func(c *certificate) bool { return c.revoked == lifecycle.CertificateHold })...)
	if c.signer.issuer == nil {
		return w.relist(c, "")
	}
	in := wire.ReleaseCertificates{Certificates: []string{encodePEM(c.Certificate)}, Comment: comment}
	if !w.did(w.change(wire.PathReleaseCertificates, "", in), "cert release %s", c) {
		return false
	}
	c.revoked = ""
	c.releasedAt = w.clock.Now()
	return true
}

// A keyRevocation is the reason of key revoke or key replace.
type keyRevocation struct {
	reason   lifecycle.Reason
	distrust bool
}

var keyRevocations = []keyRevocation{{lifecycle.KeyCompromise, false}, {lifecycle.Superseded, true}, {lifecycle.Superseded, false}}

func (r keyRevocation) String() string {
	if r.distrust {
		return fmt.Sprintf("--reason %s --distrust", r.reason)
	}
	return fmt.Sprintf("--reason %s", r.reason)
}

func (r keyRevocation) apply(keys []*caKey) {
	for _, k := range keys {
		k.retired = true
		if r.distrust || isCompromise(r.reason) {
			k.end(r.reason)
			k.revokedAsKey = true
		}
	}
}

var revocationScopes = []string{"key", "version", "key-pair"}

func (w *world) revokeKey() bool {
	k, how := w.pickKey(), pick(w, "reason", keyRevocations...)
	in := wire.Revoke{Reason: how.reason, Distrust: how.distrust}
	scope := pick(w, "scope", revocationScopes...)
	keys := w.keysOf(k.issuer, 0)
	switch scope {
	case "version":
		in.Versions = []uint64{k.version}
		keys = w.keysOf(k.issuer, k.version)
	case "key-pair":
		if w.oneIn(2, "by node") {
			return w.revokeOnNodes(k, how)
		}
		in.KID = k.kid
		keys = []*caKey{k}
	}
	if !w.did(w.change(wire.PathRevoke, k.issuer.Name, in), "key revoke %s %s, the %s %v", k.issuer, how, scope, keys) {
		return false
	}
	how.apply(keys)
	if scope == "key-pair" {
		w.retire(k, filter(w.nodes, k.heldBy))
	}
	w.done[fmt.Sprint(scope, " ", how)] = true
	return true
}

// retireKeyPair revokes a key pair for a routine reason, and then one of the certificates that it signed.
func (w *world) retireKeyPair() bool {
	k := w.pickKey(lifecycle.Active)
	if !w.revokeOnNodes(k, keyRevocation{reason: lifecycle.Superseded}) {
		return false
	}
	signed := filter(w.certificates(), func(c *certificate) bool { return c.signer == k && !c.isRoot() && c.revoked == "" })
	if len(signed) > 0 {
		w.revoke(pick(w, "certificate", signed...), lifecycle.Superseded)
	}
	return true
}

// revokeOnNodes revokes a key pair with --node: on its only node, or for a shared key on one or all holders.
func (w *world) revokeOnNodes(k *caKey, how keyRevocation) bool {
	holders := filter(w.nodes, k.heldBy)
	if len(holders) > 1 && w.oneIn(2, "one holder") {
		holders = holders[:1]
	}
	var revoked []*node
	for _, n := range holders {
		in := wire.Revoke{Reason: how.reason, Distrust: how.distrust, Versions: []uint64{k.version}, Node: n.name}
		if w.did(w.change(wire.PathRevoke, k.issuer.Name, in), "key revoke %s %s --version %d --node %s", k.issuer, how, k.version, n.name) {
			revoked = append(revoked, n)
		}
	}
	if len(revoked) == 0 {
		return false
	}
	how.apply([]*caKey{k})
	w.retire(k, revoked)
	w.done["revoke-by-node"] = true
	return true
}

// retire notes that a key pair was revoked on some nodes. Unless that has ended the key, it must keep its
// CRL current, so its certificates are still bystanders. That was not so before format 10.
func (w *world) retire(k *caKey, nodes []*node) {
	if w.format < command.Format10 || k.current == nil {
		k.disturbed = true
		return
	}
	for _, n := range nodes {
		k.retiredOn = append(k.retiredOn, n.name)
	}
}

func (w *world) replace() bool {
	k, how := w.pickKey(lifecycle.Active), pick(w, "reason", keyRevocations...)
	in := wire.Replace{Emergency: true, Versions: []uint64{k.version}, Reason: how.reason, Distrust: how.distrust}
	op, err := call[wire.Operation](w.leader(), wire.Path(wire.PathReplace, k.issuer.Name)+"?wait=committed", in)
	if !w.did(err, "key replace %s --emergency --version %d %s", k.issuer, k.version, how) {
		return false
	}
	for _, version := range append(op.Versions, k.version) { // it also revokes the upcoming version
		how.apply(w.keysOf(k.issuer, version))
	}
	return true
}
