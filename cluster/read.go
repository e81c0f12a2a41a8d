package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of a read that waits.
const (
	readWait = 2 * time.Second // for a position, or for a proof that began after the request
	maxAhead = 100_000         // entries; a position farther ahead cannot be reached within readWait
)

// errNotYet means that the read must be tried again after the next Apply.
var errNotYet = errors.New("the state is not what the reader waits for yet")

// Read returns a View that is as fresh as requested.
func (n *Node) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	if n.closed.Load() {
		return ledger.Snapshot{}, ledger.ErrStopped
	}
	var received time.Duration
	if f.Level == ledger.Linearizable {
		received = n.Elapsed()
		if err := n.linearize(ctx); err != nil {
			return ledger.Snapshot{}, err
		}
	}
	for {
		s, err := n.tryRead(f, &received)
		if err != errNotYet {
			return s, err
		}
		if err := n.pause(ctx, s.Position().Index); err != nil {
			return s, err
		}
	}
}

// tryRead decides with what is known now. It reads the proof before the View, so that the View
// is at least as new. If the read has no time of receipt, the first call sets it, to save a
// system call.
func (n *Node) tryRead(f ledger.Freshness, received *time.Duration) (ledger.Snapshot, error) {
	p := n.freshest.Load()
	s := ledger.Snapshot{View: n.View(), Level: f.Level}
	now := n.Elapsed()
	if *received == 0 {
		*received = now
	}
	if p != nil {
		s.AsOf = p.asOf()
		s.Staleness, _ = p.age(now)
	}
	if c := s.Cluster(); f.MinEpoch != 0 && c != nil && c.Recovery.Includes(f.MinEpoch, f.MinIndex) {
		f.MinEpoch, f.MinIndex = 0, 0
	}
	good, err := mayAnswer(s.Position(), p, f, *received, now)
	if err == nil {
		err = n.checkFormat(s.View)
	}
	s.Fresh = err == nil && good && p.clockOff(now, n.Wall()).Abs() <= ledger.MaxClockOffset // see CheckClock
	return s, err
}

// age returns how old the state can be after the read point was applied.
func (p *readPoint) age(now time.Duration) (age time.Duration, known bool) {
	if p == nil || now < p.begun { // a clock that went backwards proves nothing
		return 0, false
	}
	return now - p.begun, true
}

// mayAnswer decides whether the state at a position can answer a read. p is the newest
// proof of its age, nil if there is none. An answer other than "good" is always allowed,
// because a revocation stays true in any later state.
//
// Only the proof counts. A follower that hears from its leader every few milliseconds can
// be many entries behind.
func mayAnswer(at state.Position, p *readPoint, f ledger.Freshness, received, now time.Duration) (good bool, err error) {
	waited := now < received || now-received >= readWait
	if f.MinEpoch != 0 && f.MinEpoch != at.Epoch {
		return false, fmt.Errorf("%w: this node is in epoch %d, the position in %d", ledger.ErrEpoch, at.Epoch, f.MinEpoch)
	}
	if f.MinIndex > at.Index {
		if waited || f.MinIndex-at.Index > maxAhead {
			return false, fmt.Errorf("%w: it is at %d, not yet at %d", ledger.ErrBehind, at.Index, f.MinIndex)
		}
		return false, errNotYet
	}
	age, known := p.age(now)
	switch f.Level {
	case ledger.Stale:
		return false, nil
	case ledger.Bounded:
		// Waiting would not help. The next proof arrives anyway, and a node that has missed
		// several will probably miss the next one too.
		bound := f.Within
		if bound <= 0 {
			bound = ledger.DefaultBound
		}
		if known && age <= bound {
			return true, nil
		}
	case ledger.Linearizable:
		if known && p.begun >= received {
			return true, nil
		}
		if !waited {
			return false, errNotYet
		}
	}
	if !known {
		return false, fmt.Errorf("%w: it has not heard from a leader since it started", ledger.ErrStale)
	}
	return false, fmt.Errorf("%w: last confirmed %d ms ago", ledger.ErrStale, age.Milliseconds())
}

// pause waits for the next Apply, or a tick to check the deadline.
func (n *Node) pause(ctx context.Context, index uint64) error {
	defer requesttime.Begin(ctx, requesttime.ReadPoint).End()
	t := time.NewTimer(50 * time.Millisecond)
	defer t.Stop()
	select {
	case <-n.fsm.Changed(index):
	case <-t.C:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ledger.ErrBehind, ctx.Err())
	}
	return nil
}

// linearize gets a read point that begins after the call. If that fails for any reason, the
// reader learns that this node has no fresh state and may ask another one.
func (n *Node) linearize(ctx context.Context) error {
	defer requesttime.Begin(ctx, requesttime.ReadPoint).End()
	ctx, cancel := context.WithTimeout(ctx, readWait)
	defer cancel()
	err := n.renew(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ledger.ErrNotLeader), errors.Is(err, ledger.ErrEpoch), errors.Is(err, ledger.ErrStopped):
		return fmt.Errorf("confirm the read: %w", err)
	}
	return fmt.Errorf("%w: confirm the read: %w", ledger.ErrStale, err)
}
