package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A node that does not respond is either stopped or behind a broken link. To find out which, a
// survey asks other nodes to fetch its report, as SWIM's indirect probes do.

// maxRelays limits how many nodes a survey asks to do so.
const maxRelays = 7

// relayAfter is how long a survey waits for direct responses before it asks for relayed ones, and
// how long a relay waits in turn. Both fit into the survey's round.
func (n *Node) relayAfter() time.Duration { return n.pace().round / 3 }

// chooseRelays returns the trusted nodes that have responded, voters first, and the members that
// have not.
func (n *Node) chooseRelays(members []*lifecycle.Node, answers map[lifecycle.NodeID]answer) (relays, missing []lifecycle.NodeID) {
	var replicas []lifecycle.NodeID
	for _, m := range members {
		switch a, done := answers[m.ID]; {
		case !done || a.err != nil:
			missing = append(missing, m.ID)
		case m.Distrusted():
		case m.Voter:
			relays = append(relays, m.ID)
		default:
			replicas = append(replicas, m.ID)
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	relays = append(relays, replicas...)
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
			resp, err := n.askPeer(ctx, relay, ConfirmReq{Relay: missing})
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
	// Too short to count as a measurement of the link.
	ctx, cancel := context.WithTimeout(ctx, n.relayAfter())
	defer cancel()
	var (
		asked sync.WaitGroup
		mu    sync.Mutex // protects reports
	)
	for _, m := range n.otherMembers() {
		if !slices.Contains(ids, m.ID) {
			continue
		}
		asked.Go(func() {
			resp, err := n.askPeer(ctx, m.ID, ConfirmReq{Network: true})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, resp.Report)
		})
	}
	asked.Wait()
	return reports
}
