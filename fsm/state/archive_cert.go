package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CertificateGrace is how long a certificate stays in the state after it expires. By then, no
// retry of the request that created it is accepted.
const CertificateGrace = OperationsKept + maxRequestAhead

// mayLeaveState reports whether a certificate's row is archivable, as far as the row itself shows.
// A row that records a compromise stays: before format 4 it is the only mark of its key.
func mayLeaveState(c *lifecycle.Certificate, now lifecycle.Instant) bool {
	return now > c.NotAfter.Add(CertificateGrace) && c.State != lifecycle.CertIntent && c.Profile != lifecycle.ProfileCA && c.Instance == "" &&
		(c.Revocation == nil || !c.Revocation.Reason.IsCompromise())
}

// archivable reports whether no verifier and no rule in Apply can still need a certificate.
func archivable(get func(Table, string) []byte, c *lifecycle.Certificate, now lifecycle.Instant) bool {
	serial := serialKey(c.Serial)
	if !mayLeaveState(c, now) || c.Revocation != nil && get(TableRevoked, kidBytes(c.IssuerKID)+serial) != nil {
		return false
	}
	if !c.SSH() {
		return !lifecycle.SignsForLater(get(TableCertDERs, serial))
	}
	// A KRL lists even the expired certificates of a compromised key.
	for _, hash := range append(scopedKeyHashes(c.SPKIHash, c.Owner(), c.Issuer, true), c.SPKIHash) {
		if mark := get(TableCertKeys, keyMark(hash)); len(mark) > 0 && mark[0] == keyCompromised {
			return false
		}
	}
	return true
}

// archiveCertificates skips certificates that changed after the leader chose them.
func (x *tx) archiveCertificates(head *archiveHead, a *lifecycle.Archive, serials []lifecycle.Serial) {
	x.expect(7 * len(serials))
	var certs []*lifecycle.Certificate
	var rows, ders []archivedRow
	for _, s := range serials {
		c, key := x.certificate(s), serialKey(s)
		if c == nil || !archivable(x.coldGet, c, x.clock) {
			continue
		}
		certs, rows = append(certs, c), append(rows, archivedRow{key, x.coldGet(TableCertificates, key)})
		if der := x.coldGet(TableCertDERs, key); der != nil {
			ders = append(ders, archivedRow{key, der})
		}
		x.removeFromSearch(c)
		if c.State == lifecycle.CertHeld {
			x.tally(c.IssuerKID).Held--
		}
		a.Count++
		a.FirstExpiry, a.LastExpiry = min(cmp.Or(a.FirstExpiry, c.NotAfter), c.NotAfter), max(a.LastExpiry, c.NotAfter)
	}
	head.LastExpiry = max(head.LastExpiry, a.LastExpiry)
	x.dropCleanMarks(certs)
	x.indexSerials(a, certs)
	x.moveRows(a, TableCertificates, rows)
	x.moveRows(a, TableCertDERs, ders)
	x.putTallies()
}

// removeFromSearch reverses addToSearch and addKeyOwner.
func (x *tx) removeFromSearch(c *lifecycle.Certificate) {
	serial := serialKey(c.Serial)
	for _, name := range c.Names() {
		x.coldDrop(TableCertNames, name+"\x00"+serial)
	}
	x.coldDrop(TableCertRequesters, c.Requester+"\x00"+serial)
	x.coldDrop(TableCertExpiry, instantKey(c.NotAfter)+serial)
	x.coldDrop(TableCertKeys, string(c.SPKIHash)+serial)
	if c.Series != nil {
		x.coldDrop(TableCertSeries, seriesKey(c))
	}
}

// dropCleanMarks deletes the keyClean marks of public keys that have no certificate left.
func (x *tx) dropCleanMarks(archived []*lifecycle.Certificate) {
	seen := map[string]bool{}
	for _, c := range archived {
		key := keyMark(c.SPKIHash)
		if seen[key] || !bytes.Equal(x.coldGet(TableCertKeys, key), []byte{keyClean}) {
			continue
		}
		seen[key] = true
		_, serials := keyRows(x.cold, c.SPKIHash, len(archived)) // as they were before this entry
		if !slices.ContainsFunc(serials, func(s lifecycle.Serial) bool { return x.coldGet(TableCertKeys, string(c.SPKIHash)+serialKey(s)) != nil }) {
			x.coldDrop(TableCertKeys, key)
		}
	}
}

func serialDay(s lifecycle.Serial) uint64 { return uint64(s.At()) / uint64(lifecycle.Day) }

func archiveDayKey(day, file uint64) string { return archiveDayPrefix + number(day) + number(file) }

// serialRange is the lowest and highest serial number of one day in one file.
type serialRange struct {
	First lifecycle.Serial `cbor:"1,keyasint"`
	Last  lifecycle.Serial `cbor:"2,keyasint"`
}

func (r *serialRange) contains(s lifecycle.Serial) bool {
	return serialKey(r.First) <= serialKey(s) && serialKey(s) <= serialKey(r.Last)
}

