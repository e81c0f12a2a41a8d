package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A certificate is on its CRL through either TableRevoked or TableUntracked, never both.
// It is in both tables only if its row lacks the public key and that key was reported as
// compromised; see revokeKeyless.

func untrackedKey(id lifecycle.UntrackedID) string {
	return kidBytes(id.KID) + string(id.Serial.Bytes())
}

func (x *tx) untracked(id lifecycle.UntrackedID) *lifecycle.UntrackedRevocation {
	return coldRow[lifecycle.UntrackedRevocation](x, TableUntracked, untrackedKey(id))
}

// findUntrackedIssuer returns the X.509 issuer or SSH CA that has a kid.
func (x *tx) findUntrackedIssuer(kid string) (lifecycle.KeyID, Outcome) {
	if holder := x.holder(kid); holder != nil {
		if p := x.Key(holder.Key).Purpose; p == lifecycle.ForCertificate || p == lifecycle.ForSSH {
			return holder.Key, Outcome{}
		}
	}
	return "", refuse(IssuerNotFound, kid, "no CA has this kid")
}

// trackedRow returns the certificate's row, or nil if it is indeed untracked.
func (x *tx) trackedRow(id lifecycle.UntrackedID) *lifecycle.Certificate {
	if serial, ok := lifecycle.SerialOf(id.Serial.Bytes()); ok {
		if c := x.certificate(serial); c != nil && c.IssuerKID == id.KID {
			return c
		}
	}
	return nil
}

// revokeUntracked revokes one certificate. The outcome's Key is its issuer.
func (x *tx) revokeUntracked(it *command.UntrackedItem) Outcome {
	issuer, o := x.findUntrackedIssuer(it.ID.KID)
	if !o.OK() {
		return o
	}
	var row *lifecycle.UntrackedRevocation
	if tracked := x.trackedRow(it.ID); tracked != nil {
		row, o = x.revokeKeyless(tracked, *it)
	} else {
		row, o = x.putUntracked(it)
	}
	if !o.OK() {
		return o
	}
	x.followImportedCA(it.ID, &row.CertRevocation)
	x.recordUntracked(issuer, it.ID, row)
	if it.Reason.IsCompromise() {
		x.revokeKeyOf(&lifecycle.Certificate{Issuer: issuer, Requester: it.Requester, Person: it.Person, SPKIHash: it.SPKIHash, Revocation: &row.CertRevocation}, string(it.ID.Serial))
	}
	return Outcome{Key: issuer}
}

func (x *tx) recordUntracked(issuer lifecycle.KeyID, id lifecycle.UntrackedID, row *lifecycle.UntrackedRevocation) {
	x.record(Leaf{Kind: EventCertRevoked, Key: issuer, KID: id.KID, Untracked: []lifecycle.RawSerial{id.Serial},
		Reason: string(row.Reason), Detail: row.Comment, After: row.State().String()})
}

// revokeKeyless reports a compromise for a row of RevokeUnrecorded, which has no public key.
// The key goes into TableUntracked, because a key in a row implies a proof of possession.
func (x *tx) revokeKeyless(c *lifecycle.Certificate, it command.UntrackedItem) (*lifecycle.UntrackedRevocation, Outcome) {
	if len(c.SPKIHash) > 0 || c.Revocation == nil || !it.Reason.IsCompromise() {
		return nil, refuse(Conflict, string(it.ID.Serial), "the certificate has a record: specify it by serial number")
	}
	it.At = min(cmp.Or(it.At, c.Revocation.At), c.Revocation.At)
	t := x.tally(it.ID.KID)
	revoked, onCRL := t.Revoked, t.OnCRL
	row, o := x.putUntracked(&it)
	if o.OK() {
		t.Revoked, t.OnCRL = revoked, onCRL // the row is already counted
		x.putRevocation(c, row.CertRevocation)
	}
	return row, o
}

