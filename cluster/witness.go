package cluster

import (
	"context"
	"crypto/rand"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// witnessesNeeded is how many known voters must confirm that another node is eligible.
const witnessesNeeded = 2

// HandleMembers tells a node that is behind which members are eligible to lead. It sets only the
// fields that older releases accept.
func (n *Node) HandleMembers() map[lifecycle.NodeID]Seed {
	out := map[lifecycle.NodeID]Seed{}
	for id, s := range n.Members() {
		if !s.Ineligible {
			out[id] = Seed{Incarnation: s.Incarnation, Address: s.Address}
		}
	}
	// A demotion reaches Raft's configuration before the node table, and ends this node's campaigns.
	if n.raftStarted.Load() && !n.hasVote() {
		delete(out, n.ID)
	}
	return out
}

// testimony is a voter's list of eligible leaders.
type testimony struct {
	witness lifecycle.NodeID
	applied uint64 // the list is at least this recent
	members roster
	votes   bool // the witness is not on probation
}

// learnMembers asks the known voters who is eligible. Otherwise a node that was away while another
// one was promoted and elected would reject its leader forever.
func (n *Node) learnMembers(ctx context.Context) {
	known := n.leaderRoster(n.View())
	var witnesses []lifecycle.NodeID
	for id := range known {
		if id != n.ID && (known.eligible(id) || n.acceptedByOperator(id)) {
			witnesses = append(witnesses, id)
		}
	}
	needed := min(witnessesNeeded, len(witnesses))
	confirmations := map[raft.ServerID][]testimony{}
	testimonies := n.collectTestimony(ctx, witnesses)
	n.eligibility.setStalled(n.isStalled(known, testimonies), n.Elapsed())
	for _, t := range testimonies {
		for id, s := range t.members {
			switch {
			case s.Ineligible || id == n.ID:
			case n.acceptedByOperator(id):
				n.peers.addSeeds(roster{id: s})
			case known.eligible(id): // its incarnation may be new; it must still prove its key
				if id == t.witness {
					n.peers.addSeeds(roster{id: s})
				}
			case t.applied >= known.index(): // an older witness may have missed a quarantine
				server := serverID(id, s.Incarnation)
				confirmations[server] = append(confirmations[server], t)
			}
		}
	}
	addresses, witnessOf := map[lifecycle.NodeID]string{}, map[lifecycle.NodeID]lifecycle.NodeID{}
	for server, by := range confirmations {
		id := nodeOf(server)
		if len(by) < needed {
			addresses[id], witnessOf[id] = by[0].members[id].Address, by[0].witness
			continue
		}
		applied := by[0].applied
		for _, t := range by {
			applied = min(applied, t.applied)
		}
		n.peers.addSeeds(roster{id: by[0].members[id]})
		n.eligibility.confirm(id, applied)
	}
	n.eligibility.setAddresses(addresses)
	n.requestTransfers(ctx, witnessOf)
}

// requestTransfers asks each unconfirmed voter, in case it leads, to transfer leadership to its
// only witness. This node can follow that one, and then learns the rest from the log.
func (n *Node) requestTransfers(ctx context.Context, witnessOf map[lifecycle.NodeID]lifecycle.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	var wg sync.WaitGroup
	for id, witness := range witnessOf {
		wg.Go(func() {
			_, err := n.Peers.ReadIndex(ctx, id, ReadIndexReq{Nonce: rand.Text(), Report: n.report(), TransferTo: witness})
			n.Logger.Warn("only one known voter confirms a new voter: requested a leadership transfer", "voter", string(id), "to", witness.Short(), "err", err)
		})
	}
	wg.Wait()
}

// collectTestimony queries the witnesses concurrently and omits those that do not respond.
func (n *Node) collectTestimony(ctx context.Context, witnesses []lifecycle.NodeID) (out []testimony) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.pace().round)
	defer cancel()
	var (
		wg sync.WaitGroup
		mu sync.Mutex // protects out
	)
	for _, id := range witnesses {
		wg.Go(func() {
			report, err := n.askReport(ctx, id)
			if err != nil {
				return
			}
			members, err := n.Peers.Members(ctx, id)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out = append(out, testimony{witness: id, applied: report.Index, members: members, votes: report.Probation == ""})
		})
	}
	wg.Wait()
	return out
}
