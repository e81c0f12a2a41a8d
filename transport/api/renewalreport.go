package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.DueRenewal]]("report.renewals", wire.PathRenewalReport,
		"List the roots, CAs, CRLs, tokens and confirmations to renew, earliest first; state=current adds certificates, and state=late selects from all of them", (*call).listRenewals,
		with(paged, wire.QueryExpires, wire.QueryState)...).omits("the tokens, keys and certificates of others", permission.TokenEdit).forConsole())
}

func (c *call) listRenewals() (any, error) {
	before, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	state := c.query.Get(wire.QueryState)
	if state != "" && state != wire.CertificateCurrent && state != wire.CertificateLate {
		return nil, wire.Errorf(wire.Invalid, "state: %.40q is neither current nor late", state)
	}
	h := c.localHealth(c.snap.View)
	q := health.RenewalQuery{Until: instantOf(before), OnlyLate: state == wire.CertificateLate,
		CAs: true, Issuers: c.reads().issuer, Tokens: c.Service.Tokens(h.View, c.caller), Keys: c.readsKey}
	if q.Until == 0 && !q.OnlyLate {
		q.Until, q.AllLate = h.Now.Add(calendarSpan), true
	}
	due, err := h.Renewals(c.r.Context(), q)
	if err != nil {
		return nil, err
	}
	all, warnings := withCursors(due.Items), due.CAWarnings
	if state != "" {
		certs, err := c.dueCertificates(h, q)
		if err != nil {
			return nil, err
		}
		for _, item := range certs.items {
			if c.reads().includes(item.certificate) {
				all = append(all, item)
			}
		}
		warnings = append(warnings, certs.warnings...)
	}
	slices.SortStableFunc(all, func(a, b pagedRenewal) int { return cmp.Compare(a.cursor, b.cursor) })
	all = slices.CompactFunc(all, func(a, b pagedRenewal) bool { return a.cursor == b.cursor })
	l, err := pageOf(c, all, func(r pagedRenewal) string { return r.cursor }, func(r pagedRenewal) wire.DueRenewal { return r.DueRenewal })
	l.Warnings = append(l.Warnings, warnings...)
	return l, err
}

type pagedRenewal struct {
	wire.DueRenewal
	cursor      string
	certificate certificateRef // zero for the other kinds
}

func withCursors(all []health.Renewal) []pagedRenewal {
	items := make([]pagedRenewal, len(all))
	for i, r := range all {
		items[i].cursor = fmt.Sprintf("%016x/%s/%s/%s", int64(r.Due), r.Kind, r.Name, r.ID)
		items[i].DueRenewal = wire.DueRenewal{Due: wire.Time(r.Due), Kind: string(r.Kind), Name: r.Name, ID: wire.Text(r.ID), Owner: r.Owner, Action: r.Action, Late: r.Late}
		if r.Certificate != nil {
			items[i].certificate = refOf(r.Certificate)
		}
	}
	return items
}

// dueCertificates is the part of the report that is costly, and the same for all callers.
type dueCertificates struct {
	until    lifecycle.Instant // 0 for the default period, which moves with the clock
	items    []pagedRenewal
	warnings []string
}

func (c *call) dueCertificates(h health.Cluster, q health.RenewalQuery) (dueCertificates, error) {
	cache := &c.dueCerts
	if q.OnlyLate {
		cache = &c.lateCerts
	}
	until := q.Until
	if q.AllLate {
		until = 0
	}
	search := func() (dueCertificates, int, error) {
		due, err := h.Renewals(c.r.Context(), health.RenewalQuery{Until: q.Until, OnlyLate: q.OnlyLate, AllLate: q.AllLate, Certificates: true})
		return dueCertificates{until, withCursors(due.Items), due.Warnings}, due.Rows, err
	}
	cache.evictIf(func(of dueCertificates) bool { return of.until != until })
	found, err := cache.get(c, h.Now, search)
	if err == nil && found.until != until { // a simultaneous request has filled the cache
		found, _, err = search()
	}
	return found, err
}