// putUntracked adds a certificate to its CRL, or escalates its revocation.
func (x *tx) putUntracked(it *command.UntrackedItem) (*lifecycle.UntrackedRevocation, Outcome) {
	row := &lifecycle.UntrackedRevocation{NotAfter: it.NotAfter, SPKIHash: it.SPKIHash, CertRevocation: lifecycle.CertRevocation{
		Reason: it.Reason, At: min(cmp.Or(it.At, x.now()), x.now()), By: x.head.Actor, InvalidityAt: it.InvalidityAt,
		Comment: it.Comment, Index: x.index, Scope: it.Scope},
		Requester: it.Requester, Person: it.Person, SSHKey: it.SSHKey, SSHKeyID: it.SSHKeyID}
	old, t := x.untracked(it.ID), x.tally(it.ID.KID)
	switch {
	case old == nil && row.State() == lifecycle.CertHeld:
		t.OnCRL++
		t.Held++
	case old == nil:
		t.OnCRL++
		t.Revoked++
	case old.State() == lifecycle.CertHeld && row.State() == lifecycle.CertRevoked:
		t.Held--
		t.Revoked++
	case old.EscalatedBy(it.Reason, it.Scope), x.AddsUntrackedKeyReport(&old.CertRevocation, it.Reason) && keepsScope(old, it.Scope):
		row.At, row.InvalidityAt = old.At, cmp.Or(it.InvalidityAt, old.InvalidityAt)
	case it.Reason.IsCompromise() && x.addsSSHKey(old, it.SSHKey): // a recovery before format 7 lost the key
		merged, _ := mergeRevocations(&old.CertRevocation, row.CertRevocation)
		*row = *old
		row.CertRevocation, row.SSHKey = merged, it.SSHKey
	default:
		return nil, refuse(CertificateRevoked, string(it.ID.Serial), "the certificate was revoked at %s (%s)", old.At, old.Reason)
	}
	x.keepSubject(row, old)
	x.noteListChange(t, row.Reason)
	t.LastNotAfter = max(t.LastNotAfter, it.NotAfter)
	x.coldPut(TableUntracked, untrackedKey(it.ID), command.Marshal(row))
	return row, Outcome{}
}

// AddsUntrackedKeyReport reports whether a reason declares the key of an untracked certificate compromised,
// after a revocation that may have concerned only its issuer.
func (r rows) AddsUntrackedKeyReport(old *lifecycle.CertRevocation, reason lifecycle.Reason) bool {
	aboutIssuer := old.Reason.IsCompromise() && old.Reason != lifecycle.KeyCompromise
	return r.Cluster().Format >= command.Format10 && aboutIssuer && reason == lifecycle.KeyCompromise
}

// keepsScope reports whether a scope covers all that old has blocked. Without a public key, that is nothing.
func keepsScope(old *lifecycle.UntrackedRevocation, scope lifecycle.CompromiseScope) bool {
	return len(old.SPKIHash) == 0 || scope >= old.Scope
}

// addsSSHKey reports whether key is the public key of which old has only the hash. The KRL needs the
// key itself, and only the report of a compromise supplies it.
func (x *tx) addsSSHKey(old *lifecycle.UntrackedRevocation, key []byte) bool {
	hash := sha256.Sum256(key)
	return x.Cluster().Format >= command.Format7 && len(old.SSHKey) == 0 && len(key) > 0 && bytes.Equal(old.SPKIHash, hash[:])
}

// releaseUntracked ends the hold of one certificate. The outcome's Key is its issuer.
func (x *tx) releaseUntracked(id lifecycle.UntrackedID, comment string) Outcome {
	issuer, o := x.findUntrackedIssuer(id.KID)
	if !o.OK() {
		return o
	}
	if old := x.untracked(id); old == nil || old.State() != lifecycle.CertHeld {
		return refuse(CertificateNotHeld, string(id.Serial), "the certificate is not on hold")
	}
	x.coldDrop(TableUntracked, untrackedKey(id))
	t := x.tally(id.KID)
	t.Held--
	t.OnCRL--
	x.noteListChange(t, "")
	x.followImportedCA(id, nil)
	x.followEndedHold(id)
	x.record(Leaf{Kind: EventCertReleased, Key: issuer, KID: id.KID, Untracked: []lifecycle.RawSerial{id.Serial},
		Detail: comment, After: lifecycle.CertIssued.String()})
	return Outcome{Key: issuer}
}

