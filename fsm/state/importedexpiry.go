package state

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Imported certificates have no index by expiry, because earlier formats built none. The leader reads
// them all instead. They stay in the state until they are past retention, and then pass through an
// archive file only so that they are backed up before they are deleted.

// needsWarning is Certificate.NeedsWarning, except for the search for a successor.
func (c *Imported) needsWarning(now lifecycle.Instant) bool {
	return !c.Warned && c.Revocation == nil && now <= c.NotAfter && c.NotAfter <= now.Add(lifecycle.ExpiryWarning) &&
		c.NotAfter-certFacts(c.DER).NotBefore > lifecycle.Instant(2*lifecycle.ExpiryWarning)
}

// pastRetention reports whether the certificate may leave the state. Its revocation always stays.
func (c *Imported) pastRetention(retention lifecycle.Milliseconds, now lifecycle.Instant) bool {
	return retention > 0 && now > c.NotAfter.Add(max(retention, CertificateGrace)) && !lifecycle.SignsForLater(c.DER) &&
		(c.Revocation == nil || !c.Revocation.Reason.IsCompromise())
}

// imported returns an imported certificate, or nil.
func (x *tx) imported(id lifecycle.UntrackedID) *Imported {
	row := coldRow[lifecycle.ImportedCertificate](x, TableImportedCerts, untrackedKey(id))
	if row == nil {
		return nil
	}
	return &Imported{ImportedCertificate: *row, ID: id, Revocation: x.untracked(id)}
}

func (x *tx) warnImported(ids []lifecycle.UntrackedID) Outcome {
	for _, id := range ids {
		c := x.imported(id)
		if c == nil || !c.needsWarning(x.clock) {
			continue
		}
		c.Warned = true
		x.coldPut(TableImportedCerts, untrackedKey(id), command.Marshal(&c.ImportedCertificate))
		x.record(Leaf{Kind: EventCertExpiring, Key: x.holder(id.KID).Key, KID: id.KID, Untracked: []lifecycle.RawSerial{id.Serial},
			Detail: "the imported certificate expires at " + c.NotAfter.String() + " and has no successor"})
	}
	return Outcome{}
}

// archiveImported skips certificates that are not past retention.
func (x *tx) archiveImported(a *lifecycle.Archive, ids []lifecycle.UntrackedID) {
	var rows []archivedRow
	for _, id := range ids {
		c, key := x.imported(id), untrackedKey(id)
		listed := slices.ContainsFunc(rows, func(r archivedRow) bool { return r.key == key })
		if c == nil || listed || !c.pastRetention(x.Cluster().Settings.CertificateRetention, x.clock) {
			continue
		}
		rows = append(rows, archivedRow{key, x.coldGet(TableImportedCerts, key)})
		keyHash := sha256.Sum256(certFacts(c.DER).SPKI)
		x.coldDrop(TableImportedKeys, string(keyHash[:])+key)
		a.Count++
		a.FirstExpiry, a.LastExpiry = min(cmp.Or(a.FirstExpiry, c.NotAfter), c.NotAfter), max(a.LastExpiry, c.NotAfter)
	}
	slices.SortFunc(rows, func(a, b archivedRow) int { return cmp.Compare(a.key, b.key) })
	x.moveRows(a, TableImportedCerts, rows)
}

// findImported returns the IDs of the matching imported certificates. It finds none before format 6.
func (v *View) findImported(match func(*Imported) bool) (ids []lifecycle.UntrackedID, err error) {
	if c := v.Cluster(); c == nil || c.Format < command.Format6 {
		return nil, nil
	}
	err = v.scanImported(func(c *Imported) {
		if match(c) {
			ids = append(ids, c.ID)
		}
	})
	return ids, err
}

// ImportedToRenew calls fn for each unrevoked imported certificate that expires between two instants,
// and returns how many rows it has read. fn must not read cold rows.
func (v *View) ImportedToRenew(from, to lifecycle.Instant, fn func(id lifecycle.UntrackedID, notBefore, notAfter lifecycle.Instant)) (rows int, err error) {
	err = v.scanImported(func(c *Imported) {
		if rows++; c.Revocation == nil && from <= c.NotAfter && c.NotAfter <= to {
			fn(c.ID, certFacts(c.DER).NotBefore, c.NotAfter)
		}
	})
	return rows, err
}

// scanImported calls fn for every imported certificate. fn must not read cold rows.
func (v *View) scanImported(fn func(*Imported)) error {
	const page = 1000 // bounds how long one read of the state file stays open
	for _, ca := range v.ImportedCAs() {
		for from, more := (lifecycle.UntrackedID{KID: ca.KID}), true; more; {
			read := 0
			more = false
			err := v.EachImportedCertificate(from, func(c *Imported) bool {
				if read++; read > page {
					from, more = c.ID, true
				} else {
					fn(c)
				}
				return !more
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// ImportedPastRetention returns the imported certificates that ArchiveHistory accepts at now.
func (v *View) ImportedPastRetention(now lifecycle.Instant) ([]lifecycle.UntrackedID, error) {
	retention := v.Cluster().Settings.CertificateRetention
	if retention == 0 {
		return nil, nil
	}
	return v.findImported(func(c *Imported) bool { return c.pastRetention(retention, now) })
}

// ImportedExpiring returns the imported certificates that WarnExpiring accepts at now. Some may have
// been renewed.
func (v *View) ImportedExpiring(now lifecycle.Instant) ([]lifecycle.UntrackedID, error) {
	return v.findImported(func(c *Imported) bool { return c.needsWarning(now) })
}
