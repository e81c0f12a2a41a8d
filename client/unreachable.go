package client

import (
	"context"
	"sync/atomic"
	"time"
)

// A node that drops packets would use up a whole attempt. So if it has not accepted the connection after
// directTimeout, the client connects to the other nodes, and continues with the first that accepts. No
// request has been sent by then. The skipped node still gets its turn if the others fail.

// skipError ends an attempt in favor of the node at the base URL next.
type skipError struct{ next string }

func (*skipError) Error() string { return "it does not accept connections" }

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
// base does. It returns the context for the request, and a function to call after it.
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
	return context.WithValue(ctx, connectSignalKey{}, connected), timer.Stop
}
