package api

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.Event]]("key.history", wire.PathHistory, "What happened to a key, oldest first", (*call).keyHistory, paged...).scoped().forConsole())
	declare(reading[wire.List[wire.LogEntry]]("log.list", wire.PathLog, "Leaves of the lifecycle log", (*call).listLog, with(paged, wire.QueryFrom, wire.QuerySince)...).forConsole())
	declare(reading[wire.List[wire.AuditRecord]]("audit.list", wire.PathAudit, "Records of this node's audit journal", (*call).listAudit,
		with(paged, wire.QueryKey, wire.QueryVersion, wire.QueryKID, wire.QueryActor, wire.QueryNode, wire.QuerySince, wire.QueryUntil, wire.QueryRequest)...).aboutThisNode())
	declare(reading[wire.Status]("status", wire.PathStatus, "The cluster as this node sees it, problems first", (*call).showStatus).servesStale().forConsole().
		omits("problems", permission.PrincipalRead).aboutThisNode())
	declare(reading[wire.List[wire.InventoryItem]]("report.inventory", wire.PathInventory, "Every instance of every key, as JSON or CSV", (*call).inventory, with(paged, queryFormat)...).alsoSends(typeCSV))
	declare(reading[wire.LogProof]("log.proof", wire.PathLogProof, "Proof that the log has a leaf, or extends one of another size", (*call).proveLog, wire.QueryLeaf, wire.QueryOldSize).forConsole())
}

func (c *call) listLog() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	first, err := c.number(wire.QueryFrom, 0)
	if err != nil {
		return nil, err
	}
	if c.query.Get(wire.QueryCursor) != "" {
		if first, err = c.number(wire.QueryCursor, 0); err != nil {
			return nil, err
		}
	}
	since, err := c.instant(wire.QuerySince)
	if err != nil {
		return nil, err
	}
	if !since.IsZero() && c.query.Get(wire.QueryCursor) == "" {
		start, err := c.snap.EventSince(instantOf(since).Add(-lifecycle.Minute)) // leaders' clocks differ a little
		if err != nil {
			return nil, err
		}
		first = max(first, start)
	}
	var items []wire.LogEntry
	var next wire.Text
	size := 0
	err = c.snap.Leaves(first, func(n uint64, l *state.Leaf, b []byte) bool {
		if len(items) == limit || size >= maxPageLeafBytes {
			next = wire.Text(strconv.FormatUint(n, 10))
			return false
		}
		if l.At < instantOf(since) {
			return true
		}
		size += len(b)
		items = append(items, wire.LogEntry{Number: n, Leaf: string(b), Event: transport.Event(c.snap.View, l)})
		return true
	})
	return listOf(c, items, next), err
}

// keyHistory searches the log for one key. The number of leaves for one page is limited, and
// the cursor is the leaf at which the next page begins.
func (c *call) keyHistory() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	first, err := c.number(wire.QueryCursor, 0)
	if err != nil {
		return nil, err
	}
	if first == 0 && k.Created.Index > 0 { // no event of a key is older than the key
		if first, err = c.snap.LeafAfter(k.Created.Index - 1); err != nil {
			return nil, err
		}
	}
	part, err := c.eventPage(first, limit, maxHistoryScan, func(l *state.Leaf) bool { return l.Key == k.ID })
	return c.eventList(part), err
}

// maxPageLeafBytes keeps a page of events below wire.MaxAnswerBytes. One event can list a
// thousand serial numbers.
const maxPageLeafBytes = 2 << 20

// maxHistoryScan limits the leaves that are read for one page, to about a second.
const maxHistoryScan = 200_000

func (c *call) auditFilter() (f audit.Filter, err error) {
	q := c.query
	f = audit.Filter{Key: q.Get(wire.QueryKey), KID: q.Get(wire.QueryKID), Principal: q.Get(wire.QueryActor), Node: q.Get(wire.QueryNode)}
	f.KID = c.snap.ResolveKID(lifecycle.KeyID(f.Key), f.KID)
	if q.Has(wire.QueryRequest) {
		f.RequestID = strings.ToLower(q.Get(wire.QueryRequest))
		if _, err := command.RequestTime(f.RequestID); err != nil {
			return f, wire.Errorf(wire.Invalid, "%s must be a UUIDv7, not %.40q", wire.QueryRequest, f.RequestID)
		}
	}
	if f.Version, err = c.number(wire.QueryVersion, 0); err != nil {
		return f, err
	}
	if f.Since, err = c.instant(wire.QuerySince); err != nil {
		return f, err
	}
	if f.Until, err = c.instant(wire.QueryUntil); err != nil {
		return f, err
	}
	if f.AfterSeq, err = c.number(wire.QueryCursor, 0); err != nil {
		return f, err
	}
	f.Limit, err = c.limit()
	return f, err
}

func (c *call) journal() (*audit.Journal, error) {
	if c.Journal == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node keeps no audit journal that can be read from here")
	}
	return c.Journal, nil
}

func (c *call) listAudit() (any, error) {
	j, err := c.journal()
	if err != nil {
		return nil, err
	}
	f, err := c.auditFilter()
	if err != nil {
		return nil, err
	}
	var items []wire.AuditRecord
	for e, err := range j.Query(f) {
		if err != nil {
			return nil, err
		}
		if c.r.Context().Err() != nil {
			return nil, c.r.Context().Err()
		}
		items = append(items, AuditRecord(e))
	}
	var next wire.Text
	if len(items) == f.Limit {
		next = wire.Text(strconv.FormatUint(items[len(items)-1].Seq, 10))
	}
	l := listOf(c, items, next)
	l.Warnings = slices.Concat(l.Warnings, j.StartWarnings(f), c.journalLossWarnings(instantOf(f.Since)))
	return l, nil
}

