package state

import (
	"bytes"
	"cmp"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (x *tx) reapplyToCertificate(w *lifecycle.Withdrawal) Outcome {
	c := w.Certificate
	r := lifecycle.CertRevocation{Reason: w.Reason, At: x.clock, By: x.head.Actor, InvalidityAt: w.InvalidityAt,
		Comment: w.Comment, Index: x.index, Scope: c.Scope}
	x.clock = max(x.clock, w.At) // when other certificates for the key were revoked
	ban := &lifecycle.Certificate{Issuer: w.Key, Requester: c.Requester, Person: c.Person, SPKIHash: c.KeyHash, Revocation: &r}

	var o Outcome
	blocksKey := w.Reason.IsCompromise()
	serial, _ := lifecycle.SerialOf(c.ID.Serial.Bytes()) // no row has the zero serial
	switch row := x.certificate(serial); {
	case row != nil && cmp.Or(c.ID.KID, row.IssuerKID) == row.IssuerKID:
		merged, changed := mergeRevocations(row.Revocation, r)
		if x.addsKeyReport(row, r.Reason) {
			merged.Reason, changed = r.Reason, true
		}
		blocksKey = x.BlocksKey(row, w.Reason)
		if changed {
			if row.Revocation != nil {
				row.Revocation.At = merged.At // putRevocation keeps this date
			}
			x.putRevocation(row, merged)
			x.recordCertificate(EventCertRevoked, "", row)
		} else if w.Reason == lifecycle.CertificateHold {
			return unchanged()
		}
		if len(row.SPKIHash) > 0 {
			ban.Issuer, ban.Requester, ban.Person, ban.PersonSub, ban.SPKIHash = row.Issuer, row.Requester, row.Person, row.PersonSub, row.SPKIHash
		} else if len(c.KeyHash) > 0 && c.ID.KID != "" && w.Reason.IsCompromise() {
			o = x.reapplyToUntracked(c, *row.Revocation) // stores the key for the KRL
		}
	case x.holder(c.ID.KID) == nil:
		x.keepLostCARevocation(w)
		o = needsReview("this state predates the CA key, so the cluster cannot publish the status of any certificate that the key signed")
	default:
		o = x.reapplyToUntracked(c, r)
	}
	if blocksKey {
		x.revokeKeyOf(ban, string(c.ID.Serial))
		if o.OK() && w.Partial && len(ban.SPKIHash) == 0 {
			return appliedWithCaveat("the certificate is revoked, but an older release did not record its public key: to ban the key, revoke the certificate's file again")
		}
	}
	return o
}

func (x *tx) reapplyToUntracked(c *lifecycle.WithdrawnCertificate, r lifecycle.CertRevocation) Outcome {
	if old := x.untracked(c.ID); old != nil {
		merged, changed := mergeRevocations(&old.CertRevocation, r)
		if r.Reason == lifecycle.CertificateHold {
			return unchanged()
		}
		if x.AddsUntrackedKeyReport(&old.CertRevocation, r.Reason) && keepsScope(old, r.Scope) {
			merged.Reason, merged.Scope = r.Reason, r.Scope
			changed = true
		}
		if r.Reason.IsCompromise() && x.completeSubject(old, c) {
			changed = true
		}
		if !changed && (len(old.SPKIHash) > 0 || len(c.KeyHash) == 0) {
			return Outcome{}
		}
		if old.State() == lifecycle.CertRevoked { // revokeUntracked cannot change its date
			old.CertRevocation = merged
			if len(old.SPKIHash) == 0 {
				old.SPKIHash, old.Requester, old.Person, old.SSHKey, old.SSHKeyID = c.KeyHash, c.Requester, c.Person, c.SSHKey, c.SSHKeyID
				x.keepSubject(old, x.untracked(c.ID))
			}
			x.coldPut(TableUntracked, untrackedKey(c.ID), command.Marshal(old))
			x.noteListChange(x.tally(c.ID.KID), merged.Reason)
			x.followImportedCA(c.ID, &merged)
			if x.Cluster().Format >= command.Format7 {
				issuer, _ := x.findUntrackedIssuer(c.ID.KID)
				x.recordUntracked(issuer, c.ID, old)
			}
			return Outcome{}
		}
	}
	return x.revokeUntracked(&command.UntrackedItem{ID: c.ID, Reason: r.Reason, At: r.At, InvalidityAt: r.InvalidityAt, Comment: r.Comment,
		NotAfter: c.NotAfter, SPKIHash: c.KeyHash, Scope: c.Scope, Requester: c.Requester, Person: c.Person, SSHKey: c.SSHKey, SSHKeyID: c.SSHKeyID})
}

// completeSubject adds what the KRL needs for a compromise to an earlier revocation of the
// certificate, and reports whether anything was missing.
func (x *tx) completeSubject(old *lifecycle.UntrackedRevocation, c *lifecycle.WithdrawnCertificate) (changed bool) {
	if x.addsSSHKey(old, c.SSHKey) {
		old.SSHKey, changed = c.SSHKey, true
	}
	if x.Cluster().Format >= command.Format7 && old.Requester == "" && c.Requester != "" && bytes.Equal(old.SPKIHash, c.KeyHash) {
		old.Requester, old.Person, changed = c.Requester, c.Person, true
	}
	return changed
}

// mergeRevocations combines a certificate's revocation, which may be nil, with a reapplied one. The
// result has the stronger reason and the earlier dates.
func mergeRevocations(old *lifecycle.CertRevocation, r lifecycle.CertRevocation) (merged lifecycle.CertRevocation, changed bool) {
	switch {
	case old == nil:
		return r, true
	case r.Reason == lifecycle.CertificateHold:
		return *old, false
	case old.Reason == lifecycle.CertificateHold:
		return r, true
	}
	merged = *old
	if old.EscalatedBy(r.Reason, r.Scope) || r.At < old.At && !r.EscalatedBy(old.Reason, old.Scope) {
		merged = r
	}
	merged.At = min(old.At, r.At)
	merged.InvalidityAt = min(cmp.Or(old.InvalidityAt, r.InvalidityAt), cmp.Or(r.InvalidityAt, old.InvalidityAt))
	changed = merged != *old
	merged.Index = r.Index
	return merged, changed
}

// keepSubject keeps an unsigned entry from changing which certificate or key an existing revocation
// covers. That would remove the original one from the KRL. old may be nil.
func (x *tx) keepSubject(row, old *lifecycle.UntrackedRevocation) {
	if old == nil || !x.requiresSignatures() {
		return
	}
	if len(old.SSHKeyID) > 0 {
		row.SSHKeyID = old.SSHKeyID
	}
	if len(old.SSHKey) > 0 || len(old.SPKIHash) > 0 && !bytes.Equal(old.SPKIHash, row.SPKIHash) {
		row.SPKIHash, row.SSHKey = old.SPKIHash, old.SSHKey
	}
	if old.Requester != "" {
		row.Requester, row.Person = old.Requester, old.Person
	}
}
