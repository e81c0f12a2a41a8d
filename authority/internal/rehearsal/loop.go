package rehearsal

import (
	"context"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	minRest      = 200 * time.Millisecond // so that one pass handles a burst of entries
	maxRest      = 2 * time.Second        // tests also become due without an entry
	failureRest  = 5 * time.Second
	proposeLimit = 10 * time.Second
)

// Loop proposes what Plan returns, while this node is the leader.
type Loop struct {
	Ledger ledger.Ledger
	Clock  func() time.Time
	Log    *slog.Logger
}

// Run returns when ctx is done. Without test certificates, it waits for the next entry and sets no timer.
func (l *Loop) Run(ctx context.Context) {
	for ctx.Err() == nil {
		moved := l.Ledger.LeadershipChanged() // before the check, so that no change is missed
		if lead := l.Ledger.Leadership(); !lead.Self || !lead.Ready {
			background.Wait(ctx, time.Minute, moved)
			continue
		}
		v, began := l.Ledger.View(), time.Now()
		if _, err := l.Step(ctx); err != nil && ctx.Err() == nil {
			l.Log.Warn("cannot offer or revoke test certificates; retrying", "err", err)
			background.Wait(ctx, failureRest)
		}
		background.Wait(ctx, min(max(minRest, 5*time.Since(began)), maxRest))
		var timer <-chan time.Time
		if len(v.AllTestSeries()) > 0 {
			timer = time.After(maxRest)
		}
		select {
		case <-ctx.Done():
		case <-timer:
		case <-l.Ledger.Changed(v.Position().Index):
		}
	}
}

// Step proposes the next command, and reports whether one was due.
func (l *Loop) Step(ctx context.Context) (due bool, err error) {
	v := l.Ledger.View()
	now := max(lifecycle.Instant(l.Clock().UnixMilli()), v.Clock())
	body := Plan(v, now)
	if body == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeLimit)
	defer cancel()
	o, err := l.Ledger.Propose(ctx, &command.Command{Body: body, Header: command.Header{At: now, Actor: "system", Node: l.Ledger.NodeID()}})
	if err != nil {
		return true, err
	}
	return true, o.Err()
}