// withUntracked completes an entry that has n untracked certificates, whose outcomes follow
// the groups of the tracked ones. The entry is accepted if any certificate is.
func (x *tx) withUntracked(tracked Outcome, groups []GroupOutcome, n int, apply func(i int) Outcome) Outcome {
	if n == 0 {
		return tracked
	}
	if format := x.Cluster().Format; format < command.Format5 {
		return refuse(FormatTooLow, "", "revoking a certificate that has no record requires format %d and the cluster is at %d: upgrade every node, then run chancery cluster raise-format", command.Format5, format)
	}
	result := tracked
	for i := range n {
		o := apply(i)
		if len(groups) == 0 || o.OK() && !result.OK() {
			result = o
		}
		groups = append(groups, GroupOutcome{Code: o.Code, Detail: o.Detail})
	}
	if !result.OK() {
		return result
	}
	x.putTallies()
	return Outcome{Key: result.Key, Groups: groups}
}

// Untracked returns the revocation of an untracked certificate, or nil if there is none.
func (v *View) Untracked(id lifecycle.UntrackedID) (row *lifecycle.UntrackedRevocation, err error) {
	if v.CertTally(id.KID).RevokedIndex == 0 {
		return nil, nil
	}
	err = v.cold(func(r Reader) error {
		b := r.Get(TableUntracked, untrackedKey(id))
		if b == nil {
			return nil
		}
		row = new(lifecycle.UntrackedRevocation)
		return command.Unmarshal(b, row)
	})
	if err != nil {
		return nil, fmt.Errorf("read the revocation of certificate %s: %w", id.Serial, err)
	}
	return row, nil
}

// EachUntracked calls fn for every untracked revocation of a CA key, in order of serial number.
// fn must not read from the View.
func (v *View) EachUntracked(kid string, fn func(lifecycle.RawSerial, *lifecycle.UntrackedRevocation)) error {
	prefix, ok := kidRaw(kid)
	if !ok {
		return nil
	}
	return v.cold(func(r Reader) (err error) {
		r.Ascend(TableUntracked, prefix, func(key string, b []byte) bool {
			serial, ok := strings.CutPrefix(key, prefix)
			if !ok {
				return false
			}
			row := new(lifecycle.UntrackedRevocation)
			if err = command.Unmarshal(b, row); err == nil {
				fn(lifecycle.NewRawSerial([]byte(serial)), row)
			}
			return err == nil
		})
		return err
	})
}

// EachCRLEntry calls fn with the serial number and DER entry of every certificate on a CA key's
// CRL, tracked or not, until fn returns false. The arguments are valid only during the call.
// It returns the index of the state that it read.
func (v *View) EachCRLEntry(kid string, fn func(serial, entry []byte) bool) (index uint64, err error) {
	index = v.Position().Index
	err = v.cold(func(r Reader) error {
		m, _, err := loadMeta(r)
		if err != nil {
			return err
		}
		index = m.Index
		prefix, more := kidRaw(kid)
		var serial []byte
		eachRevoked(r, kid, func(e RevokedEntry) bool {
			serial = append(serial[:0], e.Serial[:]...)
			more = fn(serial, e.DER)
			return more
		})
		r.Ascend(TableUntracked, prefix, func(key string, b []byte) bool {
			if !more || !strings.HasPrefix(key, prefix) {
				return false
			}
			if len(key)-len(prefix) == lifecycle.SerialBytes && r.Get(TableRevoked, key) != nil {
				return true
			}
			var row lifecycle.UntrackedRevocation
			if err = command.Unmarshal(b, &row); err != nil {
				return false
			}
			serial = append(serial[:0], key[len(prefix):]...)
			return fn(serial, lifecycle.EncodeRawCRLEntry(serial, row.At, row.Reason, row.InvalidityAt))
		})
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("read CRL entries: %w", err)
	}
	return index, nil
}

// keepUntracked requires that untracked certificates stay revoked.
func (c *Continuity) keepUntracked(r Reader) (err error) {
	revoked := onDecoded(func(now *lifecycle.UntrackedRevocation) bool { return permanent(&now.CertRevocation) })
	r.Ascend(TableUntracked, "", func(key string, b []byte) bool {
		var old lifecycle.UntrackedRevocation
		if err = command.Unmarshal(b, &old); err == nil && permanent(&old.CertRevocation) {
			c.add(old.Index, finalRow{id: rowID{TableUntracked, key}, required: true, holds: revoked})
		}
		return err == nil
	})
	return err
}
