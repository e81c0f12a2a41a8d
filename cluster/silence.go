package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const silenceProbeInterval = 10 * time.Second

// silence records which voters do not respond to this node. Followers normally learn about each
// other only from the leader, whose reports must not decide who loses a vote.
type silence struct {
	mu    sync.Mutex
	since map[lifecycle.NodeID]time.Duration // Elapsed time of the first of the consecutive failed probes
}

func (s *silence) longEnough(id lifecycle.NodeID, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, silent := s.since[id]
	return silent && now-since >= ledger.MaxVoterSilence
}

// update records the voters whose probes failed, and resets all others.
func (s *silence) update(failed []lifecycle.NodeID, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := make(map[lifecycle.NodeID]time.Duration, len(failed))
	for _, id := range failed {
		next[id] = now
		if since, ok := s.since[id]; ok {
			next[id] = since
		}
	}
	s.since = next
}

// watchSilence probes the other voters while this node may be asked to sign the move of a vote.
func (n *Node) watchSilence(ctx context.Context) {
	for range clock.Every(ctx, silenceProbeInterval) {
		var failed []lifecycle.NodeID
		if v := n.View(); n.maySignVoteMove(v) {
			failed = n.probeVoters(ctx, v)
		}
		n.silence.update(failed, n.Elapsed())
	}
}

func (n *Node) maySignVoteMove(v *state.View) bool {
	c, self := v.Cluster(), v.Node(n.ID)
	return c != nil && c.Settings.RequiresSignatures() && self != nil && self.Voter &&
		slices.ContainsFunc(v.Nodes(), func(m *lifecycle.Node) bool { return m.Vote == lifecycle.VoteSpare && m.Status != lifecycle.Removed })
}

// probeVoters returns the other voters that do not respond. A drained voter is expected to be down.
func (n *Node) probeVoters(ctx context.Context, v *state.View) (failed []lifecycle.NodeID) {
	for id, response := range n.survey.ask(ctx, n) {
		if row := v.Node(id); response.err != nil && row != nil && row.Voter && row.DrainedUntil == 0 {
			failed = append(failed, id)
		}
	}
	return failed
}
