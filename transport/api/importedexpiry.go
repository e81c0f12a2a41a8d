package api

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxImportedEnding bounds the imported certificates that one report parses and checks for a
// successor. Later ones count as not renewed.
const maxImportedEnding = 10_000

// hasSuccessor reports whether an imported certificate was renewed. After a read error it reports
// false, so that the certificate still gets its warning.
func (c *call) hasSuccessor(row *lifecycle.Certificate) bool {
	found, err := c.validity().ImportedRenewed(row)
	if err != nil {
		c.Logger.Warn("look for the successor of an imported certificate", "err", err)
	}
	return found && err == nil
}

// importedEnding returns the imported certificates that expire by until and have no successor, ordered
// by expiry. It includes all those of the CAs in failing, by kid, and also returns how many rows it has read.
func (c *call) importedEnding(until lifecycle.Instant, failing map[string]bool) (ending []wire.EndingCertificate, rows int, err error) {
	type dated struct {
		id                  lifecycle.UntrackedID
		notBefore, notAfter lifecycle.Instant
	}
	var all []dated
	last := until
	if len(failing) > 0 {
		last = math.MaxInt64
	}
	rows, err = c.snap.ImportedToRenew(c.now(), last, func(id lifecycle.UntrackedID, notBefore, notAfter lifecycle.Instant) {
		if notAfter <= until || failing[id.KID] {
			all = append(all, dated{id, notBefore, notAfter})
		}
	})
	if err != nil {
		return nil, rows, err
	}
	slices.SortStableFunc(all, func(a, b dated) int { return cmp.Compare(a.notAfter, b.notAfter) })
	for i, d := range all {
		row := &lifecycle.Certificate{IssuerKID: d.id.KID, State: lifecycle.CertIssued, IssuedAt: d.notBefore, NotBefore: d.notBefore, NotAfter: d.notAfter}
		w := wire.EndingCertificate{Serial: string(d.id.Serial), Name: string(d.id.Serial), NotAfter: wire.Time(d.notAfter)}
		if i < maxImportedEnding {
			imported, err := c.snap.ImportedCertificate(d.id)
			if err != nil {
				return nil, rows, err
			}
			if imported == nil { // it was archived after the scan
				continue
			}
			if row, _, err = health.ImportedRow(c.snap.View, imported); err != nil {
				return nil, rows, err
			}
			if c.hasSuccessor(row) {
				continue
			}
			if name := nameOf(row); name != row.Serial.String() { // the row has no serial number
				w.Name = name
			}
		}
		w.Late, w.Deadline = c.validity().Late(row), transport.ChainDeadline(c.validity().Deadline(row), c.now())
		ending = append(ending, w)
	}
	return ending, rows, nil
}

// addImported files imported certificates under their expiry or, like withDeadlines, under the date
// when their chain fails. It returns how many rows it has read.
func (c *call) addImported(w *wire.Calendar, until lifecycle.Instant) (rows int, err error) {
	failing := map[string]bool{}
	for _, ca := range c.snap.ImportedCAs() {
		if d := c.validity().ChainDeadline(ca.KID); d != nil && d.At <= until {
			failing[ca.KID] = true
		}
	}
	ending, rows, err := c.importedEnding(until, failing)
	for _, cert := range ending {
		end := cert.NotAfter
		if cert.Deadline != nil {
			end = cert.Deadline.At
		}
		day := end.Time().UTC().Format(time.DateOnly)
		i, found := slices.BinarySearchFunc(w.Days, day, func(d wire.CalendarDay, day string) int { return cmp.Compare(d.Day, day) })
		if !found {
			w.Days = slices.Insert(w.Days, i, wire.CalendarDay{Day: day})
		}
		d := &w.Days[i]
		position := len(d.First)
		if cert.Late {
			position = min(d.Late, position)
			w.Late++
			d.Late++
		}
		w.Ending++
		d.Ending++
		d.First = slices.Insert(d.First, position, cert)
		d.First = d.First[:min(len(d.First), calendarFirst)]
	}
	return rows, err
}
