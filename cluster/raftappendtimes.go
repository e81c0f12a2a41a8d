package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// appendTiming is how long a follower took to respond to entries: a round trip and its sync.
type appendTiming struct {
	sent   time.Time // zero = there is no such request
	took   time.Duration
	stored bool // the follower confirmed the entries
}

// appendTimes has the last two timings of each follower. It is safe for concurrent use.
type appendTimes struct {
	mu sync.Mutex
	by map[raft.ServerID][2]appendTiming // the newest is first
}

// record notes a request that has just ended. Requests without entries need no disk, and are ignored.
func (a *appendTimes) record(follower raft.ServerID, request *raft.AppendEntriesRequest, sent time.Time, stored bool) {
	if len(request.Entries) == 0 {
		return
	}
	timing := appendTiming{sent: sent, took: time.Since(sent), stored: stored}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.by == nil {
		a.by = map[raft.ServerID][2]appendTiming{}
	}
	a.by[follower] = [2]appendTiming{timing, a.by[follower][0]}
}

// worstSince combines a follower's last two timings, as far as they were sent at or after since. It
// returns false if there is none.
func (a *appendTimes) worstSince(follower raft.ServerID, since time.Time) (worst appendTiming, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	newest, previous := a.by[follower][0], a.by[follower][1]
	if newest.sent.Before(since) {
		return appendTiming{}, false
	}
	if !previous.sent.Before(since) {
		newest.took = max(newest.took, previous.took)
		newest.stored = newest.stored && previous.stored
	}
	return newest, true
}

// timedTransport is the Transport that a node gives to Raft.
type timedTransport struct{ *Transport }

// Raft uses these optional interfaces only if its transport has them.
var (
	_ raft.WithClose   = timedTransport{}
	_ raft.WithPreVote = timedTransport{}
)

// AppendEntries sends a request outside a pipeline, and times it.
func (t timedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	t.appends.record(id, args, sent, err == nil && resp.Success)
	return err
}
