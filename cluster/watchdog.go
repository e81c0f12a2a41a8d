package cluster

import (
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
)

// StoreLimit is the longest time for one call to the Raft log or stable store. A leader
// with a hanging disk would lead for ever (hashicorp/raft #503), because heartbeats need no
// disk. Only the end of its process lets another node lead.
const StoreLimit = 5 * time.Second

const (
	// busyDelay is the wait for a CPU above which the process counts as busy. With shorter waits, a
	// call can be scheduled a hundred times within StoreLimit.
	busyDelay = StoreLimit / 100
	// busyFactor is how many times longer a call may take while the process is busy.
	busyFactor = 6
	// longCallFactor is how many times longer a call with several syncs may take.
	longCallFactor = 3
)

// Watchdog ends the process if a store call hangs. A call into a blocked kernel cannot be
// interrupted.
//
// The watchdog only counts time while it runs itself: each check adds at most twice its
// interval. So a stopped process or a paused virtual machine is not mistaken for a slow
// disk.
//
// In a busy process, a call waits for a CPU after each disk operation. The watchdog waits in the
// same run queue before each check, and divides the elapsed time by busyFactor if that wait was
// long. Every check adds some time, so load delays the detection of a hung disk but cannot prevent it.
type Watchdog struct {
	limit    time.Duration
	interval time.Duration
	now      func() time.Time
	exit     func(reason string)
	yield    func() // runtime.Gosched outside tests

	mu      sync.Mutex // protects the fields below
	watched time.Duration
	lookAt  time.Time
	calls   map[uint64]storeCall
	nextID  uint64
	fired   bool

	began  time.Time
	due    time.Time     // of the next check; zero unless the watchdog is running
	waited time.Duration // the total delay of all checks

	stop chan struct{}
	done chan struct{}
}

type storeCall struct {
	name  string
	since time.Duration // as measured by watched
	limit time.Duration
}

// NewWatchdog makes a watchdog that calls exit, once, if a call takes longer than limit.
// now is time.Now outside tests.
func NewWatchdog(limit time.Duration, now func() time.Time, exit func(reason string)) *Watchdog {
	return &Watchdog{
		limit:    limit,
		interval: limit / 20,
		now:      now,
		exit:     exit,
		yield:    runtime.Gosched,
		lookAt:   now(),
		began:    time.Now(),
		calls:    map[uint64]storeCall{},
		stop:     make(chan struct{}),
		done:     make(chan struct{}),
	}
}

// Begin records the start of a call. Pass its result to End.
func (w *Watchdog) Begin(name string) uint64 { return w.begin(name, w.limit) }

// beginLong is Begin for a call with several syncs, which must not make a slow disk look hung. If the
// disk of a leader hangs meanwhile, its next entry usually ends the process within the shorter limit.
func (w *Watchdog) beginLong(name string) uint64 { return w.begin(name, longCallFactor*w.limit) }

func (w *Watchdog) begin(name string, limit time.Duration) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextID++
	w.calls[w.nextID] = storeCall{name, w.watched, limit}
	return w.nextID
}

// End records the end of a call.
func (w *Watchdog) End(id uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.calls, id)
}

// Look updates the time, and calls exit if a call has taken too long.
func (w *Watchdog) Look() { w.check(0) }

// check is Look for a caller that has waited cpuWait for a CPU.
func (w *Watchdog) check(cpuWait time.Duration) {
	if reason := w.look(cpuWait); reason != "" {
		w.exit(reason)
	}
}

func (w *Watchdog) look(cpuWait time.Duration) (reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	elapsed := now.Sub(w.lookAt)
	if cpuWait > busyDelay {
		elapsed /= busyFactor
	}
	w.watched += max(0, min(elapsed, 2*w.interval))
	w.lookAt = now
	if w.fired {
		return ""
	}
	for _, c := range w.calls {
		if taken := w.watched - c.since; taken > c.limit {
			w.fired = true
			return fmt.Sprintf("the raft store has been in %s for more than %s: the disk hangs. The process exits so that the cluster can elect another leader",
				c.name, taken.Truncate(time.Millisecond))
		}
	}
	return ""
}

// running is a clock that stands still while a check is overdue. So it leaves out the time in which
// the process is paused, and most of the time in which it waits for a CPU.
func (w *Watchdog) running() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	return now.Sub(w.began) - w.waited - w.overdue(now)
}

func (w *Watchdog) overdue(now time.Time) time.Duration {
	if w.due.IsZero() {
		return 0
	}
	return max(0, now.Sub(w.due))
}

// schedule records the delay of the previous check, and returns when the next one is due.
func (w *Watchdog) schedule() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.waited += w.overdue(now)
	w.due = now.Add(clock.UntilTick(w.interval))
	return w.due
}

// Start checks the calls regularly until Stop.
func (w *Watchdog) Start() {
	go func() {
		defer close(w.done)
		for {
			due := w.schedule()
			select {
			case <-time.After(time.Until(due)):
				// Go runs a goroutine that a timer wakes ahead of the run queue, so the timer is
				// punctual even under load. One that returns from a slow system call joins the end.
				w.yield()
				w.check(time.Since(due))
			case <-w.stop:
				return
			}
		}
	}()
}

// Stop ends what Start has begun, and waits for it. Call it once.
func (w *Watchdog) Stop() {
	close(w.stop)
	<-w.done
}
