package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// confirmationWindow spreads the confirmations of instances that were woken together, at 500 a second.
func (c *Client) confirmationWindow() time.Duration {
	const maxInstances = 10_000
	return time.Duration(min(max(c.fleetSize.Load(), 1), maxInstances)) * 2 * time.Millisecond
}

// quietPeriod lets the nodes send a change to the other instances before this one sends more requests.
func (c *Client) quietPeriod() time.Duration { return c.confirmationWindow() / 7 }

// allowBacklog lets a verifier's request wait behind those of its fleet, on a cluster that records them
// at a third of their rate. Moving to another node would only repeat the work, because all reports pass
// through the leader. A small fleet causes no backlog, so it still leaves a frozen node quickly.
func (c *Client) allowBacklog(cl *call) {
	if c.trips.isVerifier() {
		cl.backlog = 3 * c.confirmationWindow()
	}
}

// closeInLargeFleet closes the connection after a verifier's last request for some time. Thousands of idle
// connections would double a node's memory, and its garbage collections would delay signatures.
func (c *Client) closeInLargeFleet(cl *call) {
	const largeFleet = 1000
	if c.trips.isVerifier() && c.fleetSize.Load() >= largeFleet {
		cl.header.Set("Connection", "close")
	}
}

// pollBacklog returns how late the response to a verifier's poll may be. A fleet that abandoned late
// responses would add a handshake for each, and stay overloaded. Waiting also delays the failover from a frozen
// node, so it is long only while the fleet confirms a change that this instance has already received.
func (c *Client) pollBacklog() time.Duration {
	const confirmingWindows = 6
	window := c.confirmationWindow()
	if changed := c.trustSetChanged.Load(); changed != nil && time.Since(*changed) < confirmingWindows*window {
		return window
	}
	return 2 * c.quietPeriod()
}

// staysAtBusyNode makes a call wait for a busy node's Retry-After instead of trying the next node.
func staysAtBusyNode(cl *call) { cl.stays = true }

// busyRetries is how often a call tries one busy node, which may be the only one with a problem.
const busyRetries = 3

// tryUntilAdmitted is try for a call that stays at a busy node.
func (t *attempts) tryUntilAdmitted(ctx context.Context, base string) (r result) {
	for range busyRetries {
		r = t.try(ctx, base)
		if wire.CodeOf(r.err) != wire.Busy {
			return r
		}
		pause := r.after + rand.N(time.Second) // Retry-After has whole seconds
		if pause > time.Until(t.giveUp) || wait(ctx, pause) != nil {
			t.client.trips.failed(base)
			return result{err: t.noAnswerError(ctx)}
		}
	}
	return r
}
