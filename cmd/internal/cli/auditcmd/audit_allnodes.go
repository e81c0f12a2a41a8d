package auditcmd

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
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
	for _, other := range []string{"node", "dir", "cursor"} {
		if s.Bool("all-nodes") && s.String(other) != "" {
			return cmdutil.Usagef("specify either --all-nodes or --%s", other)
		}
	}
	return nil
}

// missingNodes has the names of the members whose journals could not be read.
type missingNodes []string

func (m missingNodes) err() error {
	if len(m) == 0 {
		return nil
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Exit: cmdutil.ExitUnavailable, Retryable: true,
		Message: "the result is incomplete: it lacks the journal of " + strings.Join(m, ", "),
		Hint:    "check the nodes with chancery status, raise --timeout, or read a stopped node's journal with --dir"}}
}

// queryMembers calls query for all members in parallel, and returns the results in name order. The
// warnings name the members that failed, and the nodes that were removed after since.
func queryMembers[T any](s *cmdutil.Session, c *client.Client, since time.Time, query func(at []client.Option) (T, error)) (all wire.List[T], missing missingNodes, err error) {
	nodes, err := c.Nodes(s.Ctx)
	if err != nil {
		return all, nil, err
	}
	all.Position, all.AsOf = nodes.Position, nodes.AsOf
	var members []wire.Node
	for _, n := range nodes.Items {
		switch {
		case n.Status != lifecycle.Removed:
			members = append(members, n)
		case since.Before(n.RemovedAt.Time().Add(removalSlack)):
			all.Warnings = append(all.Warnings, fmt.Sprintf("the journal of the former node %s, removed at %s, is not included: read its backup with --dir", n.Name, output.Time(n.RemovedAt)))
		}
	}
	slices.SortFunc(members, func(a, b wire.Node) int { return cmp.Compare(a.Name, b.Name) })

	results, errs := make([]T, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, n := range members {
		wg.Go(func() { results[i], errs[i] = queryMember(&n, query) })
	}
	wg.Wait()

	var refusal error
	for i, n := range members {
		if errs[i] == nil {
			all.Items = append(all.Items, results[i])
			continue
		}
		if code := wire.CodeOf(errs[i]); code == wire.Denied || code == wire.Invalid {
			refusal = errs[i]
		}
		missing = append(missing, n.Name)
		all.Warnings = append(all.Warnings, fmt.Sprintf("cannot read the journal of %s: %v", n.Name, errs[i]))
	}
	if len(all.Items) == 0 && refusal != nil { // a retry would not help
		return all, nil, refusal
	}
	return all, missing, nil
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

func fetchAllJournals(s *cmdutil.Session, c *client.Client, filters []client.Option, progress *recordProgress) (foundRecords, error) {
	since, err := s.PastTime("since")
	if err != nil {
		return foundRecords{}, err
	}
	journals, missing, err := queryMembers(s, c, since.Time(), func(at []client.Option) (recordList, error) {
		return fetchRecords(s, c, at, filters, progress)
	})
	if err != nil {
		return foundRecords{}, err
	}
	l := recordList{Position: journals.Position, AsOf: journals.AsOf, Warnings: journals.Warnings}
	for _, journal := range journals.Items {
		l.Items = mergeByTime(l.Items, journal.Items)
		l.Warnings = cmdutil.MergeWarnings(l.Warnings, journal.Warnings)
	}
	if limit := s.Int("limit"); limit > 0 && len(l.Items) >= limit {
		l.Items = l.Items[:limit]
		l.Warnings = append(l.Warnings, limitWarning(limit))
	}
	return foundRecords{list: l, missing: missing}, nil
}

// mergeByTime preserves the order within each list. Sorting would reorder a hash chain whose
// node's clock was set back.
func mergeByTime(a, b []wire.AuditRecord) []wire.AuditRecord {
	merged := make([]wire.AuditRecord, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		older := &a
		if b[0].At < a[0].At {
			older = &b
		}
		merged = append(merged, (*older)[0])
		*older = (*older)[1:]
	}
	return append(append(merged, a...), b...)
}

func verifyAllJournals(s *cmdutil.Session, c *client.Client) error {
	checks, missing, err := queryMembers(s, c, time.Time{}, func(at []client.Option) (*wire.AuditCheck, error) {
		return c.AuditCheck(s.Ctx, at...)
	})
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
