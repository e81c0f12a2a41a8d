package state

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// assumedValidity stands in for the expiry of a certificate that is known only by serial number.
const assumedValidity = 90 * lifecycle.Day

// intermediateID identifies the certificate of a CA key, or returns nil if the cluster cannot revoke it.
func (r rows) intermediateID(kid string) *lifecycle.UntrackedID {
	ca := r.caCertByKID(kid)
	if ca == nil || ca.ParentKID == "" || ca.ParentKID == kid {
		return nil
	}
	id := &lifecycle.UntrackedID{KID: ca.ParentKID, Serial: lifecycle.NewRawSerial(ca.Serial)}
	if id.Serial.Check() != nil { // it would make the whole record invalid
		return nil
	}
	return id
}

// keepLostCARevocation stores a revocation that cannot be reapplied because the state lacks the CA
// key. Rows sort by expiry, so readers skip the certificates that no longer matter.
func (x *tx) keepLostCARevocation(w *lifecycle.Withdrawal) {
	c := w.Certificate
	if c.ID.KID == "" {
		return // evidence from an older release may not name the CA key
	}
	until := cmp.Or(c.NotAfter, w.At.Add(assumedValidity))
	key := lostCAPrefix + number(uint64(until)) + untrackedKey(c.ID)
	if w.Reason != lifecycle.CertificateHold || x.coldGet(TableWithdrawals, key) == nil {
		x.coldPut(TableWithdrawals, key, command.Marshal(w))
	}
	key = lostCertPrefix + untrackedKey(c.ID)
	if w.Reason != lifecycle.CertificateHold || x.coldGet(TableWithdrawals, key) == nil {
		x.coldPut(TableWithdrawals, key, command.Marshal(w.Reason))
	}
}

// hasLostRevocation reports whether a recovery could not reapply the revocation or hold of a
// certificate, and it has not been repeated since.
func (x *tx) hasLostRevocation(id lifecycle.UntrackedID) bool {
	lost := coldRow[lifecycle.Reason](x, TableWithdrawals, lostCertPrefix+untrackedKey(id))
	if lost == nil {
		return false
	}
	r := x.untracked(id)
	return r == nil || r.State() == lifecycle.CertHeld && *lost != lifecycle.CertificateHold
}

// LostCARevocation is a revocation whose CA key was missing when a recovery tried to reapply it.
type LostCARevocation struct {
	lifecycle.Withdrawal
	Until lifecycle.Instant // when the certificate expires, or is assumed to
}

// LostCARevocations returns those whose certificates have not expired, in order of expiry.
func (v *View) LostCARevocations(now lifecycle.Instant) (all []LostCARevocation, err error) {
	err = v.cold(func(r Reader) (err error) {
		r.Ascend(TableWithdrawals, lostCAPrefix+number(uint64(now)), func(key string, row []byte) bool {
			rest, ok := strings.CutPrefix(key, lostCAPrefix)
			if !ok {
				return false
			}
			l := LostCARevocation{Until: lifecycle.Instant(parseNumber(rest[:8]))}
			err = command.Unmarshal(row, &l.Withdrawal)
			all = append(all, l)
			return err == nil
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the revocations of lost CA keys: %w", err)
	}
	return all, nil
}

// RevocationByID returns the revocation or hold of a certificate with or without a row, or nil.
func (v *View) RevocationByID(id lifecycle.UntrackedID) (*lifecycle.CertRevocation, error) {
	if serial, ok := lifecycle.SerialOf(id.Serial.Bytes()); ok {
		switch row, err := v.Certificate(serial); {
		case err != nil:
			return nil, err
		case row != nil && cmp.Or(id.KID, row.IssuerKID) == row.IssuerKID:
			return row.Revocation, nil
		}
	}
	r, err := v.Untracked(id)
	if r == nil {
		return nil, err
	}
	return &r.CertRevocation, nil
}
