package acme

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
)

// Bounds of how many certificates a node makes for ACME clients at the same time.
const (
	fewTurns  = 4
	manyTurns = 64
)

// turns limits that number. When all clients renew at once, the log can answer so late that the
// time for a certificate is over: it was signed in vain, and is signed again. Then the number
// is halved, and grows slowly while nothing comes too late, as the window of a TCP connection.
type turns struct {
	mu      sync.Mutex      // guards the fields below
	limit   float64         // 0 = manyTurns, of a node that has just started
	taken   int             // turns that have not ended
	waiting []chan struct{} // the first comes next; closed when it has its turn
	halved  time.Time
}

// take waits for a turn, for some time at most.
func (t *turns) take(ctx context.Context, limit time.Duration) error {
	defer requesttime.Begin(ctx, requesttime.Queue).End()
	t.mu.Lock()
	if t.limit == 0 {
		t.limit = manyTurns
	}
	mine := make(chan struct{})
	t.waiting = append(t.waiting, mine)
	t.admit()
	t.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-mine:
		return nil
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, c := range t.waiting {
		if c == mine {
			t.waiting = append(t.waiting[:i:i], t.waiting[i+1:]...)
			return fmt.Errorf("%w: %d certificates are asked for before this one", ledger.ErrBusy, i+t.taken)
		}
	}
	return nil // it came at the same moment
}

// admit lets the first begin who wait. The caller holds mu.
func (t *turns) admit() {
	for len(t.waiting) > 0 && t.taken < int(t.limit) {
		close(t.waiting[0])
		t.waiting = t.waiting[1:]
		t.taken++
	}
}

// end ends a turn. A certificate that was made lets the number grow.
func (t *turns) end(made bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.taken--
	if made {
		t.limit = math.Min(manyTurns, t.limit+1/t.limit)
	}
	t.admit()
}

// late halves the number, because an attempt that began at the given time was in vain. Attempts
// from before the last time say nothing new.
func (t *turns) late(began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if began.After(t.halved) {
		t.limit, t.halved = math.Max(fewTurns, t.limit/2), time.Now()
	}
}
