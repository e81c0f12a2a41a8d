package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A node that does not respond is either stopped or behind a broken link. To find out which, a
// survey asks other nodes to fetch its report, as SWIM's indirect probes do.

const (
	maxRelays = 7 // nodes that a survey asks to do so
	// maxRelayed limits the reports in one response. In a cluster of 50 nodes each has 10 KB, and a
	// response may have 256 KB.
	maxRelayed = 16
)

// relayAfter is how long a survey waits for direct responses before it asks for relayed ones, and
// how long a relay waits in turn. Both fit into the survey's round.
func (n *Node) relayAfter() time.Duration { return n.pace().round / 3 }

// chooseRelays returns the trusted nodes that have responded, and the members that have not. Voters
// come first in both.
func (n *Node) chooseRelays(members []*lifecycle.Node, answers map[lifecycle.NodeID]answer) (relays, missing []lifecycle.NodeID) {
	votersFirst := func(a, b *lifecycle.Node) int { return cmp.Compare(truth(b.Voter), truth(a.Voter)) }
	for _, m := range slices.SortedStableFunc(slices.Values(members), votersFirst) {
		switch a, done := answers[m.ID]; {
		case !done || a.err != nil:
			missing = append(missing, m.ID)
		case !m.Distrusted():
			relays = append(relays, m.ID)
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	return relays[:min(len(relays), maxRelays)], missing
}

// askRelays returns the reports of missing nodes that any of the relays could fetch.
func (n *Node) askRelays(ctx context.Context, relays, missing []lifecycle.NodeID) map[lifecycle.NodeID]answer {
	var (
		asked   sync.WaitGroup
		mu      sync.Mutex // protects relayed
		relayed = map[lifecycle.NodeID]answer{}
	)
	for _, relay := range relays {
		asked.Go(func() {
			resp, err := n.askPeer(ctx, relay, ConfirmReq{Relay: &missing})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, r := range resp.Relayed {
				if slices.Contains(missing, r.Node) {
					r.Network = n.validNetwork(r.Node, r.Network)
					relayed[r.Node] = answer{report: r, at: n.Elapsed()}
				}
			}
		})
	}
	asked.Wait()
	return relayed
}

// relayReports fetches the reports of the given members for another node's survey.
func (n *Node) relayReports(ctx context.Context, ids []lifecycle.NodeID) (reports []Report) {
	if len(ids) == 0 {
		return nil
	}
	ids = ids[:min(len(ids), maxRelayed)]
	var fetches []*relayFetch
	for _, m := range n.otherMembers() {
		if slices.Contains(ids, m.ID) {
			fetches = append(fetches, n.fetchForRelay(ctx, m.ID))
		}
	}
	for _, f := range fetches {
		<-f.done
		if f.err == nil {
			reports = append(reports, f.report)
		}
	}
	return reports
}

// relayFetches has the latest request to each member. Surveys share it, so that the load on a member
// does not depend on how many nodes ask for its report, or how often.
type relayFetches struct {
	mu sync.Mutex
	by map[lifecycle.NodeID]*relayFetch
}

// relayFetch is one request for a report. The result is written before done is closed.
type relayFetch struct {
	began  time.Duration
	done   chan struct{}
	report Report
	err    error
}

// fetchForRelay starts a request to a member, unless one has begun within relayAfter.
func (n *Node) fetchForRelay(ctx context.Context, id lifecycle.NodeID) *relayFetch {
	now, limit := n.Elapsed(), n.relayAfter()
	n.relays.mu.Lock()
	defer n.relays.mu.Unlock()
	maps.DeleteFunc(n.relays.by, func(_ lifecycle.NodeID, f *relayFetch) bool { return now-f.began >= limit })
	if f := n.relays.by[id]; f != nil {
		return f
	}
	if n.relays.by == nil {
		n.relays.by = map[lifecycle.NodeID]*relayFetch{}
	}
	f := &relayFetch{began: now, done: make(chan struct{})}
	n.relays.by[id] = f
	go func() {
		defer close(f.done)
		// Too short to count as a measurement of the link.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
		defer cancel()
		resp, err := n.askPeer(ctx, id, ConfirmReq{Network: true})
		f.report, f.err = resp.Report, err
	}()
	return f
}
