// Package background has what the loops in the background of a node or an agent share.
package background

import (
	"context"
	"time"
)

// Sleep returns when d has passed or when ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	if d > 0 {
		Wait(ctx, d)
	}
}

// Wait returns when d has passed, when one of at most two channels wakes it, or when ctx ends.
// It reports whether a channel woke it. A nil channel never does.
func Wait(ctx context.Context, d time.Duration, wake ...<-chan struct{}) (woken bool) {
	var by [2]<-chan struct{}
	copy(by[:], wake)
	select {
	case <-by[0]:
	case <-by[1]:
	case <-time.After(d):
		return false
	case <-ctx.Done():
		return false
	}
	return true
}
