package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// How much is known of one node.
const (
	Complete    = "complete"    // every signature in the range is counted or listed as open
	Partial     = "partial"     // the node answered for a part of the range
	Unreachable = "unreachable" // it did not answer: only its last tally is known
	Removed     = "removed"     // it is no member and was not asked: only its last tally is known
)

// NodeReport is what is known of one node.
type NodeReport struct {
	Node    string // name
	ID      lifecycle.NodeID
	State   string
	KnownAt lifecycle.Instant // everything released before is counted; 0 = nothing is known
	Why     string            // what is missing, "" when complete
	Answer  Answer            // its own count in the range; empty when it did not answer
	// Of the instances in question, since they were made, up to the node's last tally.
	Tallied, TalliedOpen uint64
	TalliedAt            lifecycle.Instant // 0 = it has reported none
	// Missing is the number of released signatures that were tallied and are in no journal.
	// It is known only if the range begins before the key was made.
	Missing uint64
}

// Report is the answer of all nodes together.
type Report struct {
	Complete bool
	Released uint64 // by those who answered, in the range
	Open     uint64
	Callers  []CallerCount
	Others   uint64
	Days     []DayCount // with Ask.ByDay: by the nodes that answered
	Entries  []Entry    // a page of all journals, oldest first
	OpenUses []Entry
	Nodes    []NodeReport
	Next     string // cursor of the next page, "" = no more

	Canaries, Unchecked uint64 // see Answer
	CallerCanaries      map[string]uint64
}

// QueryNode asks one node.
type QueryNode func(ctx context.Context, node lifecycle.NodeID, ask Query) (Answer, error)

// CollectTimeout bounds the wait for the slowest node.
const CollectTimeout = SearchTimeout + 2*time.Second

// Collect asks all nodes that ever held an instance of the key, at the same time, and waits
// for CollectTimeout at most. cursor is that of the previous page, "" for the first. Only
// the first page has counts.
func Collect(ctx context.Context, v *state.View, fetch QueryNode, ask Query, cursor string) (Report, error) {
	after, err := parseCursor(cursor)
	if err != nil {
		return Report{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, CollectTimeout)
	defer cancel()
	ask.Summary = cursor == ""
	var r Report
	for _, id := range holders(v, ask) {
		if _, listed := after[id]; cursor == "" || listed {
			r.Nodes = append(r.Nodes, nodeReport(v, id, ask))
		}
	}
	var wg sync.WaitGroup
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if n.State == Removed {
			continue
		}
		wg.Go(func() {
			own := ask
			own.AfterSeq = after[n.ID]
			a, err := fetch(ctx, n.ID, own)
			n.setState(v, ask, a, err)
		})
	}
	wg.Wait()
	r.merge(ask, after)
	return r, nil
}

// removalSlack covers the last lease of a removed node, and the error of its clock.
const removalSlack = 5 * time.Minute

// holders returns the nodes that may have signed in the query's range, ordered by id. That includes
// the former owners of an adopted key store: the instance moves to the new node, but not the journal.
func holders(v *state.View, ask Query) (out []lifecycle.NodeID) {
	for _, ver := range v.Versions(lifecycle.KeyID(ask.Key)) {
		for _, i := range v.Instances(ver.Key, ver.Number) {
			if i.KID == "" || !ask.covers(i.Version, i.KID) {
				continue
			}
			owners := []lifecycle.NodeID{i.Node}
			for n := v.Node(i.Node); n != nil && n.Predecessor != "" && n.Joined.Index > ver.Created.Index; n = v.Node(n.Predecessor) {
				if slices.Contains(owners, n.Predecessor) { // a removed node can join again, which forms a cycle
					break
				}
				owners = append(owners, n.Predecessor)
			}
			out = append(out, owners...)
		}
	}
	slices.Sort(out)
	return slices.DeleteFunc(slices.Compact(out), func(id lifecycle.NodeID) bool {
		n := v.Node(id)
		return n != nil && n.Status == lifecycle.Removed && ask.Since.After(wall(n.RemovedAt).Add(removalSlack))
	})
}

func (a *Query) covers(version uint64, kid string) bool {
	return (a.Version == 0 || a.Version == version) && (a.KID == "" || a.KID == kid)
}

// nodeReport is what the replicated state says, before the node is asked.
func nodeReport(v *state.View, id lifecycle.NodeID, ask Query) NodeReport {
	r := NodeReport{Node: id.Short(), ID: id}
	for _, t := range v.Tallies(lifecycle.KeyID(ask.Key)) {
		if t.Node == id && ask.covers(t.Version, t.KID) {
			r.Tallied, r.TalliedOpen = r.Tallied+t.Released, r.TalliedOpen+t.Open
		}
	}
	if h := v.LedgerHead(id); h != nil {
		r.TalliedAt, r.KnownAt = h.At, h.At
	}
	n := v.Node(id)
	if n != nil {
		r.Node = n.Name
	}
	if n == nil || n.Status == lifecycle.Removed {
		r.State, r.Why = Removed, "it was removed from the cluster: of its signatures only the number is known"
	}
	return r
}

// creationSlack is how long before a key's creation time a node with a slow clock may date its
// signatures.
const creationSlack = time.Hour

