package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A node that receives the leader's heartbeats may still be unable to connect to it. Such a node must
// refer its callers to others, like one that has no leader.

const (
	// leaderProbeTimeout is shorter than the time that the SDK gives one attempt at a change.
	leaderProbeTimeout = time.Second
	leaderSuccessTTL   = time.Second
	leaderFailureTTL   = 10 * time.Second
)

// leaderLink records how recent requests to the leader's API port have ended.
type leaderLink struct {
	mu               sync.Mutex
	workedAt, lostAt time.Time
}

func (l *leaderLink) record(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.workedAt = time.Now()
	} else {
		l.lostAt = time.Now()
	}
}

// recent reports whether a request has just succeeded, and whether the latest one has failed.
func (l *leaderLink) recent() (worked, failed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.workedAt) < leaderSuccessTTL, l.lostAt.After(l.workedAt) && time.Since(l.lostAt) < leaderFailureTTL
}

// isStale reports whether no leader has confirmed this node's state lately. It does not wait.
func (c *call) isStale() bool {
	_, err := c.Service.Ledger().Read(c.r.Context(), ledger.Freshness{Level: ledger.Bounded})
	return errors.Is(err, ledger.ErrStale)
}

// mayNotReachLeader reports whether there is a reason to doubt that this node can connect to the leader.
func (c *call) mayNotReachLeader() bool {
	worked, failed := c.leaderLink.recent()
	return !worked && (failed || c.isStale())
}

// reachesLeader reports whether the leader's API port responds. Unlike a relayed change that gets no
// response, a probe leaves no doubt that nothing was done.
func (c *call) reachesLeader(leader *lifecycle.Node) bool {
	ctx, cancel := context.WithTimeout(c.r.Context(), leaderProbeTimeout)
	defer cancel()
	err := c.probeMember(ctx, leader.Addrs.API)
	c.leaderLink.record(err)
	return err == nil
}
