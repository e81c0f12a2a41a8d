package auditcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

type recordList = wire.List[wire.AuditRecord]

// foundRecords is the result of audit list and audit export, without the records.
type foundRecords struct {
	list        recordList
	missing     missingNodes
	formerNodes int // removed nodes whose journals may have matching records
}

// A recordSink receives the records of a result in order.
type recordSink interface {
	add([]wire.AuditRecord) error
	// reset discards the records so far, and returns false if it is too late for that.
	reset() (bool, error)
}

var errInterrupted = &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Exit: cmdutil.ExitUnavailable, Retryable: true,
	Message: "interrupted before all audit records were read"}}

// A recordQuery reads the records that the flags select, a few pages at a time.
type recordQuery struct {
	s        *cmdutil.Session
	limit    int
	denied   bool
	request  string
	since    time.Time
	until    time.Time
	filters  []client.Option // nil with --dir
	client   *client.Client  // nil with --dir
	progress *recordProgress // set by run
}

func newRecordQuery(s *cmdutil.Session) (*recordQuery, error) {
	if err := checkAllNodes(s); err != nil {
		return nil, err
	}
	q := &recordQuery{s: s, limit: s.Int("limit"), denied: s.Bool("denied"), request: requestFilter(s)}
	if q.request != "" {
		if _, err := command.RequestTime(q.request); err != nil {
			return nil, cmdutil.Usagef("--request %.40q is not a request ID: pass the whole UUID", q.request)
		}
	}
	since, errSince := s.PastTime("since")
	until, errUntil := s.PastTime("until")
	err := cmp.Or(errSince, errUntil)
	if err != nil {
		return nil, err
	}
	q.since, q.until = since.Time(), until.Time()
	if s.String("dir") != "" {
		return q, nil
	}
	if q.limit < 0 {
		return nil, cmdutil.Usagef("--limit %d is negative", q.limit)
	}
	if q.filters, err = s.Filters(); err != nil {
		return nil, err
	}
	q.client, err = s.Client()
	return q, err
}