// journalLossWarnings reports the records that this node lost after since, even if the loss was acknowledged.
func (c *call) journalLossWarnings(since lifecycle.Instant) (warnings []string) {
	head := c.snap.LedgerHead(c.Service.Ledger().NodeID())
	if head == nil {
		return nil
	}
	for _, b := range head.Breaks {
		if b.At >= since {
			warnings = append(warnings, fmt.Sprintf("%s lost audit records from before %s: search the backups of its journal", c.Node, b.At))
		}
	}
	return warnings
}

// AuditRecord converts an entry of an audit journal to its JSON form.
func AuditRecord(e audit.Entry) wire.AuditRecord {
	return wire.AuditRecord{Seq: e.Seq, At: wire.AsTime(e.At), Node: e.Node, Kind: string(e.Kind), Principal: e.Principal, PersonID: lifecycle.PersonID(e.Person), Verb: e.Verb, Key: e.Key,
		Version: e.Version, KID: e.KID, RequestID: e.RequestID, Remote: e.Remote, Allowed: e.Allowed, Code: e.Code, Detail: e.Detail,
		Digest: e.Digest, Index: e.Index, Prev: e.Prev, Hash: e.Hash}
}

// inventory lists all instances of all keys that the caller may read.
func (c *call) inventory() (any, error) {
	format, limit, err := c.reportPage()
	if err != nil {
		return nil, err
	}
	var items []wire.InventoryItem
	var next wire.Text
	c.snap.EachKey(lifecycle.KeyID(c.query.Get(wire.QueryCursor)), func(k *lifecycle.Key) bool {
		if len(items) >= limit { // a page never ends within a key
			next = wire.Text(k.ID)
			return false
		}
		items = append(items, c.inventoryOf(k)...)
		return true
	})
	if format == "csv" {
		return inventoryCSV(items)
	}
	return listOf(c, items, next), nil
}

func (c *call) inventoryOf(k *lifecycle.Key) (out []wire.InventoryItem) {
	late := health.Overdue(c.snap.View, k, c.now())
	for _, v := range c.snap.Versions(k.ID) {
		escrow := ""
		if v.Shared != nil {
			escrow = v.Shared.EscrowKeyHash()
		}
		k := k.ForVersion(v.Number)
		for _, i := range c.snap.Instances(k.ID, v.Number) {
			out = append(out, wire.InventoryItem{Key: string(k.ID), Purpose: k.Purpose, Alg: k.Alg, Bits: k.Bits, Owner: k.Owner, BusinessReason: k.Reason,
				Version: v.Number, State: v.State, Node: nodeName(c.snap.View, i.Node), KID: wire.Text(i.KID), Condition: i.Condition,
				Driver: wire.Text(i.Driver), CKAID: i.CKAID.String(), Attributes: notNil(i.Attributes), Extractable: extractable(i),
				CreatedAt: wire.Time(v.Created.At), ActivatedAt: wire.Time(v.ActivatedAt), InTrustSet: i.InTrustSet(v), Overdue: late && v.Number == k.Active,
				Provenance: v.Provenance(), EscrowKeySHA256: escrow})
		}
	}
	return out
}

// extractable returns the attribute that the device reported, nil without one.
func extractable(i *lifecycle.Instance) *bool {
	if slices.Contains(i.Attributes, hsm.WrappableAttribute) {
		return new(true)
	}
	for _, a := range i.Attributes {
		switch a {
		case "CKA_EXTRACTABLE=true":
			return new(true)
		case "CKA_EXTRACTABLE=false":
			return new(false)
		}
	}
	return nil
}

// proveLog returns a proof that the log contains a leaf, or that it is an extension of an
// earlier log, or both for the same position.
func (c *call) proveLog() (any, error) {
	out := wire.LogProof{Position: transport.Position(c.snap.Position())}
	size := out.Position.LogSize
	if c.query.Has(wire.QueryLeaf) {
		n, err := c.number(wire.QueryLeaf, 0)
		if err != nil {
			return nil, err
		}
		if n >= size {
			return nil, wire.Errorf(wire.NotFound, "the log has no leaf %d: it has %d leaves, numbered from 0", n, size)
		}
		proof, err := tlog.ProveRecord(int64(size), int64(n), c.snap.Hashes())
		if err != nil {
			return nil, fmt.Errorf("prove leaf %d: %w", n, err)
		}
		out.Leaf, out.Inclusion = &n, hashesOf(proof)
	}
	if c.query.Has(wire.QueryOldSize) {
		n, err := c.number(wire.QueryOldSize, 0)
		if err != nil {
			return nil, err
		}
		if n == 0 || n > size {
			return nil, wire.Errorf(wire.Invalid, "%s is from 1 to %d, the size of the log here, not %d", wire.QueryOldSize, size, n)
		}
		proof, err := tlog.ProveTree(int64(size), int64(n), c.snap.Hashes())
		if err != nil {
			return nil, fmt.Errorf("prove the log of size %d: %w", n, err)
		}
		out.OldSize, out.Consistency = &n, hashesOf(proof)
	}
	if out.Leaf == nil && out.OldSize == nil {
		return nil, wire.Errorf(wire.Invalid, "say what to prove: %s, the number of a leaf, or %s, the size of an earlier log", wire.QueryLeaf, wire.QueryOldSize)
	}
	return out, nil
}

func hashesOf(proof []tlog.Hash) [][]byte {
	out := make([][]byte, len(proof))
	for i := range proof {
		out[i] = proof[i][:]
	}
	return out
}
