package state

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A seriesRevocation is the revocation of one certificate, as far as it concerns other certificates.
type seriesRevocation struct {
	cert         *lifecycle.Certificate // the zero Serial means that it has no row
	reason       lifecycle.Reason
	invalidSince lifecycle.Instant
	scope        lifecycle.CompromiseScope

	// index is the entry that revoked cert. It is an earlier one if the revocation is being repeated.
	index uint64
}

// covered returns the unexpired certificates that a revocation covers, whether or not they are revoked.
// They may include the certificate itself.
func (r *seriesReader) covered(rev *seriesRevocation) (members []*seriesMember) {
	if rev.reason == lifecycle.Superseded {
		return nil
	}
	var own *series
	if hasRenewals(rev.cert) {
		own = r.seriesOf(rev.cert)
		members = r.coveredIn(own, rev, true)
	}
	if rev.reason != lifecycle.KeyCompromise || len(rev.cert.SPKIHash) == 0 {
		return members
	}
	// A thief can renew every certificate of the stolen key.
	visited := map[*series]bool{own: true}
	for _, c := range r.renewedWithKey(rev.cert.SPKIHash) {
		if !rev.scope.Covers(rev.cert, c) {
			continue
		}
		if other := r.seriesOf(c); !visited[other] {
			visited[other] = true
			members = append(members, r.coveredIn(other, rev, false)...)
		}
	}
	return members
}

// renewedWithKey returns certificates of each series in which a public key may have obtained a renewal.
func (r *seriesReader) renewedWithKey(spkiHash []byte) []*lifecycle.Certificate {
	found, known := r.byKey[string(spkiHash)]
	if known {
		return found
	}
	_, serials := keyRows(r.x.cold, spkiHash, maxKeyCerts)
	searched := map[string]bool{}
	for _, serial := range serials {
		c := r.x.certificate(serial)
		if c == nil {
			continue
		}
		if hasRenewals(c) {
			found = append(found, c)
		}
		if search := fmt.Sprintln(c.Issuer, c.Requester, firstKey(c), c.Names()); !searched[search] {
			searched[search] = true
			found = append(found, r.unindexedFromKey(c)...)
		}
	}
	if r.byKey == nil {
		r.byKey = map[string][]*lifecycle.Certificate{}
	}
	r.byKey[string(spkiHash)] = found
	return found
}

// coveredIn is covered for one series. own is whether that is the series of rev.cert, and not only
// one with the same public key.
//
// The revocation passes from each covered member to its renewals, unless it spares them. It also passes
// an archived member, because nothing shows any more that it would have spared that one.
func (r *seriesReader) coveredIn(s *series, rev *seriesRevocation, own bool) (members []*seriesMember) {
	covers := make([]bool, len(s.members))
	var archivedAt lifecycle.Instant // when the nearest archived predecessor was issued; 0 if there is none
	at := slices.IndexFunc(s.members, func(m seriesMember) bool { return m.Serial == rev.cert.Serial })
	for ; at != noParent; at = s.members[at].parent {
		covers[at] = true // the certificate and its predecessors
		if m := &s.members[at]; m.parent == noParent && m.Replaces != nil {
			archivedAt = m.Replaces.At()
		}
	}
	for i := range s.members {
		m := &s.members[i]
		switch {
		case covers[i]:
		case rev.reason == lifecycle.KeyCompromise && sameKey(m.Certificate, rev.cert):
			covers[i] = rev.scope.Covers(rev.cert, m.Certificate)
		case m.ReplacedBy != nil && m.Serial.At() < archivedAt: // it may be a predecessor of the archived one
			covers[i] = true
		case m.Replaces == nil:
			covers[i] = own
		case m.parent == noParent:
			covers[i] = !rev.spares(m.Certificate, nil)
		default:
			covers[i] = covers[m.parent] && !rev.spares(m.Certificate, s.members[m.parent].Certificate)
		}
		if covers[i] && r.x.clock <= m.NotAfter && r.concerns(rev, m.Certificate) {
			members = append(members, m)
		}
	}
	return members
}

// spares reports whether a renewal stays valid although its predecessor is covered. predecessor is nil
// if it is archived.
func (rev *seriesRevocation) spares(renewal, predecessor *lifecycle.Certificate) bool {
	if credentialIndex(renewal) > rev.index {
		return true // a credential has replaced the revoked certificate since, as in an ACME order
	}
	if rev.reason != lifecycle.KeyCompromise {
		return false
	}
	newKey := renewal.KeySince == 0 // no earlier certificate had it
	if predecessor != nil {
		newKey = !sameKey(renewal, predecessor)
	}
	beforeTheft := renewal.IntentAt < rev.invalidSince
	return beforeTheft || (!renewal.ByReplaced && newKey)
}

