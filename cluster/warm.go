package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Nodes only talk to their leader. After it fails, each message of an election, and the first
// exchange with the next leader, would begin with a new connection: three round trips instead
// of one. So every node keeps connections to all voters open, and measures the round trip.
const (
	warmEvery   = 15 * time.Second // less than the idle timeouts of firewalls and of the peer server
	warmSoon    = 2 * time.Second  // while a voter has not been measured, or a link is suspect
	warmStreams = 2                // Raft uses so many to a follower at the same time
)

// trips are the last few round trips to each other voter. The shortest is the one that the link
// needs: a busy machine makes the others longer.
type trips struct {
	mu sync.Mutex
	by map[lifecycle.NodeID][]time.Duration
}

const tripsKept = 8 // of the last minute

func (t *trips) note(id lifecycle.NodeID, trip time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.by == nil {
		t.by = map[lifecycle.NodeID][]time.Duration{}
	}
	all := append(t.by[id], trip)
	t.by[id] = all[max(0, len(all)-tripsKept):]
}

// RoundTrips returns the round trips to the other voters, as far as they are known.
func (n *Node) RoundTrips() map[lifecycle.NodeID]time.Duration {
	out := map[lifecycle.NodeID]time.Duration{}
	n.trips.mu.Lock()
	defer n.trips.mu.Unlock()
	for _, id := range n.voters() {
		if all := n.trips.by[id]; len(all) > 0 && id != n.ID {
			out[id] = slices.Min(all)
		}
	}
	return out
}

// keepWarm keeps the connections to all voters open. In between, it probes only links that are suspect.
func (n *Node) keepWarm(ctx context.Context) {
	var warming sync.WaitGroup
	defer warming.Wait()
	due := time.After(n.RefreshEvery) // the first members are known soon
	var recheck <-chan time.Time      // nil while nothing is suspect
	for {
		changed := n.LeadershipChanged()
		if recheck == nil && len(n.suspects()) > 0 {
			recheck = time.After(warmSoon)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-n.links.suspect:
		case <-recheck:
			recheck = nil
			n.probeSuspects(ctx)
		case <-due:
			due = time.After(warmEvery)
			n.warmVoters(ctx, &warming)
			if len(n.RoundTrips()) < len(n.voters())-1 {
				due = time.After(warmSoon) // a new member, perhaps
			}
		}
	}
}

// suspects returns the peers whose links need a probe soon. Without a leader, that includes all voters.
func (n *Node) suspects() []lifecycle.NodeID {
	ids := n.links.suspects(n.Elapsed(), n.Member)
	if n.Leadership().Leader == "" {
		ids = append(ids, n.voters()...)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id lifecycle.NodeID) bool { return id == n.ID })
}

func (n *Node) probeSuspects(ctx context.Context) {
	var all sync.WaitGroup
	for _, id := range n.suspects() {
		all.Go(func() { n.checkLink(ctx, id) })
	}
	all.Wait()
}

// checkLink returns the duration of a request to a peer, or false if it failed. It retries a first
// failure at once, because only two failures show that a link is down.
func (n *Node) checkLink(ctx context.Context, id lifecycle.NodeID) (trip time.Duration, ok bool) {
	for range 2 {
		failures := n.links.failures(id)
		within, cancel := context.WithTimeout(ctx, n.pace().round)
		began := n.Elapsed()
		_, err := n.probe(within, id, failures > 0) // to tell a flap from a restart
		cancel()
		if err == nil {
			return n.Elapsed() - began, true
		}
		if failures > 0 {
			break
		}
	}
	return 0, false
}

// warmVoters measures the round trip to each voter. The second request over an open connection
// takes one round trip. Raft's connections have a long timeout, so they are used in the background.
func (n *Node) warmVoters(ctx context.Context, background *sync.WaitGroup) {
	var all sync.WaitGroup
	for _, server := range n.voterServers() {
		if server == n.serverID {
			continue
		}
		all.Go(func() {
			for range 2 {
				trip, ok := n.checkLink(ctx, nodeOf(server))
				if !ok {
					return
				}
				n.trips.note(nodeOf(server), trip)
			}
			background.Go(func() { n.warmRaft(server) })
		})
	}
	all.Wait()
}

// warmRaft uses Raft's connections to a voter.
func (n *Node) warmRaft(server raft.ServerID) {
	id := nodeOf(server)
	if !n.hasVote() {
		return
	}
	var streams sync.WaitGroup
	for range warmStreams {
		streams.Go(func() {
			if err := n.transport.warm(server); err != nil {
				n.Logger.Debug("keep a raft connection open", "node", n.ID.Short(), "to", id.Short(), "err", err)
			}
		})
	}
	streams.Wait()
}

func (n *Node) hasVote() bool { return slices.Contains(n.voterServers(), n.serverID) }

// warm sends a message without any effect over a connection of Raft, which then stays open:
// AppendEntries of term 0, in which nobody leads.
func (t *Transport) warm(to raft.ServerID) error {
	self := t.EncodePeer(t.config.Local, t.config.Address)
	ping := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.config.Local), Addr: self}, Leader: self}
	return t.NetworkTransport.AppendEntries(to, "", ping, new(raft.AppendEntriesResponse))
}

// isWarming reports whether a message only keeps a connection open. It is answered without Raft,
// which would take its sender for the leader if it knew of no term yet.
func isWarming(command any) bool {
	a, ok := command.(*raft.AppendEntriesRequest)
	return ok && a.Term == 0
}
