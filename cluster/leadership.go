package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// leadership publishes who leads.
type leadership struct {
	mu      sync.Mutex
	now     ledger.Leadership
	changed chan struct{}
}

func newLeadership() *leadership { return &leadership{changed: make(chan struct{})} }

func (l *leadership) set(now ledger.Leadership) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.now == now {
		return false
	}
	l.now = now
	close(l.changed)
	l.changed = make(chan struct{})
	return true
}

// Leadership returns who leads, as far as this node knows.
func (n *Node) Leadership() ledger.Leadership {
	n.lead.mu.Lock()
	defer n.lead.mu.Unlock()
	return n.lead.now
}

// LeadershipChanged returns a channel that closes at the next change.
func (n *Node) LeadershipChanged() <-chan struct{} {
	n.lead.mu.Lock()
	defer n.lead.mu.Unlock()
	return n.lead.changed
}

// watchLeadership follows Raft's observations. The ticker finds changes that Raft dropped
// because the channel was full.
func (n *Node) watchLeadership(ctx context.Context) {
	seen := make(chan raft.Observation, 16)
	o := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	n.raft.RegisterObserver(o)
	defer n.raft.DeregisterObserver(o)
	for {
		n.observe()
		n.links.noticePause(n.Elapsed(), n.RaftTimeout)
		select {
		case <-ctx.Done():
			n.lead.set(ledger.Leadership{})
			return
		case <-seen:
		case <-time.After(clock.UntilTick(n.RaftTimeout / 5)):
		}
	}
}

// observe reads Raft's state. A new leader becomes Ready when a Barrier of its term has
// been applied here, because then all earlier entries have been applied too.
func (n *Node) observe() {
	now := ledger.Leadership{Term: n.raft.CurrentTerm(), Self: n.raft.State() == raft.Leader}
	if now.Self {
		n.leaseGrants.elected(now.Term, n.Clock())
	}
	_, id := n.raft.LeaderWithID()
	now.Leader = nodeOf(id)
	if now.Self {
		now.Leader = n.ID
		before := n.Leadership()
		now.Ready = before.Self && before.Ready && before.Term == now.Term
	}
	if n.lead.set(now) {
		n.Logger.Info("leadership", "node", n.ID.Short(), "leader", now.Leader.Short(), "term", now.Term, "self", now.Self)
	}
	if now.Self && !now.Ready {
		n.becomeReady(now.Term)
	}
}

// candidateWithLeader reports whether Raft is a candidate although it knows a leader, and its term.
func (n *Node) candidateWithLeader() (term uint64, ok bool) {
	if !n.raftStarted.Load() {
		return 0, false
	}
	term = n.raft.CurrentTerm() // first, so that Raft ignores the result after a later election
	_, leader := n.raft.LeaderWithID()
	return term, leader != "" && n.raft.State() == raft.Candidate
}

func (n *Node) becomeReady(term uint64) {
	if err := n.raft.Barrier(10 * time.Second).Error(); err != nil {
		return // deposed or stopping; the next observation will show it
	}
	if n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term {
		return
	}
	n.peers.forget(n.Elapsed())
	n.lead.set(ledger.Leadership{Leader: n.ID, Self: true, Ready: true, Term: term})
	n.Logger.Info("ready to lead", "node", n.ID.Short(), "term", term, "index", n.fsm.Position().Index)
}

// catchUpClock moves the cluster's clock forward if it is so far behind that ordinary
// commands would be refused, after a long stop of the whole cluster. With signed changes, it also
// keeps the clock from reaching its limit.
func (n *Node) catchUpClock() {
	v := n.View()
	wall := lifecycle.Instant(n.Wall().UnixMilli())
	if limit := v.ClockLimit(); limit != 0 {
		if wall > limit.Add(-state.ClockWindow/2) {
			n.advanceSignedClock(v, wall)
		}
		return
	}
	if v.Cluster() == nil || wall < v.Clock().Add(state.MaxClockStep/2) {
		return
	}
	c := &command.AdvanceClock{Readings: []command.ClockReading{{Node: n.ID, At: wall}}}
	voters := n.voters()
	for _, r := range n.peers.reports(n.Elapsed(), n.Wall()) {
		if r.Node != n.ID && r.AgeMS < 2000 && slices.Contains(voters, r.Node) {
			c.Readings = append(c.Readings, command.ClockReading{Node: r.Node, At: wall + lifecycle.Instant(r.OffsetMS)})
		}
	}
	if 2*len(c.Readings) <= len(voters) {
		return
	}
	n.proposeSystem(c)
}

// proposeSystem proposes a command of the cluster itself. After a failure the next tick
// tries again. It reports whether the command needs no further attempt.
func (n *Node) proposeSystem(body command.Body, signatures ...[]byte) bool {
	cmd := &command.Command{Body: body, Header: command.Header{At: lifecycle.Instant(n.Wall().UnixMilli()), Actor: "system", Node: n.ID, Signatures: signatures}}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	o, err := n.Propose(ctx, cmd)
	if err == nil && o.Code == state.AlreadyExists {
		return true // another proposal has done it
	}
	if err == nil {
		err = o.Err()
	}
	if err != nil {
		n.Logger.Debug("propose for the cluster", "kind", body.Kind().String(), "err", err)
	}
	return err == nil
}
