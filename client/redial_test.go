package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRedialing(t *testing.T) {
	const dead = time.Hour
	for name, c := range map[string]struct {
		delays []time.Duration // of the attempts; later ones are dead
		took   time.Duration
		err    error
	}{
		"near":          {delays: []time.Duration{time.Millisecond}, took: time.Millisecond},
		"far":           {delays: []time.Duration{800 * time.Millisecond, 800 * time.Millisecond}, took: 800 * time.Millisecond},
		"dead backends": {delays: []time.Duration{dead, dead, 0}, took: 2 * redialAfter},
		"all dead":      {took: dialTimeout, err: context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			var attempts atomic.Int64
			dial := redialing(func(ctx context.Context, _, _ string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, dialTimeout)
				defer cancel()
				delay := dead
				if i := int(attempts.Add(1)) - 1; i < len(c.delays) {
					delay = c.delays[i]
				}
				if err := wait(ctx, delay); err != nil {
					return nil, err
				}
				conn, _ := net.Pipe()
				return conn, nil
			})
			began := time.Now()
			if _, err := dial(t.Context(), "tcp", "service.test:7600"); !errors.Is(err, c.err) || time.Since(began) != c.took {
				t.Errorf("%s: got %v after %s, want %v after %s", name, err, time.Since(began), c.err, c.took)
			}
		})
	}
}