// run passes the records to sink. A sink that writes to the terminal excludes showProgress.
func (q *recordQuery) run(sink recordSink, showProgress bool) (found foundRecords, err error) {
	q.progress = &recordProgress{Progress: &cmdutil.Progress{}}
	if showProgress {
		q.progress.Progress = q.s.StartTextProgress("reading audit records")
	}
	defer q.progress.Stop()
	switch {
	case q.client == nil:
		var j *journalStream
		j, err = q.readJournal(q.dirJournal, sink)
		found.list = j.list
	case readsAllNodes(q.s):
		found, err = q.readAllJournals(sink)
	default:
		found.list, err = q.readNode(sink)
	}
	if q.denied {
		found.list.Warnings = append(found.list.Warnings, "journals omit requests that failed authentication, such as those with an expired or revoked credential")
	}
	if q.s.RequestID() != "" && q.request == "" {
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

// readJournal passes the records of one journal to sink, and returns its finished stream.
func (q *recordQuery) readJournal(read journalFunc, sink recordSink) (*journalStream, error) {
	j := &journalStream{read: read}
	last, err := mergeJournals(q.s.Context.Context, []*journalStream{j}, 0, sink.add)
	if q.s.Err() != nil {
		return j, errInterrupted
	}
	if err := cmp.Or(err, j.err); err != nil {
		return j, err
	}
	return j, sink.add(last)
}

// readNode reads the journal of --node, or else of the first node that responds.
func (q *recordQuery) readNode(sink recordSink) (recordList, error) {
	at, err := nodeAddr(q.s.Ctx, q.client, q.s.String("node"))
	if err != nil {
		return recordList{}, err
	}
	isAnyNode := at == nil
	var responder string
	read := q.nodeJournal(func(ctx context.Context, options []client.Option) (page recordList, err error) {
		if at == nil { // the cursor is valid only on the node that returned it
			if at, err = nodeAddr(ctx, q.client, responder); err != nil {
				return page, err
			}
		}
		page, err = q.client.Audit(ctx, slices.Concat(at, options)...)
		if len(page.Items) > 0 {
			responder = page.Items[0].Node
		}
		return page, err
	}, q.s.String("cursor"))
	j, err := q.readJournal(read, sink)
	l := j.list
	if isAnyNode {
		source := "no matching records on the node that responded"
		if j.merged > 0 {
			source = "only from the journal of " + responder
		}
		l.Warnings = append(l.Warnings, source)
	}
	return l, err
}

// requestFilter returns the value of --request as journals store it.
func requestFilter(s *cmdutil.Session) string {
	return strings.ToLower(strings.TrimSpace(s.String("request")))
}

// A pageFunc requests one page of a node's journal.
type pageFunc func(ctx context.Context, options []client.Option) (recordList, error)

// nodeJournal returns the reader of a running node's journal, from a cursor on. It applies --denied in the
// client, so that no request scans a whole journal.
func (q *recordQuery) nodeJournal(request pageFunc, cursor string) journalFunc {
	request = q.withTimeout(request)
	pageSize := wire.MaxListLimit
	if !q.denied && q.limit > 0 {
		pageSize = min(pageSize, q.limit)
	}
	return func(ctx context.Context, each recordFunc) (found recordList, _ error) {
		var byRequest []client.Option
		if q.request != "" {
			byRequest = []client.Option{client.ForRequest(q.request)}
		}
		selected := &selection{denied: q.denied, limit: q.limit}
		for {
			page, err := request(ctx, slices.Concat(q.filters, byRequest, []client.Option{client.Page(pageSize, cursor)}))
			if err != nil {
				return recordList{}, err
			}
			q.progress.add(len(page.Items))
			found.Position, found.AsOf = page.Position, page.AsOf
			found.Warnings = cmdutil.MergeWarnings(found.Warnings, page.Warnings)
			for i, r := range page.Items {
				if !selected.add(r) {
					continue
				}
				last := selected.held[len(selected.held)-1]
				if endsJournal := last.Seq == r.Seq && i == len(page.Items)-1 && page.Next == ""; !endsJournal {
					found.Next = wire.Text(fmt.Sprint(last.Seq)) // a journal's cursor is a sequence number
				}
				return found, each(selected.held)
			}
			if cursor = string(page.Next); cursor == "" {
				return found, each(selected.held)
			}
			if err := each(selected.takeFinal()); err != nil {
				return recordList{}, err
			}
		}
	}
}

// withTimeout gives one node its own time limit, so that neither a node that hangs nor a slow reader of
// the output uses up the time of another. As with RestartTimeout, the default applies to each page, and
// an explicit --timeout to their sum.
func (q *recordQuery) withTimeout(request pageFunc) pageFunc {
	remaining, isTotal := q.s.Timeout, q.s.IsSet("timeout")
	return func(ctx context.Context, options []client.Option) (recordList, error) {
		ctx, cancel := context.WithTimeout(ctx, remaining)
		defer cancel()
		start := time.Now()
		page, err := request(ctx, options)
		if isTotal {
			remaining -= time.Since(start)
		}
		return page, err
	}
}

// dirJournal is the journalFunc that reads a stopped node's directory.
func (q *recordQuery) dirJournal(_ context.Context, each recordFunc) (l recordList, _ error) {
	s := q.s
	f := audit.Filter{Key: s.String("key"), Version: s.Uint64("version"), KID: s.String("kid"), Principal: s.String("principal"),
		Node: s.String("node"), RequestID: q.request, Since: q.since, Until: q.until}
	l.Warnings = audit.StartWarnings(s.String("dir"), f)
	selected := &selection{denied: q.denied, limit: q.limit}
	for e, err := range audit.Query(s.String("dir"), f) {
		if err != nil {
			return l, cmdutil.CheckFailedf("read the journal: %v", err)
		}
		if selected.add(api.AuditRecord(e)) {
			l.Warnings = append(l.Warnings, limitWarning(q.limit))
			break
		}
		if len(selected.held) >= heldDenials+wire.MaxListLimit {
			if err := each(selected.takeFinal()); err != nil {
				return l, err
			}
		}
	}
	return l, each(selected.held)
}

// heldDenials is how many denied requests a selection holds back, because withoutChallenge may still
// remove one. It exceeds that function's reach, which moves back with each removal.
const heldDenials = 1000

// A selection applies --denied and --limit to the records of one journal.
type selection struct {
	denied bool
	limit  int

	taken int                // the number of selected records that takeFinal has returned
	held  []wire.AuditRecord // the later ones
}

// add holds r if it is selected, and reports whether the limit is reached.
func (s *selection) add(r wire.AuditRecord) (full bool) {
	if s.denied {
		s.held = withoutChallenge(s.held, &r)
		if !isDenied(&r) {
			return false
		}
	}
	s.held = append(s.held, r)
	count := s.taken + len(s.held)
	if s.limit <= 0 || count < s.limit {
		return false
	}
	if s.denied && count == s.limit && isChallenge(&r) { // its retry may follow
		return false
	}
	s.held = s.held[:s.limit-s.taken]
	return true
}

// takeFinal removes and returns the held records that no later record can change.
func (s *selection) takeFinal() []wire.AuditRecord {
	count := len(s.held)
	if s.denied {
		count = max(0, count-heldDenials)
	}
	final := s.held[:count]
	s.held = slices.Clone(s.held[count:])
	s.taken += count
	return final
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