// setState says what the node's answer, or its silence, is worth.
func (n *NodeReport) setState(v *state.View, ask Query, a Answer, err error) {
	if err != nil {
		n.State, n.Why = Unreachable, err.Error()
		if n.KnownAt == 0 {
			n.Why += "; it has never reported what it signed"
		}
		return
	}
	n.Answer, n.State, n.KnownAt = a, Complete, lifecycle.Instant(max(0, a.Through.UnixMilli()))
	partly := func(format string, args ...any) {
		n.State = Partial
		if n.Why != "" {
			n.Why += "; "
		}
		n.Why += fmt.Sprintf(format, args...)
	}
	if a.Cut != "" {
		partly("%s", a.Cut)
	}
	if a.Rewritten != "" {
		partly("its journal does not hold: %s", a.Rewritten)
	}
	h := v.LedgerHead(n.ID)
	if h != nil {
		for _, b := range h.Breaks {
			if wall(b.At).After(ask.Since) {
				partly("its journal began anew at %s: of the one before only the number is known, and of the time after %s nothing", b.At, b.KnownAt)
			}
		}
		if a.HeadSeq < h.Seq {
			partly("its journal ends at line %d, and line %d was reported: it was cut off", a.HeadSeq, h.Seq)
		}
	}
	k := v.Key(lifecycle.KeyID(ask.Key))
	switch {
	case a.FirstSeq <= 1:
	case !a.PrunedThrough.IsZero():
		predatesKey := k != nil && a.PrunedThrough.Before(wall(k.Created.At).Add(-creationSlack))
		if !a.PrunedThrough.Before(ask.Since) && !predatesKey {
			partly("audit_retention deleted its records up to %s: use a later --since, or search the backups of its journal", a.PrunedThrough.UTC().Format(time.RFC3339))
		}
	case a.FirstAt.After(ask.Since):
		partly("its journal begins at %s: older parts were moved away", a.FirstAt.UTC().Format(time.RFC3339))
	}
	whole := ask.Summary && ask.Until.IsZero() && a.Cut == "" && a.Rewritten == "" && k != nil && !ask.Since.After(wall(k.Created.At))
	if whole && n.Tallied > a.Released+a.Open {
		n.Missing = n.Tallied - a.Released - a.Open
		partly("%d signatures that it reported are not in its journal", n.Missing)
	}
}

// merge puts the answers together. A page ends with the oldest signature up to which
// every node has given what it has.
func (r *Report) merge(ask Query, after map[lifecycle.NodeID]uint64) {
	r.Complete = true
	r.CallerCanaries = map[string]uint64{}
	callers, days := map[string]*CallerCount{}, dayCounts{}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		r.Complete = r.Complete && n.State == Complete
		r.Released, r.Open, r.Others = r.Released+n.Answer.Released, r.Open+n.Answer.Open, r.Others+n.Answer.Others
		r.Canaries += n.Answer.Canaries
		r.Unchecked += n.Answer.Unchecked
		for _, c := range n.Answer.Callers {
			if callers[c.Caller] == nil {
				callers[c.Caller] = &CallerCount{Caller: c.Caller}
			}
			callers[c.Caller].Released += c.Released
			callers[c.Caller].Open += c.Open
			r.CallerCanaries[c.Caller] += n.Answer.CallerCanaries[c.Caller]
		}
		for _, d := range n.Answer.Days {
			days.add(d)
		}
		r.OpenUses = append(r.OpenUses, n.Answer.OpenUses...)
		r.Entries = append(r.Entries, n.Answer.Entries...)
	}
	for _, c := range callers {
		r.Callers = append(r.Callers, *c)
	}
	sortCallers(r.Callers)
	r.Days = sortedDays(days)
	byTime := func(a, b Entry) int {
		return cmp.Or(a.At.Compare(b.At), strings.Compare(string(a.Node), string(b.Node)), cmp.Compare(a.Seq, b.Seq))
	}
	slices.SortFunc(r.OpenUses, byTime)
	// Within a node the journal's order rules: its clock may have been set back.
	r.Entries = mergeJournals(r.Nodes)
	r.Entries = r.Entries[:min(len(r.Entries), ask.Limit)]
	r.Next = r.cursor(after)
}

// mergeJournals merges by time without changing the order of any journal.
func mergeJournals(nodes []NodeReport) (out []Entry) {
	at := make([]int, len(nodes))
	for {
		best := -1
		for i := range nodes {
			if list := nodes[i].Answer.Entries; at[i] < len(list) && (best < 0 || list[at[i]].At.Before(nodes[best].Answer.Entries[at[best]].At)) {
				best = i
			}
		}
		if best < 0 {
			return out
		}
		out = append(out, nodes[best].Answer.Entries[at[best]])
		at[best]++
	}
}

// cursor names, for each node that has more, the last line that was given.
func (r *Report) cursor(after map[lifecycle.NodeID]uint64) string {
	given, count := map[lifecycle.NodeID]uint64{}, map[lifecycle.NodeID]int{}
	for _, e := range r.Entries {
		given[e.Node], count[e.Node] = e.Seq, count[e.Node]+1
	}
	var parts []string
	for _, n := range r.Nodes {
		if n.Answer.Next == 0 && count[n.ID] == len(n.Answer.Entries) {
			continue // all of it was given, or it did not answer
		}
		seq := given[n.ID]
		if seq == 0 {
			seq = after[n.ID]
		}
		parts = append(parts, string(n.ID)+"."+strconv.FormatUint(seq, 10))
	}
	return strings.Join(parts, "-")
}

func wall(i lifecycle.Instant) time.Time { return time.UnixMilli(int64(i)) }

func parseCursor(s string) (map[lifecycle.NodeID]uint64, error) {
	out := map[lifecycle.NodeID]uint64{}
	if s == "" {
		return out, nil
	}
	for part := range strings.SplitSeq(s, "-") {
		id, seq, _ := strings.Cut(part, ".")
		n, err := strconv.ParseUint(seq, 10, 64)
		if err != nil || lifecycle.CheckNodeID(lifecycle.NodeID(id)) != nil {
			return nil, fmt.Errorf("the cursor is none that this report gave")
		}
		out[lifecycle.NodeID(id)] = n
	}
	return out, nil
}
