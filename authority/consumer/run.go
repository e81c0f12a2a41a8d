package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	runEvery    = 5 * time.Second
	lapseAtOnce = 1000 // confirmations of one entry
)

// Run calls RunOnce every few seconds, and records at once the fetches that other nodes have
// sent, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	tick := time.NewTicker(runEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.fetches.taken:
			s.recordAccepted(ctx)
		case <-tick.C:
			s.RunOnce(ctx)
		}
	}
}

// RunOnce sends weak evidence to the leader. On the leader, it records the evidence, and which
// confirmations have expired.
func (s *Service) RunOnce(ctx context.Context) {
	s.sendFetches(ctx)
	s.recordAccepted(ctx)
	for ctx.Err() == nil && s.lapse(ctx) == lapseAtOnce {
	}
}

// lapse proposes one entry about confirmations that expired or that nobody needs any
// longer, and returns their number. Decisions do not depend on this entry: they compare the
// times themselves.
func (s *Service) lapse(ctx context.Context) int {
	if l := s.Ledger.Leadership(); !l.Self || !l.Ready {
		return 0
	}
	v, now := s.Ledger.View(), s.now()
	c := &command.LapseConfirmations{}
	v.EachConfirmation(func(r *lifecycle.Confirmation) bool {
		if due(v, r, now) {
			c.Items = append(c.Items, command.ConfirmationName{Consumer: r.Consumer, Key: r.Key, Instance: r.Instance})
		}
		return len(c.Items) < lapseAtOnce
	})
	if len(c.Items) == 0 {
		return 0
	}
	if _, err := s.propose(ctx, c); err != nil {
		if !errors.Is(err, ledger.ErrNotLeader) && ctx.Err() == nil {
			s.Log.Warn("record lapsed confirmations", "count", len(c.Items), "err", err)
		}
		return 0
	}
	return len(c.Items)
}

func due(v *state.View, r *lifecycle.Confirmation, now lifecycle.Instant) bool {
	con := v.Consumer(r.Consumer)
	switch {
	case con == nil || !con.Lists(r.Key):
		return true
	case con.RetiredAt != 0:
		return now >= con.RetiredAt.Add(state.RetiredConsumerKept)
	case r.LapsedAt == 0:
		return now >= r.ExpiresAt
	}
	// A silent machine may still trust a key that is revoked later.
	return (con.Ephemeral || r.RetiredAt != 0 || r.Weak) && r.Forgettable(now)
}
