package api

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.DueRenewal]]("report.renewals", wire.PathRenewalReport, "List the roots, CAs, CRLs, tokens and confirmations to renew, earliest first", (*call).listRenewals,
		with(paged, wire.QueryExpires)...).omits("the tokens and keys of others", access.TokenEdit))
}

func (c *call) listRenewals() (any, error) {
	before, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	v, now := c.snap.View, c.now()
	until := now.Add(calendarSpan)
	if !before.IsZero() {
		until = instantOf(before)
	}
	all, warnings, err := report.CARenewals(v, now) // every role may read all issuers
	if err != nil {
		return nil, err
	}
	all = append(all, report.TokenRenewals(v, c.Service.Tokens(v, c.caller), now)...)
	v.EachKey("", func(k *lifecycle.Key) bool {
		if c.readsKey(k.ID) {
			all = append(all, report.KeyRenewals(v, k)...)
		}
		return true
	})
	due := map[string]wire.DueRenewal{} // by cursor, which also removes duplicates
	for _, r := range all {
		if r.Due <= until {
			cursor := fmt.Sprintf("%016x/%s/%s/%s", int64(r.Due), r.Kind, r.Name, r.ID)
			due[cursor] = wire.DueRenewal{Due: wire.Time(r.Due), Kind: string(r.Kind), Name: r.Name, ID: wire.Text(r.ID), Owner: r.Owner, Action: r.Action}
		}
	}
	l, err := pageOf(c, slices.Sorted(maps.Keys(due)), func(cursor string) string { return cursor }, func(cursor string) wire.DueRenewal { return due[cursor] })
	l.Warnings = append(l.Warnings, warnings...)
	return l, err
}
