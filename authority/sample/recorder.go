// Package sample provides what a probe offers to a running verifier: samples, which it must reject,
// and controls, which it should accept.
//
// For a key that signs JWTs or artifacts, both are signatures over a fixed message, which a Recorder
// stores as soon as a key pair is published. For a CA, both are stored certificates, which are public
// and useless without their private keys. A Selector chooses them.
package sample

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	minRest      = 100 * time.Millisecond // between two looks at the state
	maxBatchTime = 250 * time.Millisecond // so that a backlog on a slow HSM does not delay a new key pair
	maxFailures  = 3                      // end a batch, so that a broken HSM does not flood the audit journal
	minBackoff   = 500 * time.Millisecond
	maxBackoff   = time.Minute
	proposeLimit = 10 * time.Second
)

// Recorder signs and stores the missing samples of one node's key pairs.
type Recorder struct {
	Ledger  ledger.Ledger
	Sign    func(ctx context.Context, kid string) ([]byte, error)
	Propose func(context.Context, command.Body) (state.Outcome, error)
	Log     *slog.Logger

	stored  map[string]bool // caches the state file
	pending []*task
}

// A task is a kid whose sample may be missing.
type task struct {
	*lifecycle.Instance
	backoff
}

type backoff struct {
	delay time.Duration
	until time.Time
}

func (b *backoff) extend() {
	b.delay = min(max(2*b.delay, minBackoff), maxBackoff)
	b.until = time.Now().Add(b.delay)
}

// Run records samples until ctx is done. It lists the instances only after they have changed, and
// spends at most a tenth of its time on that.
func (r *Recorder) Run(ctx context.Context) {
	r.stored = map[string]bool{}
	var listed *state.View
	var failing backoff
	for ctx.Err() == nil {
		v, rest := r.Ledger.View(), minRest
		if listed == nil || !v.SameSigners(listed) {
			began := time.Now()
			if r.list(v) {
				failing.until = time.Time{}
			}
			listed, rest = v, max(rest, 10*time.Since(began))
		}
		if !time.Now().Before(failing.until) {
			if signed, failed := r.recordBatch(ctx, v); signed {
				failing = backoff{}
			} else if failed {
				failing.extend()
			}
		}
		background.Wait(ctx, rest)
		if len(r.pending) == 0 {
			select {
			case <-ctx.Done():
			case <-r.Ledger.Changed(v.Position().Index):
			}
		}
	}
}

// list updates r.pending, and reports whether it has a new kid.
func (r *Recorder) list(v *state.View) (added bool) {
	previous := map[string]*task{}
	for _, t := range r.pending {
		previous[t.KID] = t
	}
	r.pending = nil
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == r.Ledger.NodeID() && !r.stored[i.KID] && v.MaySignSample(i) {
			added = added || previous[i.KID] == nil
			r.pending = append(r.pending, cmp.Or(previous[i.KID], &task{Instance: i}))
		}
		return true
	})
	return added
}

// recordBatch proposes one entry. A task stays pending until the state has its sample, because Apply
// skips a key pair that is suspended at that moment.
func (r *Recorder) recordBatch(ctx context.Context, v *state.View) (signed, failed bool) {
	c := &command.RecordSamples{Node: r.Ledger.NodeID()}
	// A key pair that keeps failing must not starve the others, nor a backlog an emergency version.
	slices.SortStableFunc(r.pending, func(a, b *task) int {
		return cmp.Or(cmp.Compare(a.delay, b.delay), cmp.Compare(b.PublishedAt, a.PublishedAt))
	})
	began, failures := time.Now(), 0
	for _, t := range r.pending {
		if len(c.Samples) == command.MaxSamples || failures == maxFailures || time.Since(began) > maxBatchTime {
			break
		}
		if time.Now().Before(t.until) {
			continue
		}
		signature, err := v.Sample(t.KID)
		if signature != nil {
			r.stored[t.KID] = true
			continue
		}
		if err == nil {
			signature, err = r.Sign(ctx, t.KID)
		}
		if t.extend(); err != nil {
			failures++
			if t.delay == maxBackoff {
				r.warn(ctx, err, "key", t.Key, "kid", t.KID)
			}
			continue
		}
		c.Samples = append(c.Samples, command.Sample{KID: t.KID, Signature: signature})
	}
	r.pending = slices.DeleteFunc(r.pending, func(t *task) bool { return r.stored[t.KID] })
	if len(c.Samples) == 0 {
		return false, failures > 0
	}
	limited, cancel := context.WithTimeout(ctx, proposeLimit)
	defer cancel()
	if _, err := r.Propose(limited, c); err != nil {
		r.warn(ctx, err, "count", len(c.Samples))
		return false, true
	}
	return true, false
}

// warn logs an error, unless it is normal during a start or an election.
func (r *Recorder) warn(ctx context.Context, err error, args ...any) {
	if ctx.Err() == nil && !errors.Is(err, ledger.ErrNoLease) && !errors.Is(err, ledger.ErrNotLeader) {
		r.Log.Warn("cannot store a sample for probes", append(args, "err", err)...)
	}
}
