package api

import (
	"errors"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.Certificate]]("issuer.affected", wire.PathAffected, "Certificates that one node's instance signed and that have not ended", (*call).affected, with(paged, wire.QueryNode)...))
	declare(reading[wire.List[wire.Certificate]]("cert.list", wire.PathCertificates, "Find certificates", (*call).listCertificates,
		with(paged, wire.QueryIssuer, wire.QueryName, wire.QueryActor, wire.QueryNode, wire.QueryProfile, wire.QueryState, wire.QueryExpires, wire.QueryLasts, wire.QuerySerials, wire.QueryEndsAfter, wire.QueryEndsBefore)...).forConsole())
}

func (c *call) listCertificates() (any, error) {
	if c.query.Has(wire.QuerySerials) {
		return c.certificatesOf()
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	q := state.CertQuery{Name: c.query.Get(wire.QueryName), Requester: c.query.Get(wire.QueryActor), Issuer: lifecycle.KeyID(c.query.Get(wire.QueryIssuer)),
		Profile: c.query.Get(wire.QueryProfile), Cursor: c.query.Get(wire.QueryCursor), Limit: min(limit, state.MaxCertPage), Archived: true}
	if q.Node, err = c.nodeID(c.query.Get(wire.QueryNode)); err != nil {
		return nil, err
	}
	before, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	if !before.IsZero() {
		q.To = lifecycle.Instant(before.UnixMilli())
	}
	if err := ofStatus(&q, c.query.Get(wire.QueryState), c.now()); err != nil {
		return nil, err
	}
	after, err := c.instant(wire.QueryLasts)
	if err != nil {
		return nil, err
	}
	if !after.IsZero() {
		q.From = max(q.From, lifecycle.Instant(after.UnixMilli()))
	}
	onlyLate := q.Late != 0
	if onlyLate && len(c.validity().Failing()) > 0 {
		q.Late, q.ToRenew = 0, true // the query knows only each certificate's own dates
	}
	var page state.CertPage
	if !strings.HasPrefix(q.Cursor, importedCursor) {
		page, err = c.findByEnd(q)
	}
	if err == nil && onlyLate {
		page.Certificates, err = c.filterLate(page.Certificates)
	}
	list, err := c.foundCertificates(page, err)
	if err == nil && list.Next == "" && !onlyLate {
		err = c.appendImported(&list, q)
	}
	list.Warnings = c.unstoredWarnings(c.snap.View, q.Issuer)
	return list, err
}

// certificatesOf returns the certificates with the requested serial numbers, in the requested
// order, followed by imported ones. It omits unknown ones.
func (c *call) certificatesOf() (any, error) {
	if len(c.query) > 1 {
		return nil, wire.Errorf(wire.Invalid, "%s: name the serials, or filter, not both", wire.QuerySerials)
	}
	imported, texts, err := c.importedOf(strings.Split(c.query.Get(wire.QuerySerials), ","))
	var serials []lifecycle.Serial
	if err == nil && len(texts) > 0 {
		serials, err = parseSerials(texts, wire.MaxSerials)
	}
	if err != nil {
		return nil, err
	}
	found, err := c.certificatesOrArchived(serials)
	list, err := c.foundCertificates(state.CertPage{Certificates: slices.DeleteFunc(found, func(row *lifecycle.Certificate) bool { return row == nil })}, err)
	list.Items = append(list.Items, imported...)
	return list, err
}

// ofStatus restricts a query to certificates for which certStatus returns this status. It
// ignores the chain, so that a bulk revocation of "good" certificates misses none.
func ofStatus(q *state.CertQuery, status string, now lifecycle.Instant) error {
	switch status {
	case "":
	case wire.Good:
		q.States, q.From = []lifecycle.CertState{lifecycle.CertIssued}, now
	case wire.CertificateCurrent:
		q.States, q.From, q.ToRenew = []lifecycle.CertState{lifecycle.CertIssued}, now, true
	case wire.CertificateLate:
		q.States, q.From, q.Late = []lifecycle.CertState{lifecycle.CertIssued}, now, now
	case wire.CertificateOnHold:
		q.States, q.From = []lifecycle.CertState{lifecycle.CertHeld}, now
	case "expired":
		q.States = []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}
		if q.To == 0 || q.To >= now {
			q.To = now - 1
		}
	case "revoked":
		q.States = []lifecycle.CertState{lifecycle.CertRevoked}
	case "announced":
		q.States = []lifecycle.CertState{lifecycle.CertIntent}
	default:
		return wire.Errorf(wire.Invalid, "state: %.40q is none of good, current, late, revoked, on_hold, expired, announced", status)
	}
	return nil
}

// nodeID returns the id of a node that a query names, "" for none.
func (c *call) nodeID(name string) (lifecycle.NodeID, error) {
	if name == "" {
		return "", nil
	}
	n, err := authority.FindNode(c.snap.View, name)
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

func (c *call) affected() (any, error) {
	is, err := c.issuer()
	if err != nil {
		return nil, err
	}
	node, err := c.nodeID(c.query.Get(wire.QueryNode))
	if err != nil {
		return nil, err
	}
	if node == "" {
		return nil, wire.Errorf(wire.Invalid, "node: say whose instance, for example node=n2")
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	page, err := c.snap.Affected(is.Name, node, c.now(), c.query.Get(wire.QueryCursor), min(limit, state.MaxCertPage))
	page.Certificates = slices.DeleteFunc(page.Certificates, func(row *lifecycle.Certificate) bool { return row.Profile == lifecycle.ProfileOCSP })
	list, err := c.foundCertificates(page, err) // the page may be short, like any other
	if err != nil {
		return nil, err
	}
	for i, row := range page.Certificates {
		list.Items[i].Reissue = reissue(c.snap.View, row)
	}
	list.Warnings = c.unstoredWarnings(c.snap.View, is.Name)
	return list, nil
}

func (c *call) foundCertificates(page state.CertPage, failed error) (list wire.List[wire.Certificate], err error) {
	if errors.Is(failed, state.ErrCursor) {
		return list, wire.Errorf(wire.Invalid, "cursor: %v", failed)
	}
	if failed != nil {
		return list, failed
	}
	items, late := []wire.Certificate{}, c.late(page.Certificates)
	for _, row := range page.Certificates {
		w := c.certificate(row)
		w.Late = late[row.Serial]
		items = append(items, w)
	}
	return listOf(c, items, wire.Text(page.Next)), nil
}
