//go:build unix

package remote

import (
	"context"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/hsm/softkey"
)

// inside is a "process" of this one: the server side in goroutines, which a test can look
// into, over a real pair of sockets.
type inside struct {
	conn  *socket
	store *gated
	ended chan struct{}
	once  sync.Once
	code  int
}

// startInside starts them over a software key store. before is asked before the key store
// opens, and may fail it or end the process.
func startInside(made func(*inside), before func(*inside, hsm.Config) error) starter {
	return func() (process, *socket, error) {
		ours, theirs, err := socketPair()
		if err != nil {
			return nil, nil, err
		}
		defer theirs.Close()
		fd, err := syscall.Dup(int(theirs.Fd()))
		if err != nil {
			return nil, nil, err
		}
		conn, err := newSocket(fd)
		if err != nil {
			return nil, nil, err
		}
		p := &inside{conn: conn, ended: make(chan struct{})}
		if made != nil {
			made(p)
		}
		go serve(p.conn, func(ctx context.Context, c hsm.Config, log *slog.Logger) (hsm.KeyStore, error) {
			if before != nil {
				if err := before(p, c); err != nil {
					return nil, err
				}
			}
			store, err := softkey.Open(ctx, c, log)
			if err != nil {
				return nil, err
			}
			c = c.WithDefaults()
			p.store = &gated{Store: store, slots: make(chan struct{}, c.Concurrency), queue: make(chan struct{}, c.Concurrency+c.QueueMax)}
			return p.store, nil
		}, p.exit)
		return p, ours, nil
	}
}

func (p *inside) exit(code int) {
	p.once.Do(func() {
		p.code = code
		_ = p.conn.Close() // the peer may have done so
		if p.store != nil {
			_ = p.store.Close() // as the end of a process does
		}
		close(p.ended)
	})
}

func (p *inside) kill() { p.exit(137) }

func (p *inside) wait() string {
	<-p.ended
	return "the process inside ended"
}

// gated is a software key store in front of which calls queue as in front of a device.
type gated struct {
	*softkey.Store
	slots, queue chan struct{}
}

func (g *gated) Sign(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	select {
	case g.queue <- struct{}{}:
	default:
		return nil, hsm.ErrBusy
	}
	defer func() { <-g.queue }()
	select {
	case g.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, &lateError{ctx.Err()}
	}
	defer func() { <-g.slots }()
	return g.Store.Sign(ctx, ref, input)
}

type lateError struct{ cause error }

func (e *lateError) Error() string   { return "deadline passed in the queue" }
func (e *lateError) Unwrap() []error { return []error{hsm.ErrBusy, e.cause} }

func (g *gated) hold() (release func()) {
	for range cap(g.slots) {
		g.slots <- struct{}{}
	}
	return func() {
		for range cap(g.slots) {
			<-g.slots
		}
	}
}

// openInside opens a key store and gives its latest "process" to now.
func openInside(t testing.TB, c hsm.Config, now func(*inside)) *Store {
	t.Helper()
	s, err := open(hsmtest.Context(t), c, startInside(now, nil), false, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// withLongGrace makes a canceled call wait for the driver's response on a slow machine too.
func withLongGrace(s *Store) *Store {
	s.session.Load().grace = time.Minute
	return s
}

func TestConformance(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		c := hsmtest.SoftConfig(t)
		var now *inside
		return hsmtest.Factory{
			Open: func(t testing.TB, change func(*hsm.Config)) hsm.KeyStore {
				c := c
				if change != nil {
					change(&c)
				}
				return withLongGrace(openInside(t, c, func(p *inside) { now = p }))
			},
			Hold: func(testing.TB, hsm.KeyStore) func() { return now.store.hold() },
		}
	})
}
