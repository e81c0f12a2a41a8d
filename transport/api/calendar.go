package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	calendarSpan  = 35 * lifecycle.Day
	calendarFirst = 3 // named certificates for each day
)

func init() {
	declare(reading[wire.Calendar]("report.certificates", wire.PathCalendar, "On which days certificates end that nobody has renewed yet", (*call).showCalendar, wire.QueryExpires).forConsole().
		omits("certificates", permission.CertRead))
}

func (c *call) showCalendar() (any, error) {
	until, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	if !until.IsZero() {
		w, _, err := c.makeCalendar(lifecycle.Instant(until.UnixMilli()), false)
		return w, err
	}
	now := c.now()
	return c.calendarCache().get(c, now, func() (wire.Calendar, int, error) { return c.makeCalendar(now.Add(calendarSpan), true) })
}

// scopedCalendar is the cached calendar of one revision of a principal, and so of its roles.
type scopedCalendar struct {
	revision uint64
	cache    cached[wire.Calendar]
}

// calendarCache returns the cache of the callers who read the same certificates as this one.
func (c *call) calendarCache() *cached[wire.Calendar] {
	scope := c.reads()
	if scope.allCAs {
		return &c.calendar
	}
	if entry, ok := c.scopedCalendars.Load(scope.principal.Name); ok && entry.(*scopedCalendar).revision == scope.principal.Rev {
		return &entry.(*scopedCalendar).cache
	}
	entry := &scopedCalendar{revision: scope.principal.Rev}
	c.scopedCalendars.Store(scope.principal.Name, entry)
	return &entry.cache
}

// makeCalendar also returns how many rows it has read. A certificate whose chain fails is filed under that
// date, which may be in the past. allLate adds the late certificates that are due after until.
func (c *call) makeCalendar(until lifecycle.Instant, allLate bool) (w wire.Calendar, rows int, err error) {
	h := c.localHealth(c.snap.View)
	due, err := h.Renewals(c.r.Context(), health.RenewalQuery{Until: until, AllLate: allLate, CAs: true, Issuers: c.reads().issuer, Certificates: true})
	if err != nil {
		return w, due.Rows, err
	}
	w = wire.Calendar{Until: wire.Time(until), Days: []wire.CalendarDay{}, Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf)}
	w.Warnings = slices.Concat(c.roleWarnings(), due.Warnings, due.CAWarnings)
	for _, r := range due.Items {
		if r.Certificate == nil {
			warning := fmt.Sprintf("not counted: the %s of issuer %s expires at %s; %s", r.Kind, r.Name, r.Due, r.Action)
			if !slices.Contains(w.Warnings, warning) {
				w.Warnings = append(w.Warnings, warning)
			}
		} else if c.reads().certificate(r.Certificate) {
			addToCalendar(&w, r, h.Now)
		}
	}
	w.OldKeys, rows, err = c.oldKeys()
	return w, due.Rows + rows, err
}

// addToCalendar takes the certificates in order of their dates. A day names late ones before others.
func addToCalendar(w *wire.Calendar, r health.Renewal, now lifecycle.Instant) {
	day := wire.Time(r.Due).Time().UTC().Format(time.DateOnly)
	if len(w.Days) == 0 || w.Days[len(w.Days)-1].Day != day {
		w.Days = append(w.Days, wire.CalendarDay{Day: day})
	}
	d := &w.Days[len(w.Days)-1]
	position := d.Ending
	if r.Late {
		position = d.Late
		w.Late++
		d.Late++
	}
	w.Ending++
	d.Ending++
	if cert := r.Certificate; position < calendarFirst {
		d.First = slices.Insert(d.First, position, wire.EndingCertificate{Serial: r.ID, Name: cmp.Or(nameOf(cert), r.ID), Requester: cert.Requester,
			NotAfter: wire.Time(cert.NotAfter), Late: r.Late, Deadline: transport.ChainDeadline(r.Deadline, now), SSH: cert.SSH()})
		d.First = d.First[:min(len(d.First), calendarFirst)]
	}
}

// nameOf returns the name by which people know a certificate. That of an imported one may be empty.
func nameOf(c *lifecycle.Certificate) string {
	for _, names := range [][]string{c.DNS, {c.Subject}, c.URIs, c.IPs, c.Emails, c.Hosts, c.Logins} {
		if len(names) > 0 && names[0] != "" {
			return names[0]
		}
	}
	if c.Serial == (lifecycle.Serial{}) {
		return ""
	}
	return c.Serial.String()
}