// indexSerials records which serial numbers a file may contain. Files are filled in order of
// expiry, so one range for the whole file would span the longest certificate lifetime.
func (x *tx) indexSerials(a *lifecycle.Archive, certs []*lifecycle.Certificate) {
	for len(certs) > 0 {
		day, n := serialDay(certs[0].Serial), 1
		for n < len(certs) && serialDay(certs[n].Serial) == day {
			n++
		}
		key, span := archiveDayKey(day, a.ID.Number), serialRange{certs[0].Serial, certs[n-1].Serial}
		if old := coldRow[serialRange](x, TableArchives, key); old == nil {
			a.Days = append(a.Days, day)
		} else {
			span.First = serialAt(min(serialKey(span.First), serialKey(old.First)))
			span.Last = serialAt(max(serialKey(span.Last), serialKey(old.Last)))
		}
		x.coldPut(TableArchives, key, command.Marshal(&span))
		certs = certs[n:]
	}
}

// ArchivableCertificates returns up to limit certificates that can be archived at now, in order of
// expiry. It starts at a position in that order and reads a bounded number of rows. next is where
// to continue, or nil at the end.
func (v *View) ArchivableCertificates(now lifecycle.Instant, from lifecycle.CertMark, limit int) (found []*lifecycle.Certificate, next *lifecycle.CertMark, err error) {
	err = v.cold(func(r Reader) (err error) {
		read := 0
		r.Ascend(TableCertExpiry, instantKey(from.NotAfter)+serialKey(from.Serial), func(key string, _ []byte) bool {
			at := lifecycle.CertMark{NotAfter: keyInstant(key), Serial: serialAt(key)}
			if now <= at.NotAfter.Add(CertificateGrace) {
				return false
			}
			if read++; read > maxRowLooks || len(found) == limit {
				next = &at
				return false
			}
			var c *lifecycle.Certificate
			if c, err = v.readCertificate(r, at.Serial); c != nil && archivable(r.Get, c, now) {
				found = append(found, c)
			}
			return err == nil
		})
		return err
	})
	return found, next, err
}

// ArchivedCertificate returns a certificate from the archive, or nil if it is not there. der is
// nil if the certificate was never recorded.
//
// Decisions must not depend on it: a node can lack archive files, and retention deletes them.
func (v *View) ArchivedCertificate(s lifecycle.Serial) (c *lifecycle.Certificate, der []byte, err error) {
	err = v.history(func(h *history) error {
		files, err := h.filesWithSerial(s)
		if err != nil {
			return err
		}
		var unavailable error // matters only if no other file has the certificate
		for _, a := range files {
			row, err := h.get(a, TableCertificates, serialKey(s))
			if unavailable = cmp.Or(unavailable, err); row == nil {
				continue
			}
			if c, err = v.decodeArchived(h.r, s, row); err != nil {
				return err
			}
			der, err = h.get(a, TableCertDERs, serialKey(s))
			der = bytes.Clone(der)
			return err
		}
		return unavailable
	})
	if err != nil {
		return nil, nil, fmt.Errorf("look up certificate %s: %w", s, err)
	}
	return c, der, nil
}

// CertificateOrArchived is like Certificate, but falls back to ArchivedCertificate.
func (v *View) CertificateOrArchived(s lifecycle.Serial) (*lifecycle.Certificate, error) {
	c, err := v.Certificate(s)
	if c == nil && err == nil {
		c, _, err = v.ArchivedCertificate(s)
	}
	return c, err
}

// decodeArchived adds a revocation that came after the certificate was archived.
func (v *View) decodeArchived(r Reader, s lifecycle.Serial, row []byte) (*lifecycle.Certificate, error) {
	c, err := v.decodeCertificate(s, row)
	if err != nil {
		return nil, err
	}
	if b := r.Get(TableUntracked, kidBytes(c.IssuerKID)+serialKey(s)); b != nil {
		var later lifecycle.UntrackedRevocation
		if err := command.Unmarshal(b, &later); err != nil {
			return nil, fmt.Errorf("read the revocation of certificate %s: %w", s, err)
		}
		c.State, c.Revocation = later.State(), &later.CertRevocation
	}
	return c, nil
}

func (h *history) filesWithSerial(s lifecycle.Serial) (files []*lifecycle.Archive, err error) {
	prefix := archiveDayPrefix + number(serialDay(s))
	h.r.Ascend(TableArchives, prefix, func(key string, b []byte) bool {
		n, ok := strings.CutPrefix(key, prefix)
		if !ok {
			return false
		}
		var span serialRange
		if err = command.Unmarshal(b, &span); err != nil || !span.contains(s) {
			return err == nil
		}
		var a *lifecycle.Archive
		a, err = h.file(lifecycle.ArchiveID{Kind: lifecycle.CertificateArchive, Number: parseNumber(n)})
		files = append(files, a)
		return err == nil
	})
	return files, err
}
