package rotation

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Timing of the loop.
const (
	minGap      = 100 * time.Millisecond // between two passes, so that a burst of writes costs one
	gapPerPass  = 4                      // a long pass rests four times as long: at most a fifth of a core
	maxGap      = 5 * time.Second
	maxSleep    = time.Minute // the wall clock may be set while we sleep
	stepsAtOnce = 1024        // proposed per pass; what is left is planned again
	proposers   = 128         // keys proposed for at the same time: they share log batches and round trips
	systemActor = "system"
)

// Config of a Loop. After, Draw and Log have defaults.
type Config struct {
	Ledger ledger.Ledger
	Clock  func() time.Time
	After  func(time.Duration) <-chan time.Time
	Draw   NewCKAID
	Log    *slog.Logger

	// Reachable reports whether a node responds and its key store works. If it is nil, a node that
	// is late with a key pair counts as down.
	Reachable func(lifecycle.NodeID) bool
}

// Loop proposes the steps that Plan returns, on the leader, in one goroutine.
type Loop struct {
	Config
	refusals refusals
	seen     seen
}

// seen is the state that the last pass looked at. Every change that matters to Plan adds to
// the lifecycle log, so with the same log size only time can make a step due. The exception
// is a confirmation by a consumer's instance. While a gate waits for one, every log entry
// counts.
type seen struct {
	valid                 bool
	epoch, logSize, index uint64
	asks                  bool
	next                  lifecycle.Instant // 0 = nothing waits for time
}

// unchanged reports whether a pass over the state at p would find nothing new.
func (s *seen) unchanged(p state.Position, now lifecycle.Instant) bool {
	return s.valid && s.epoch == p.Epoch && s.logSize == p.LogSize && (!s.asks || s.index == p.Index) && (s.next == 0 || now < s.next)
}

// New makes a Loop; it starts nothing.
func New(c Config) *Loop {
	if c.After == nil {
		c.After = time.After
	}
	if c.Draw == nil {
		c.Draw = drawCKAID
	}
	c.Log = cmp.Or(c.Log, slog.Default())
	return &Loop{Config: c}
}

func drawCKAID() (id lifecycle.CKAID) {
	rand.Read(id[:]) // never fails: crypto/rand ends the process instead
	return id
}

func (l *Loop) now() lifecycle.Instant { return lifecycle.Instant(l.Clock().UnixMilli()) }

// Run proposes steps until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	for ctx.Err() == nil {
		moved := l.Ledger.LeadershipChanged() // before the look, so that no change is missed
		if lead := l.Ledger.Leadership(); !lead.Self || !lead.Ready {
			l.refusals.clear()
			l.seen = seen{}
			l.wait(ctx, time.Second, moved, nil)
			continue
		}
		began := l.Clock()
		view := l.Ledger.View()
		sleep := l.pass(ctx, view)
		gap := min(max(minGap, gapPerPass*l.Clock().Sub(began)), maxGap)
		l.wait(ctx, gap, moved, nil)
		if sleep > gap {
			l.wait(ctx, sleep-gap, moved, l.Ledger.Changed(view.Position().Index))
		}
	}
}

func (l *Loop) wait(ctx context.Context, d time.Duration, moved, changed <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-moved:
	case <-changed:
	case <-l.After(d):
	}
}

// pass proposes what is due and returns the time until the next step.
func (l *Loop) pass(ctx context.Context, view *state.View) time.Duration {
	now := max(l.now(), view.Clock())
	p := view.Position()
	if l.seen.unchanged(p, now) {
		return l.sleep(l.seen.next)
	}
	made := planAll(view, now, l.Draw, l.Reachable)
	next := made.next
	ready := l.refusals.filter(made.steps, now)
	if len(ready) > stepsAtOnce {
		ready = ready[:stepsAtOnce]
	}
	l.propose(ctx, view, ready)
	if retry := l.refusals.next(); retry != 0 && (next == 0 || retry < next) {
		next = retry
	}
	l.seen = seen{valid: true, epoch: p.Epoch, logSize: p.LogSize, index: p.Index, asks: made.asks, next: next}
	return l.sleep(next)
}

func (l *Loop) sleep(until lifecycle.Instant) time.Duration {
	if until == 0 {
		return maxSleep
	}
	d := time.Duration(until-l.now()) * time.Millisecond
	return min(max(d, minGap), maxSleep)
}

// propose proposes the steps. Those of one key follow each other.
func (l *Loop) propose(ctx context.Context, view *state.View, steps []Step) {
	var group sync.WaitGroup
	slots := make(chan struct{}, proposers)
	for len(steps) > 0 {
		n := 1
		for n < len(steps) && steps[n].id.key == steps[0].id.key {
			n++
		}
		mine := steps[:n]
		steps = steps[n:]
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			for _, s := range mine {
				l.step(ctx, view, s)
			}
		})
	}
	group.Wait()
}

// step proposes one step, unless a dry run shows that it would be refused.
func (l *Loop) step(ctx context.Context, view *state.View, s Step) {
	id := s.id
	cmd := &command.Command{Body: s.Body, Header: command.Header{At: l.now(), Actor: systemActor, Node: l.Ledger.NodeID(), Reads: s.Reads}}
	outcome := state.DryRun(view, cmd)
	var err error
	if outcome.OK() {
		outcome, err = l.Ledger.Propose(ctx, cmd)
	}
	log := l.Log.With("step", s.Body.Kind().String(), "key", id.key, "version", id.version)
	switch {
	case err != nil:
		delay := l.refusals.add(id, l.now(), firstRefusalDelay)
		if ctx.Err() == nil {
			log.Warn("rotation step not proposed", "err", err, "retry_in", delay.String())
		}
	case outcome.Code == state.Conflict:
		l.refusals.add(id, l.now(), firstConflictDelay) // somebody was faster; plan again
	case !outcome.OK():
		delay := l.refusals.add(id, l.now(), firstRefusalDelay)
		log.Warn("rotation step refused", "reason", outcome.Code, "detail", outcome.Detail, "retry_in", delay.String())
	default:
		l.refusals.drop(id)
		log.Info("rotation step done", "reason", s.Why, "index", outcome.Index)
	}
}
