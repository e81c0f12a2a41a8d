package auditcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// removalSlack covers the last lease of a removed node, and the error of its clock.
const removalSlack = 5 * time.Minute

func checkAllNodes(s *cmdutil.Session) error {
	for _, other := range []string{"node", "dir"} {
		if s.Bool("all-nodes") && s.String(other) != "" {
			return cmdutil.Usagef("specify either --all-nodes or --%s", other)
		}
	}
	return nil
}

// readsAllNodes reports whether the command covers the journal of every member. The cursor of a single
// journal is a number, and is valid only on the node that returned it.
func readsAllNodes(s *cmdutil.Session) bool {
	if s.IsSet("all-nodes") {
		return s.Bool("all-nodes")
	}
	_, err := strconv.ParseUint(s.String("cursor"), 10, 64)
	continuesOneJournal := err == nil
	return s.String("node") == "" && s.String("dir") == "" && !continuesOneJournal
}

// A mergedCursor continues a list of all journals. It has the sequence number of the last record that
// was listed, by node name, and is written as n1:12,n2:40. An absent node is read from its start.
type mergedCursor map[string]string

func parseMergedCursor(text string) (mergedCursor, error) {
	cursor := mergedCursor{}
	if text == "" {
		return cursor, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		node, seq, _ := strings.Cut(part, ":")
		if _, err := strconv.ParseUint(seq, 10, 64); err != nil {
			return nil, cmdutil.Usagef("--cursor %.40q is not from a list of all nodes: pass the cursor and the --node of the previous page", text)
		}
		cursor[node] = seq
	}
	return cursor, nil
}

func (c mergedCursor) String() string {
	var parts []string
	for _, node := range output.SortedKeys(c) {
		parts = append(parts, node+":"+c[node])
	}
	return strings.Join(parts, ",")
}

// missingNodes has the names of the members whose journals could not be read.
type missingNodes []string

func (m missingNodes) err() error {
	if len(m) == 0 {
		return nil
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Exit: cmdutil.ExitUnavailable, Retryable: true,
		Message: "the result is incomplete: it lacks the journal of " + strings.Join(m, ", "),
		Hint:    "check the nodes with chancery status, raise --timeout, or select one journal with --node or --dir"}}
}

// listMembers returns the members in name order, with a warning for each node that was removed after since.
func listMembers(s *cmdutil.Session, c *client.Client, since time.Time) (members wire.List[wire.Node], err error) {
	var responder, responderAddr string
	nodes, err := c.Nodes(s.Ctx, client.OnAnswer(func(addr string, h http.Header) {
		responder, responderAddr = h.Get(wire.HeaderNode), addr
	}))
	if err != nil {
		return members, err
	}
	members.Position, members.AsOf = nodes.Position, nodes.AsOf
	for _, n := range nodes.Items {
		switch {
		case n.Status != lifecycle.Removed:
			members.Items = append(members.Items, n)
		case since.Before(n.RemovedAt.Time().Add(removalSlack)):
			members.Warnings = append(members.Warnings, fmt.Sprintf("the journal of the former node %s, removed at %s, is not included: read its backup with --dir", n.Name, output.Time(n.RemovedAt)))
		}
	}
	if len(members.Items) == 1 && members.Items[0].Name == responder {
		// The advertised address may be unreachable from here, as with a forwarded port.
		members.Items[0].Addrs.API = responderAddr
	}
	slices.SortFunc(members.Items, func(a, b wire.Node) int { return cmp.Compare(a.Name, b.Name) })
	return members, nil
}

// failedMembers returns the members whose element of errs is set, and a warning for each. It fails if
// all members have failed and one has refused the request, because a retry would not help.
func failedMembers(members []wire.Node, errs []error) (missing missingNodes, warnings []string, err error) {
	var refusal error
	for i, n := range members {
		if errs[i] == nil {
			continue
		}
		if code := wire.CodeOf(errs[i]); code == wire.Denied || code == wire.Invalid {
			refusal = errs[i]
		}
		missing = append(missing, n.Name)
		warnings = append(warnings, fmt.Sprintf("cannot read the journal of %s: %v", n.Name, errs[i]))
	}
	if len(missing) == len(members) && refusal != nil {
		return nil, nil, refusal
	}
	return missing, warnings, nil
}

// checkMembers makes all members verify their journals in parallel, and returns the results in name order.
func checkMembers(s *cmdutil.Session, c *client.Client) (checks wire.List[*wire.AuditCheck], missing missingNodes, err error) {
	members, err := listMembers(s, c, time.Time{})
	if err != nil {
		return checks, nil, err
	}
	check := func(at []client.Option) (*wire.AuditCheck, error) { return c.AuditCheck(s.Ctx, at...) }
	results, errs := make([]*wire.AuditCheck, len(members.Items)), make([]error, len(members.Items))
	var wg sync.WaitGroup
	for i, n := range members.Items {
		wg.Go(func() { results[i], errs[i] = queryMember(&n, check) })
	}
	wg.Wait()

	missing, warnings, err := failedMembers(members.Items, errs)
	checks.Position, checks.AsOf = members.Position, members.AsOf
	checks.Warnings = slices.Concat(members.Warnings, warnings)
	for i, result := range results {
		if errs[i] == nil {
			checks.Items = append(checks.Items, result)
		}
	}
	return checks, missing, err
}

