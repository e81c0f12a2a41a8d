package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Revoked identifies what verifiers must stop accepting: key pairs, or certificates that they signed.
type Revoked struct {
	Key  lifecycle.KeyID
	KIDs []string // that were published at any time
	At   lifecycle.Instant

	// CertIndex is the log entry that revoked certificates of KIDs. It is 0 if KIDs are revoked.
	CertIndex uint64

	// Certificates are the X.509 certificates in question. Without them, a machine that reports endpoints is
	// tested only by a rejection that stands for every revocation up to CertIndex.
	Certificates []RevokedCertificate

	// URLGroups has the revocation URLs of the X.509 certificates in question. A caller that may show a
	// machine as tested for certificates must set it.
	URLGroups URLGroups

	// Untestable is why no probe can show that a verifier rejects it. Machines are then loaded at best.
	Untestable string

	// IgnoreCAs omits the consumers that only a CA certificate among the revoked ones would concern.
	// Finding them visits every issuer.
	IgnoreCAs bool
}

// KeyRevocation is one log entry's revocation of a key's versions, key pairs or CA certificates.
type KeyRevocation struct {
	Revoked
	Record   *lifecycle.Revocation
	Versions []uint64
	Node     lifecycle.NodeID // "" unless it concerns only this node's key pairs
}

// KeyRevocations returns all revocations of a key.
func (r rows) KeyRevocations(key lifecycle.KeyID) (out []KeyRevocation) {
	type revokedKID struct {
		index uint64
		kid   string
	}
	places, seen := map[uint64]int{}, map[revokedKID]bool{}
	add := func(record *lifecycle.Revocation, version uint64, node lifecycle.NodeID, instances ...*lifecycle.Instance) {
		n, known := places[record.Index]
		if !known {
			places[record.Index] = len(out)
			n, out = len(out), append(out, KeyRevocation{Revoked: Revoked{Key: key, At: record.At}, Record: record, Node: node})
		}
		k := &out[n]
		if k.Node != node {
			k.Node = ""
		}
		if !slices.Contains(k.Versions, version) {
			k.Versions = append(k.Versions, version)
		}
		for _, i := range instances {
			if id := (revokedKID{record.Index, i.KID}); i.PublishedAt != 0 && !seen[id] {
				seen[id] = true
				k.KIDs = append(k.KIDs, i.KID)
			}
		}
	}
	isCA := r.Issuer(key) != nil
	for _, ver := range r.Versions(key) {
		instances := r.Instances(key, ver.Number)
		if ver.Revocation != nil {
			add(ver.Revocation, ver.Number, "", instances...)
		}
		for _, i := range instances {
			switch {
			case i.Revocation == nil:
			case ver.Shared == nil || i.Condition == lifecycle.InstanceBad:
				add(i.Revocation, ver.Number, i.Node, i)
			default: // only this copy stopped signing
				add(i.Revocation, ver.Number, i.Node)
			}
			if !isCA || ver.Revocation != nil || i.KIDRevocation(ver) != nil {
				continue
			}
			if ca := r.caCertByKID(i.KID); ca != nil && ca.Revocation != nil { // by its parent; the key itself is not revoked
				c := ca.Revocation
				add(&lifecycle.Revocation{Reason: c.Reason, At: c.At, By: c.By, Comment: c.Comment, Index: c.Index, FencedAt: c.At, SettledAt: c.At}, ver.Number, i.Node, i)
			}
		}
	}
	return out
}

// RevokedKeys merges the revocations of a key for which match returns true.
func (r rows) RevokedKeys(key lifecycle.KeyID, match func(*KeyRevocation) bool) Revoked {
	all := Revoked{Key: key}
	for _, k := range r.KeyRevocations(key) {
		if !match(&k) {
			continue
		}
		if all.KIDs = append(all.KIDs, k.KIDs...); all.At == 0 || k.At < all.At {
			all.At = k.At
		}
	}
	return all
}

// RevokedVersions returns the revoked key pairs of some versions. A later revocation can replace
// the record of an earlier one, so the log index would not find those of a request.
func (r rows) RevokedVersions(key lifecycle.KeyID, versions []uint64) Revoked {
	revoked := r.RevokedKeys(key, func(k *KeyRevocation) bool {
		return slices.ContainsFunc(k.Versions, func(n uint64) bool { return slices.Contains(versions, n) })
	})
	revoked.KIDs = slices.DeleteFunc(revoked.KIDs, func(kid string) bool {
		ver := r.VersionByKID(kid)
		return ver != nil && !slices.Contains(versions, ver.Number)
	})
	return revoked
}
