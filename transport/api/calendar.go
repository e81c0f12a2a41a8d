package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	calendarSpan  = 35 * lifecycle.Day
	calendarFirst = 3    // named certificates for each day
	maxLate       = 1000 // limit of those that are checked for a successor
)

func init() {
	declare(reading[wire.Calendar]("report.certificates", wire.PathCalendar, "On which days certificates end that nobody has renewed yet", (*call).showCalendar, wire.QueryExpires).forConsole())
}

func (c *call) showCalendar() (any, error) {
	until, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	if !until.IsZero() {
		w, _, err := c.makeCalendar(lifecycle.Instant(until.UnixMilli()))
		return w, err
	}
	now := c.now()
	return c.calendar.get(c, now, func() (wire.Calendar, int, error) { return c.makeCalendar(now.Add(calendarSpan)) })
}

// makeCalendar also returns how many rows it has read.
func (c *call) makeCalendar(until lifecycle.Instant) (w wire.Calendar, rows int, err error) {
	ending, rows, err := c.endingUntil(until)
	if err == nil {
		ending, err = c.withDeadlines(ending, until)
		rows += len(ending)
	}
	w = wire.Calendar{Until: wire.Time(until), Days: []wire.CalendarDay{}, Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf)}
	w.Warnings = c.uncountedWarnings(c.snap.View, "")
	for _, e := range ending {
		day := wire.Time(e.notAfter).Time().UTC().Format(time.DateOnly)
		if len(w.Days) == 0 || w.Days[len(w.Days)-1].Day != day {
			w.Days = append(w.Days, wire.CalendarDay{Day: day, First: []wire.EndingCertificate{}})
		}
		d := &w.Days[len(w.Days)-1]
		w.Ending++
		d.Ending++
		if e.late {
			w.Late++
			d.Late++
		}
	}
	for i, first := 0, 0; i < len(w.Days) && err == nil; i++ {
		of := ending[first : first+w.Days[i].Ending]
		first += len(of)
		w.Days[i].First, err = c.firstOf(of)
	}
	if err != nil {
		return w, rows, err
	}
	imported, err := c.addImported(&w, until)
	if rows += imported; err != nil {
		return w, rows, err
	}
	if err := c.addCAWarnings(&w, until); err != nil {
		return w, rows, err
	}
	oldKeys, read, err := c.oldKeys()
	w.OldKeys = oldKeys
	return w, rows + read, err
}

// addCAWarnings names the roots, CA certificates and CRLs that are due, which the calendar does not count.
func (c *call) addCAWarnings(w *wire.Calendar, until lifecycle.Instant) error {
	all, unknown, err := report.CARenewals(c.snap.View, c.now())
	w.Warnings = append(w.Warnings, unknown...)
	for _, r := range all {
		warning := fmt.Sprintf("not counted: the %s of issuer %s expires at %s; %s", r.Kind, r.Name, r.Due, r.Action)
		if r.Due <= until && !slices.Contains(w.Warnings, warning) {
			w.Warnings = append(w.Warnings, warning)
		}
	}
	return err
}

// withDeadlines files certificates whose chain fails by until under that date, which may be in
// the past, instead of under their expiry.
func (c *call) withDeadlines(ending []toRenew, until lifecycle.Instant) ([]toRenew, error) {
	var early []toRenew
	validity, moved := c.validity(), map[lifecycle.Serial]bool{}
	for _, ca := range validity.Failing() {
		at := slices.MinFunc(validity.Deadlines(ca), func(a, b *health.Deadline) int { return cmp.Compare(a.At, b.At) }).At
		if at > until {
			continue
		}
		for cert, err := range c.snap.AllCertificates(state.CertQuery{KID: ca.KID, From: max(c.now(), at+1), ToRenew: true, Limit: state.MaxCertPage}) {
			if err != nil {
				return nil, err
			}
			d, reissued := validity.Deadline(cert), false
			if d == nil || d.At > until {
				continue
			}
			if len(moved) < maxLate {
				reissued, err = validity.Reissued(cert)
			}
			if err != nil {
				return nil, err
			}
			if moved[cert.Serial] = true; !reissued {
				early = append(early, toRenew{cert.Serial, d.At, validity.Late(cert)})
			}
		}
	}
	if len(moved) > 0 {
		ending = append(slices.DeleteFunc(ending, func(e toRenew) bool { return moved[e.serial] }), early...)
		slices.SortStableFunc(ending, func(a, b toRenew) int { return cmp.Compare(a.notAfter, b.notAfter) })
	}
	return ending, validity.Err()
}

// toRenew is a certificate that somebody has to renew.
type toRenew struct {
	serial   lifecycle.Serial
	notAfter lifecycle.Instant
	late     bool
}

// endingUntil returns those that expire until an instant, the first one first. A certificate
// is not late if a newer one has its names: many people order a new certificate without
// calling it a renewal.
func (c *call) endingUntil(until lifecycle.Instant) (all []toRenew, rows int, err error) {
	var late []lifecycle.Serial
	if rows, err = c.snap.ToRenew(c.now(), until, func(s lifecycle.Serial, notAfter lifecycle.Instant, isLate bool) {
		if isLate && len(late) < maxLate {
			late = append(late, s)
		}
		all = append(all, toRenew{s, notAfter, isLate})
	}); err != nil || len(late) == 0 {
		return all, rows, err
	}
	found, err := c.snap.CertificatesOf(late)
	if err != nil {
		return nil, rows, err
	}
	found = slices.DeleteFunc(found, func(cert *lifecycle.Certificate) bool { return cert == nil })
	still, succeeded := c.late(found), map[lifecycle.Serial]bool{}
	for _, cert := range found {
		succeeded[cert.Serial] = !still[cert.Serial]
	}
	return slices.DeleteFunc(all, func(e toRenew) bool { return succeeded[e.serial] }), rows, nil
}

// firstOf returns the first certificates of a day, late ones before others.
func (c *call) firstOf(day []toRenew) ([]wire.EndingCertificate, error) {
	var serials []lifecycle.Serial
	late := map[lifecycle.Serial]bool{}
	for _, want := range []bool{true, false} {
		for i := 0; i < len(day) && len(serials) < calendarFirst; i++ {
			if day[i].late == want {
				serials = append(serials, day[i].serial)
				late[day[i].serial] = want
			}
		}
	}
	found, err := c.snap.CertificatesOf(serials)
	out := []wire.EndingCertificate{}
	for _, cert := range found {
		if cert != nil {
			out = append(out, wire.EndingCertificate{Serial: cert.Serial.String(), Name: nameOf(cert), Requester: cert.Requester, NotAfter: wire.Time(cert.NotAfter), Late: late[cert.Serial],
				Deadline: transport.ChainDeadline(c.validity().Deadline(cert), c.now()), SSH: cert.SSH()})
		}
	}
	return out, err
}
