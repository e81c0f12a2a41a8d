package auditcmd

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

type recordList = wire.List[wire.AuditRecord]

// foundRecords is the result of audit list and audit export.
type foundRecords struct {
	list    recordList
	missing missingNodes // only with --all-nodes
}

// findRecords returns the records that the flags select.
func findRecords(s *cmdutil.Session) (foundRecords, error) {
	progress := &recordProgress{Progress: s.StartTextProgress("reading audit records")}
	found, err := readJournals(s, progress)
	progress.Stop()
	if s.Bool("denied") {
		found.list.Warnings = append(found.list.Warnings, "journals omit requests that failed authentication, such as those with an expired or revoked credential")
	}
	if s.RequestID() != "" && requestFilter(s) == "" {
		found.list.Warnings = append(found.list.Warnings, "--request-id does not filter records; use --request")
	}
	return found, err
}

// recordProgress counts the records that have been read. It has no bar, because a node does not
// know how many match until it has read its journal.
type recordProgress struct {
	*cmdutil.Progress
	count atomic.Int64
}

func (p *recordProgress) add(records int) {
	p.Setf("reading audit records: %d", p.count.Add(int64(records)))
}

func readJournals(s *cmdutil.Session, progress *recordProgress) (found foundRecords, err error) {
	if err := checkAllNodes(s); err != nil {
		return found, err
	}
	if id := requestFilter(s); id != "" {
		if _, err := command.RequestTime(id); err != nil {
			return found, cmdutil.Usagef("--request %.40q is not a request ID: pass the whole UUID", id)
		}
	}
	if s.String("dir") != "" {
		found.list, err = readRecords(s)
		return found, err
	}
	if limit := s.Int("limit"); limit < 0 {
		return found, cmdutil.Usagef("--limit %d is negative", limit)
	}
	filters, err := s.Filters()
	if err != nil {
		return found, err
	}
	c, err := s.Client()
	if err != nil {
		return found, err
	}
	if s.Bool("all-nodes") {
		return fetchAllJournals(s, c, filters, progress)
	}
	at, err := nodeAddr(s, c, s.String("node"))
	if err != nil {
		return found, err
	}
	found.list, err = fetchRecords(s, c, at, filters, progress)
	if at == nil {
		found.list.Warnings = append(found.list.Warnings, journalOf(found.list.Items)+"; to read another node's journal, add --node NAME, or --all-nodes for all")
	}
	return found, err
}

// requestFilter returns the value of --request as journals store it.
func requestFilter(s *cmdutil.Session) string {
	return strings.ToLower(strings.TrimSpace(s.String("request")))
}

// journalOf returns the name of the node whose journal was read, if the caller named no node.
func journalOf(records []wire.AuditRecord) string {
	if len(records) == 0 {
		return "no matching records on the node that responded"
	}
	return "from the journal of " + records[0].Node
}

// fetchRecords reads the journal of the node that at selects, or of any node if at is nil. It applies
// --denied in the client, so that it works with older nodes, and no request scans a whole journal.
// It also applies --request in the client, for nodes that lack that filter.
func fetchRecords(s *cmdutil.Session, c *client.Client, at, filters []client.Option, progress *recordProgress) (recordList, error) {
	limit, cursor, denied := s.Int("limit"), s.String("cursor"), s.Bool("denied")
	request := requestFilter(s)
	if !denied && request == "" && (limit > 0 || cursor != "") {
		return c.Audit(s.Ctx, slices.Concat(at, filters, []client.Option{client.Page(limit, cursor)})...)
	}
	var found recordList
	var byRequest []client.Option
	if request != "" {
		byRequest = []client.Option{client.ForRequest(request)}
	}
	selected := selection{denied: denied, request: request, limit: limit}
	for {
		page, err := c.Audit(s.Ctx, slices.Concat(at, filters, byRequest, []client.Option{client.Page(wire.MaxListLimit, cursor)})...)
		if byRequest != nil && wire.CodeOf(err) == wire.Invalid { // if another filter is invalid, the retry fails too
			byRequest = nil
			continue
		}
		if err != nil {
			return found, err
		}
		progress.add(len(page.Items))
		found.Position, found.AsOf = page.Position, page.AsOf
		found.Warnings = cmdutil.MergeWarnings(found.Warnings, page.Warnings)
		for _, r := range page.Items {
			if selected.add(&found, r) {
				found.Next = wire.Text(fmt.Sprint(found.Items[limit-1].Seq)) // a journal's cursor is a sequence number
				return found, nil
			}
		}
		if cursor = string(page.Next); cursor == "" {
			return found, nil
		}
		if at == nil && len(page.Items) > 0 { // the cursor is valid only on this node
			if at, err = nodeAddr(s, c, page.Items[0].Node); err != nil {
				return found, err
			}
		}
	}
}

// readRecords reads the journal of a stopped node from its directory.
func readRecords(s *cmdutil.Session) (l recordList, err error) {
	since, err := s.PastTime("since")
	if err != nil {
		return l, err
	}
	until, err := s.PastTime("until")
	if err != nil {
		return l, err
	}
	f := audit.Filter{Key: s.String("key"), Version: s.Uint64("version"), KID: s.String("kid"), Principal: s.String("principal"),
		Node: s.String("node"), RequestID: requestFilter(s), Since: since.Time(), Until: until.Time()}
	l.Warnings = audit.StartWarnings(s.String("dir"), f)
	selected := selection{denied: s.Bool("denied"), limit: s.Int("limit")}
	for e, err := range audit.Query(s.String("dir"), f) {
		if err != nil {
			return l, cmdutil.CheckFailedf("read the journal: %v", err)
		}
		if selected.add(&l, api.AuditRecord(e)) {
			l.Warnings = append(l.Warnings, limitWarning(len(l.Items)))
			break
		}
	}
	return l, nil
}

// A selection applies --denied, --request and --limit to the records of one journal.
type selection struct {
	denied  bool
	request string
	limit   int
}

// add appends r to l if it is selected, and reports whether l is full.
func (s selection) add(l *recordList, r wire.AuditRecord) (full bool) {
	if s.request != "" && r.RequestID != s.request {
		return false
	}
	if s.denied {
		l.Items = withoutChallenge(l.Items, &r)
		if !isDenied(&r) {
			return false
		}
	}
	l.Items = append(l.Items, r)
	if s.limit <= 0 || len(l.Items) < s.limit {
		return false
	}
	if s.denied && len(l.Items) == s.limit && isChallenge(&r) { // its retry may follow
		return false
	}
	l.Items = l.Items[:s.limit]
	return true
}

func isChallenge(r *wire.AuditRecord) bool { return r.Code == string(wire.SignatureRequired) }

// withoutChallenge removes the signature_required response that preceded a signed change, which is a
// normal step. One without a valid retry stays, because a stolen token would cause it.
func withoutChallenge(denied []wire.AuditRecord, retry *wire.AuditRecord) []wire.AuditRecord {
	if audit.Kind(retry.Kind) != audit.Outcome || retry.RequestID == "" || isChallenge(retry) {
		return denied
	}
	const reach = 100 // keeps the work linear
	older := max(0, len(denied)-reach)
	recent := slices.DeleteFunc(denied[older:], func(r wire.AuditRecord) bool {
		sameRequest := r.RequestID == retry.RequestID && r.Principal == retry.Principal
		sameChange := r.Verb == retry.Verb && r.Key == retry.Key
		return isChallenge(&r) && sameRequest && sameChange
	})
	return denied[:older+len(recent)]
}

func limitWarning(limit int) string {
	return fmt.Sprintf("stopped at --limit %d: later records may exist", limit)
}
