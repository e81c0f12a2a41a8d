package client

import (
	"context"
	"net"
	"time"
)

// redialAfter is how long a connection attempt may stay unanswered before another one starts.
const redialAfter = 500 * time.Millisecond

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// redialing returns a dialFunc that overlaps attempts, and returns the result of the first that ends.
// A load balancer such as a Kubernetes Service chooses a backend once per connection, so TCP's own
// retransmissions all go to the same dead one. Earlier attempts continue, because the node may only
// be far away. dial must have a timeout.
func redialing(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		type attempt struct {
			conn net.Conn
			err  error
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		first, returned := make(chan attempt), make(chan struct{})
		defer close(returned)
		for {
			go func() {
				conn, err := dial(ctx, network, addr)
				select {
				case first <- attempt{conn, err}:
				case <-returned:
					if err == nil {
						_ = conn.Close() // another attempt was faster
					}
				}
			}()
			select {
			case a := <-first:
				return a.conn, a.err
			case <-time.After(redialAfter):
			}
		}
	}
}
