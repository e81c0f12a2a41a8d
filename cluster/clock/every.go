package clock

import (
	"context"
	"iter"
	"time"
)

// UntilTick returns the time until the wall clock next reaches a multiple of interval. The
// result is positive and at most interval, whatever the wall clock shows.
//
// Periodic tasks wait for it so that they run together. On an idle node, waking the process
// costs far more than the tasks themselves.
func UntilTick(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(interval).Add(interval).Sub(now)
}

// Every yields at each tick of interval (see UntilTick) until ctx ends.
func Every(ctx context.Context, interval time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		tick := time.NewTimer(UntilTick(interval))
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if !yield(struct{}{}) {
				return
			}
			tick.Reset(UntilTick(interval))
		}
	}
}
