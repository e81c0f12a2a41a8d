package api

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// confirmationSlots is how many confirmations of one consumer a node records or relays at once. It
	// allows 500 a second between regions, and a follower can keep that many connections to the leader.
	confirmationSlots = 256
	// confirmationQueueTimeout applies on a follower and again on the leader. Agents send their
	// report to another node after 10 s.
	confirmationQueueTimeout = 3 * time.Second

	retrySpreadPerWaiter = 10 * time.Millisecond
	maxRetrySpread       = 14 * time.Second
)

// admitConfirmation waits in the consumer's queue. A refusal precedes the relay and the check of the
// challenge, so the agent can send the same request again.
func (c *call) admitConfirmation() (release func(), err error) {
	cred, err := c.credential()
	if err != nil {
		return nil, err
	}
	// The credential selects the queue, so that no caller can fill another's. Those that this node cannot
	// authenticate share one, because its state may be outdated and only the leader decides.
	var principal string
	if caller, err := authority.Authenticate(c.Service.View(), cred, c.Clock()); err == nil {
		principal = caller.Principal
		c.authenticated = true
	}
	release, err = c.confirmations.Acquire(c.r.Context(), principal)
	if err == nil {
		return release, nil
	}
	c.refusedConfirmations.Observe(http.StatusServiceUnavailable, time.Since(c.began))
	spread := min(time.Duration(c.confirmations.Waiting(principal))*retrySpreadPerWaiter, maxRetrySpread)
	busy := wire.Errorf(wire.Busy, "too many reports of this consumer are queued: nothing was recorded")
	busy.After = time.Second + rand.N(spread+1)
	return nil, busy.WithHint("send the report to the same node after the time in Retry-After")
}