// concerns limits the report of a compromised CA to what the same version of that CA has signed. A
// renewal from its replacement is the remedy.
func (r *seriesReader) concerns(rev *seriesRevocation, c *lifecycle.Certificate) bool {
	if !rev.reason.IsCompromise() || rev.reason == lifecycle.KeyCompromise {
		return true
	}
	return r.x.holder(c.IssuerKID).Version == r.x.holder(rev.cert.IssuerKID).Version
}

// revokeSeries revokes the other certificates that an item covers, and returns them. That is also done if
// the item's own certificate has expired, or was revoked by an earlier entry that did not cover them.
//
// There is no limit on their number, because a thief could exceed any. Each cost more to issue.
func (r *seriesReader) revokeSeries(it *command.RevokeItem) []*lifecycle.Certificate {
	if !it.Series {
		return nil
	}
	c := r.x.certificate(it.Serial)
	if c == nil {
		return nil
	}
	rev := &seriesRevocation{cert: c, reason: it.Reason, invalidSince: it.InvalidityAt, scope: it.Scope, index: r.x.index}
	if c.State == lifecycle.CertRevoked {
		rev.index = c.Revocation.Index
	}
	return r.revokeCovered(rev, c.Serial.String())
}

// revokeRenewalsOfKey is revokeSeries for a certificate without a row. Only its public key leads to a series.
func (r *seriesReader) revokeRenewalsOfKey(it *command.UntrackedItem) []*lifecycle.Certificate {
	issuer, o := r.x.findUntrackedIssuer(it.ID.KID)
	if !it.Series || !o.OK() {
		return nil
	}
	c := &lifecycle.Certificate{Issuer: issuer, IssuerKID: it.ID.KID, Requester: it.Requester, SPKIHash: it.SPKIHash}
	return r.revokeCovered(&seriesRevocation{cert: c, reason: it.Reason, invalidSince: it.InvalidityAt, scope: it.Scope, index: r.x.index}, string(it.ID.Serial))
}

func (r *seriesReader) revokeCovered(rev *seriesRevocation, serial string) (revoked []*lifecycle.Certificate) {
	for _, m := range r.covered(rev) {
		if m.visitedFor == rev.reason {
			continue
		}
		m.visitedFor = rev.reason
		it := &command.RevokeItem{Serial: m.Serial, Reason: rev.reason, InvalidityAt: rev.invalidSince, Scope: rev.scope,
			Comment: "revoked with certificate " + serial + ", as part of a series of renewals"}
		if rev.reason.IsCompromise() && !sameKey(m.Certificate, rev.cert) {
			// A compromise would block this key too, although nobody has reported it.
			it.Reason, it.Scope = lifecycle.CessationOfOperation, lifecycle.ScopeUnset
		}
		if row, o := r.x.findRevocable(it); o.OK() {
			r.x.putRevocation(row, r.x.certRevocation(it))
			revoked = append(revoked, row)
		}
	}
	return revoked
}

// heldSince returns the members of the series of c whose holds began with its own or later, and so end with
// it. A repeated hold adds later ones. It compares the times, because a restore keeps those and not the entries.
func (r *seriesReader) heldSince(c *lifecycle.Certificate, hold *lifecycle.CertRevocation) (held []*lifecycle.Certificate) {
	if r.x.Cluster().Format < command.Format10 || !hasRenewals(c) {
		return nil
	}
	for _, m := range r.seriesOf(c).members {
		isLater := m.Serial != c.Serial && m.State == lifecycle.CertHeld && m.Revocation.At >= hold.At
		if isLater && r.x.onCRL(m.Certificate) { // an expired one may have been pruned
			held = append(held, m.Certificate)
		}
	}
	return held
}

// Survivors are the valid certificates that a repetition of a revocation would cover.
type Survivors struct {
	Revoked *lifecycle.Certificate
	Valid   []lifecycle.Serial
}

// Survivors returns those of each certificate that has any. It omits the revocations that the cluster has
// made by itself.
func (v *View) Survivors(revoked []lifecycle.Serial) (all []Survivors, err error) {
	err = v.readSeries(func(r *seriesReader) {
		for _, serial := range revoked {
			c := r.x.certificate(serial)
			if c == nil || c.Revocation == nil || c.Revocation.By == systemActor || c.Revocation.Unrecorded {
				continue
			}
			rev := &seriesRevocation{cert: c, reason: c.Revocation.Reason, invalidSince: c.Revocation.InvalidityAt, scope: c.Revocation.Scope, index: c.Revocation.Index}
			survivors := Survivors{Revoked: c}
			for _, m := range r.covered(rev) {
				if m.State == lifecycle.CertIssued {
					survivors.Valid = append(survivors.Valid, m.Serial)
				}
			}
			if len(survivors.Valid) > 0 {
				all = append(all, survivors)
			}
		}
	})
	return all, err
}
