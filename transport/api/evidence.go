package api

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("key.confirm", wire.PathConfirmPurpose, "Say again why a key exists", (*call).confirmPurpose))
	declare(reading[wire.SignatureReport]("report.signatures", wire.PathSignatureReport, "What a key has signed, by every node's audit journal, and how much of that is known", (*call).signatureReport,
		with(paged, wire.QueryVersion, wire.QueryKID, wire.QuerySince, wire.QueryUntil, queryFormat)...).alsoSends(typeCSV).forConsole())
}

// signed returns the number of signatures of an instance. For this node it comes from the
// journal, for others from their last report, which is a few seconds old if they are up.
func (a *API) signed(v *state.View, i *lifecycle.Instance) (c usage.Count) {
	if t := v.Tally(i.Key, i.Version, i.Node); t != nil {
		c = usage.Count{Released: t.Released, Open: t.Open, LastAt: t.LastAt}
	}
	if a.Tally != nil && i.Node == a.Service.Ledger().NodeID() {
		if own, known := a.Tally(i.KID); known {
			return own
		}
	}
	return c
}

func (c *call) confirmPurpose(req authority.Request, in *wire.ConfirmPurpose) (any, error) {
	r, err := c.Service.ConfirmPurpose(c.r.Context(), req, c.name(), in.BusinessReason, in.ConfirmBy.Instant())
	return c.operation(requested{key: c.name(), comment: in.BusinessReason}, r, err)
}

// signatureReport asks every node for its signatures with the key.
func (c *call) signatureReport() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	if c.ReadJournal == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node cannot ask the others for their journals")
	}
	format, err := c.reportFormat()
	if err != nil {
		return nil, err
	}
	ask := usage.Query{Key: string(k.ID), ByDay: true, Canaries: len(c.snap.Consumers()) > 0}
	if ask.Version, err = c.number(wire.QueryVersion, 0); err != nil {
		return nil, err
	}
	if kid := c.query.Get(wire.QueryKID); kid != "" {
		i, err := authority.FindInstance(c.snap.View, k.ID, kid)
		if err != nil {
			return nil, err
		}
		ask.KID = i.KID
	}
	if ask.Since, err = c.instant(wire.QuerySince); err != nil {
		return nil, err
	}
	if ask.Until, err = c.instant(wire.QueryUntil); err != nil {
		return nil, err
	}
	if ask.Limit, err = c.limit(); err != nil {
		return nil, err
	}
	ask.Limit = min(ask.Limit, usage.MaxEntries)
	r, err := usage.Collect(c.r.Context(), c.snap.View, c.ReadJournal, ask, c.query.Get(wire.QueryCursor))
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	out := c.signatureView(&ask, &r)
	if format == "csv" {
		return signaturesCSV(out)
	}
	return out, nil
}

func (c *call) signatureView(ask *usage.Query, r *usage.Report) *wire.SignatureReport {
	out := &wire.SignatureReport{Key: ask.Key, Since: wire.AsTime(ask.Since), Until: wire.AsTime(ask.Until), Complete: r.Complete, Released: r.Released, Open: r.Open,
		Callers: []wire.CallerCount{}, Days: []wire.DayCount{}, Others: r.Others, Items: c.uses(r.Entries), OpenUses: c.uses(r.OpenUses), Nodes: []wire.LedgerOfANode{}, Next: wire.Text(r.Next),
		Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf)}
	out.Canaries, out.Warnings = r.Canaries, c.signatureWarnings(ask, r)
	for _, n := range r.Callers {
		out.Callers = append(out.Callers, wire.CallerCount{Caller: n.Caller, Released: n.Released, Open: n.Open, Canaries: r.CallerCanaries[n.Caller]})
	}
	for _, d := range r.Days {
		out.Days = append(out.Days, wire.DayCount(d))
	}
	for _, n := range r.Nodes {
		out.Nodes = append(out.Nodes, wire.LedgerOfANode{Node: n.Node, ID: n.ID, State: n.State, KnownTo: wire.Time(n.KnownAt), Why: wire.Text(n.Why),
			Released: n.Answer.Released, Open: n.Answer.Open, Tallied: n.Tallied, TalliedOpen: n.TalliedOpen, TalliedTo: wire.Time(n.TalliedAt),
			Missing: n.Missing, HeadSeq: n.Answer.HeadSeq, Head: wire.Text(n.Answer.HeadHash)})
	}
	return out
}

