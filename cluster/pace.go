package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// pace has the time limits that depend on the distance between the nodes. They decide how soon
// a failure is noticed, and nothing else: the proof in package lease needs none of them.
//
// The time after which a leader without a quorum steps down is not among them. It is
// Config.RaftTimeout with every timing profile, because a node on probation relies on it.
type pace struct {
	follow time.Duration // without a word from the leader, until a follower asks for votes
	round  time.Duration // for one exchange with another node
}

// pace returns the limits for the timing profile of the cluster.
func (n *Node) pace() pace {
	if n.isFar() {
		return pace{follow: n.RaftTimeout + n.RaftTimeout/2, round: 2 * roundTimeout}
	}
	return pace{follow: n.RaftTimeout, round: roundTimeout}
}

func (n *Node) isFar() bool {
	c := n.View().Cluster()
	return c != nil && c.Settings.Timing == lifecycle.TimingWAN
}

// followPace gives Raft the timeouts of the cluster's timing profile if it has others.
func (n *Node) followPace() {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	now, want := n.raft.ReloadableConfig(), n.pace().follow
	if n.isFar() {
		want += time.Duration(n.turn()) * n.RaftTimeout * 3 / 10
	}
	if now.ElectionTimeout == want {
		return
	}
	now.HeartbeatTimeout, now.ElectionTimeout = want, want
	if err := n.raft.ReloadConfig(now); err != nil {
		n.Logger.Error("change the timeouts of raft", "node", n.ID.Short(), "err", err)
		return
	}
	n.Logger.Info("the timing profile has changed", "node", n.ID.Short(), "heartbeat_timeout", want)
}

// turn returns the place of this node in the order of the voters.
func (n *Node) turn() int {
	voters := n.voters()
	slices.Sort(voters)
	return max(0, slices.Index(voters, n.ID))
}

// watchLeader makes elections over long links predictable, so that they end before the leases.
// By itself Raft looks at random times whether the leader is silent, so a follower notices that after
// one to three timeouts. A vote fails until a majority has noticed, and also if two nodes ask at the
// same time. Here Raft looks as soon as the timeout is over, and the timeouts of two nodes differ by
// more than a round trip. So the node that completes the majority is elected at its first attempt.
func (n *Node) watchLeader(ctx context.Context) {
	for range clock.Every(ctx, n.RaftTimeout/20) {
		if !n.waitUntilFar(ctx) {
			return
		}
		p := n.freshest.Load()
		if p == nil || n.Elapsed()-p.begun < n.RaftTimeout || n.Leadership().Self {
			continue
		}
		n.reloading.Lock()
		c := n.raft.ReloadableConfig()
		if c.ElectionTimeout <= n.RaftTimeout {
			n.reloading.Unlock()
			continue // followPace is about to change it
		}
		c.HeartbeatTimeout = c.ElectionTimeout
		err := n.raft.ReloadConfig(c)
		if c.HeartbeatTimeout -= time.Millisecond; err == nil {
			err = n.raft.ReloadConfig(c) // Raft looks when this timeout becomes shorter
		}
		n.reloading.Unlock()
		if err != nil {
			n.Logger.Error("have raft look for the leader", "node", n.ID.Short(), "err", err)
		}
	}
}

// waitUntilFar blocks until the cluster has the WAN timing profile. It returns false if ctx ends first.
func (n *Node) waitUntilFar(ctx context.Context) bool {
	for {
		changed := n.fsm.Changed(n.fsm.Position().Index)
		if n.isFar() {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}

// whenReady returns the leadership of this node once it is Ready. A node that has just been
// elected is Ready in a moment, and a second question would take another round trip.
func (n *Node) whenReady(ctx context.Context) ledger.Leadership {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round/2)
	defer cancel()
	for {
		moved := n.LeadershipChanged()
		lead := n.Leadership()
		if !lead.Self || lead.Ready {
			return lead
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return lead
		}
	}
}
