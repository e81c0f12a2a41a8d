package client

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

// A node that drops packets would use up a whole attempt. So if it has not accepted the connection after
// directTimeout, the client connects to the other nodes, and continues with the first that accepts. No
// request has been sent by then. The skipped node still gets its turn if the others fail.

// skipError ends an attempt in favor of the node at the base URL next.
type skipError struct{ next string }

func (*skipError) Error() string { return "it does not accept connections" }

// errNoneAccepts ends an attempt when the call's patience is over, and no remaining node has accepted a
// connection. Behind a partition, each of them would otherwise use up a dial timeout.
var errNoneAccepts = errors.New("it does not accept connections")

// minConnectWait is how long the remaining nodes have even then.
const minConnectWait = 3 * directTimeout

// isImpatient reports whether the next attempt may end with errNoneAccepts. A redirect may not, nor may
// an attempt among nodes that a tunnel might reach.
func (t *attempts) isImpatient() bool {
	referred := func(base string) bool { return t.client.referrer(hostOf(base)) != "" }
	return len(t.others) > 0 && t.patienceApplies() && !slices.ContainsFunc(t.others, referred)
}

type connectSignalKey struct{}

// signalConnected reports to skipIfUnreachable that the node has accepted a connection. A slow
// handshake is no reason to skip it, because a busy node queues them.
func signalConnected(ctx context.Context) {
	if connected, _ := ctx.Value(connectSignalKey{}).(*atomic.Bool); connected != nil {
		connected.Store(true)
	}
}

// withoutConnectSignal returns the context for a connection to another node than the attempt's.
func withoutConnectSignal(ctx context.Context) context.Context {
	return context.WithValue(ctx, connectSignalKey{}, nil)
}

// skipIfUnreachable calls cancel with a *skipError if one of t.others accepts a connection before
// base does, or with errNoneAccepts. It returns the context for the request, and a function to call after it.
func (t *attempts) skipIfUnreachable(ctx context.Context, base string, cancel context.CancelCauseFunc) (_ context.Context, stop func() bool) {
	connected, others, dial := new(atomic.Bool), t.others, t.client.trips.dial
	timer := time.AfterFunc(directTimeout, func() {
		for _, other := range others {
			if other == base || connected.Load() {
				continue
			}
			go func() {
				conn, err := dial(ctx, "tcp", hostOf(other))
				if err != nil {
					return
				}
				_ = conn.Close() // it has shown that the node is reachable
				if !connected.Load() {
					cancel(&skipError{next: other})
				}
			}()
		}
	})
	stop = timer.Stop
	if t.isImpatient() {
		giveUp := time.AfterFunc(max(t.call.patience-time.Since(t.began), minConnectWait), func() {
			if !connected.Load() {
				cancel(errNoneAccepts)
			}
		})
		stop = func() bool {
			giveUp.Stop()
			return timer.Stop()
		}
	}
	return context.WithValue(ctx, connectSignalKey{}, connected), stop
}