func (c *call) signatureWarnings(ask *usage.Query, r *usage.Report) (warnings []string) {
	if r.Open > uint64(len(r.OpenUses)) {
		warnings = append(warnings, fmt.Sprintf("only %d of the %d uses without a known outcome are listed: narrow the range with --since and --until", len(r.OpenUses), r.Open))
	}
	if r.Others > 0 {
		warnings = append(warnings, fmt.Sprintf("the counts by caller omit %d signatures, because there are too many callers", r.Others))
	}
	allChecked := ask.Canaries && r.Unchecked == 0
	mayHaveCanaries := func(n usage.CallerCount) bool {
		return n.Released > r.CallerCanaries[n.Caller] && c.snap.Consumer(n.Caller) != nil
	}
	if !allChecked && slices.ContainsFunc(r.Callers, mayHaveCanaries) {
		warnings = append(warnings, "the counts of verifiers may include canaries: the list of signatures marks each canary")
	}
	return warnings
}

func (c *call) uses(list []usage.Entry) []wire.SignatureUse {
	out := make([]wire.SignatureUse, 0, len(list))
	for _, e := range list {
		out = append(out, wire.SignatureUse{At: wire.AsTime(e.At), Node: nodeName(c.snap.View, e.Node), Version: e.Version, KID: e.KID, Caller: e.Caller, Digest: e.Digest,
			RequestID: e.RequestID, Remote: wire.Text(e.Remote), Index: e.Index, Verb: e.Verb, Seq: e.Seq, Hash: e.Hash})
	}
	return out
}

// signaturesCSV has a line for each signature of the page, for each use without a recorded
// outcome, and for each node with how much is known about it. Without the last, an incomplete
// file would look complete.
func signaturesCSV(r *wire.SignatureReport) (any, error) {
	rows := [][]string{{"outcome", "at", "node", "key", "version", "kid", "caller", "digest", "request_id", "index", "seq", "hash", "note"}}
	add := func(outcome string, list []wire.SignatureUse) {
		for _, u := range list {
			rows = append(rows, []string{outcome, u.At.String(), u.Node, r.Key, strconv.FormatUint(u.Version, 10), u.KID, cell(u.Caller), u.Digest, cell(u.RequestID),
				strconv.FormatUint(u.Index, 10), strconv.FormatUint(u.Seq, 10), u.Hash, ""})
		}
	}
	add("released", r.Items)
	add("open", r.OpenUses)
	for _, n := range r.Nodes {
		rows = append(rows, []string{"node " + n.State, n.KnownTo.String(), n.Node, r.Key, "", "", "", "", "", "", strconv.FormatUint(n.HeadSeq, 10), string(n.Head), cell(string(n.Why))})
	}
	return csvOf(rows)
}

// reportFormat returns the requested format of a report.
func (c *call) reportFormat() (string, error) {
	format := c.query.Get(queryFormat)
	if format != "" && format != "json" && format != "csv" {
		return "", wire.Errorf(wire.Invalid, "unknown report format %.20q: choose json or csv", format)
	}
	return format, nil
}

// typeCSV is the media type of RFC 4180.
const typeCSV = "text/csv; charset=utf-8"

func csvOf(rows [][]string) (any, error) {
	var b bytes.Buffer
	if err := csv.NewWriter(&b).WriteAll(rows); err != nil {
		return nil, fmt.Errorf("write the report: %w", err)
	}
	return raw{contentType: typeCSV, body: b.Bytes()}, nil
}