// queryMember fails if another node responds at the address of n, which TLS does not rule out.
// It does not contact a quarantined node, which could reuse the caller's token.
func queryMember[T any](n *wire.Node, query func(at []client.Option) (T, error)) (result T, err error) {
	if n.Status == lifecycle.Quarantined && n.DrainedUntil == 0 { // a drained node is not suspected
		return result, fmt.Errorf("it is quarantined; to send it your credential anyway, use --node %s", n.Name)
	}
	var wrongNode error
	checkNode := func(addr string, h http.Header) {
		if name := h.Get(wire.HeaderNode); name != n.Name {
			wrongNode = fmt.Errorf("node %q responded at its address %s; check its advertise.api", name, addr)
		}
	}
	result, err = query([]client.Option{client.At(n.Addrs.API), client.OnAnswer(checkNode)})
	return result, cmp.Or(err, wrongNode)
}

// readAllJournals merges the journals of all members into sink.
func (q *recordQuery) readAllJournals(sink recordSink) (found foundRecords, err error) {
	cursor, err := parseMergedCursor(q.s.String("cursor"))
	if err != nil {
		return found, err
	}
	members, err := listMembers(q.s, q.client, q.since)
	if err != nil {
		return found, err
	}
	journals, err := q.mergeMembers(members.Items, cursor, sink)
	if err != nil {
		return found, err
	}
	errs := make([]error, len(journals))
	for i, j := range journals {
		errs[i] = j.failure()
	}
	missing, warnings, err := failedMembers(members.Items, errs)
	if err != nil {
		return found, err
	}
	l := recordList{Position: members.Position, AsOf: members.AsOf, Warnings: slices.Concat(members.Warnings, warnings)}
	count := 0
	for i, j := range journals {
		count += j.merged
		if j.merged > 0 {
			cursor[members.Items[i].Name] = fmt.Sprint(j.lastSeq)
		}
		l.Warnings = cmdutil.MergeWarnings(l.Warnings, j.list.Warnings)
	}
	if q.limit > 0 && count == q.limit {
		l.Next = wire.Text(cursor.String())
	}
	return foundRecords{list: l, missing: missing, formerNodes: len(members.Warnings)}, nil
}

// mergeMembers returns a finished stream for each member. If a member fails halfway, and the sink can
// be reset, it starts again without that member, so that the result has each journal whole or not at all.
func (q *recordQuery) mergeMembers(members []wire.Node, cursor mergedCursor, sink recordSink) ([]*journalStream, error) {
	journals := make([]*journalStream, len(members))
	ctx := q.s.Context.Context
	for {
		var pending []*journalStream
		for i, n := range members {
			if journals[i] != nil && journals[i].err != nil {
				journals[i] = &journalStream{err: journals[i].err}
				continue
			}
			journals[i] = &journalStream{read: q.nodeJournal(q.memberPages(&n), cursor[n.Name])}
			pending = append(pending, journals[i])
		}
		last, err := mergeJournals(ctx, pending, q.limit, sink.add)
		if err != nil {
			return nil, err
		}
		if ctx.Err() != nil {
			return nil, errInterrupted
		}
		failedHalfway := slices.ContainsFunc(pending, func(j *journalStream) bool { return j.err != nil && j.merged > 0 })
		if failedHalfway {
			isEmpty, err := sink.reset()
			if err != nil {
				return nil, err
			}
			if isEmpty {
				continue
			}
		}
		return journals, sink.add(last)
	}
}

func (q *recordQuery) memberPages(n *wire.Node) pageFunc {
	return func(ctx context.Context, options []client.Option) (recordList, error) {
		return queryMember(n, func(at []client.Option) (recordList, error) {
			return q.client.Audit(ctx, slices.Concat(at, options)...)
		})
	}
}

func verifyAllJournals(s *cmdutil.Session, c *client.Client) error {
	checks, missing, err := checkMembers(s, c)
	if err != nil {
		return err
	}
	v := output.View{Header: []string{"NODE", "RECORDS", "HEAD", "CHECK"}}
	var broken []error
	for _, a := range checks.Items {
		result := "ok"
		if !a.OK {
			result = string(a.Why)
			broken = append(broken, cmdutil.CheckFailedf("the audit journal of %s is broken: %s", a.Node, a.Why))
		}
		v.AddRow(a.Head, a.Node, fmt.Sprint(a.Records), fmt.Sprintf("%d:%s", a.HeadSeq, a.Head), result)
		checks.Warnings = append(checks.Warnings, uncheckedStart(a)...)
	}
	v.Value = checks
	if len(broken) == 0 && len(missing) == 0 {
		v.Summary = &output.Summary{Status: output.Done, Sentence: "The audit journal of every node is intact."}
		for _, a := range checks.Items {
			v.Summary.AddField(a.Node, fmt.Sprintf("%d:%s", a.HeadSeq, a.Head))
		}
	}
	s.Warn(checks.Warnings)
	// The first error sets the exit code, so an outage cannot hide tampering.
	return errors.Join(s.Print(v), errors.Join(broken...), missing.err())
}
