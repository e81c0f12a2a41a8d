package backup

import (
	"cmp"
	"context"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// laggingLedger serves an old state until a linearizable read succeeds.
type laggingLedger struct {
	ledger.Ledger
	old     *state.View
	readErr error
}

func (l *laggingLedger) View() *state.View {
	return cmp.Or(l.old, l.Ledger.View())
}

func (l *laggingLedger) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	if l.readErr != nil {
		return ledger.Snapshot{}, l.readErr
	}
	if f.Level == ledger.Linearizable {
		l.old = nil
	}
	return l.Ledger.Read(ctx, f)
}

func TestLatestOnLaggingFollower(t *testing.T) {
	n := newNode(t)
	n.settings(nil)
	n.Ledger = &laggingLedger{Ledger: n.ledger, old: n.ledger.View()}
	_, recipient := newIdentity(t)
	n.settings(&lifecycle.Backup{Recipients: []string{recipient}})

	if _, err := n.Now(t.Context()); !errors.Is(err, ErrNoRecipients) {
		t.Fatalf("Now() = %v, want ErrNoRecipients from the old state", err)
	}
	if w, err := n.Latest(t.Context()); err != nil || w.Index != n.ledger.View().Position().Index {
		t.Errorf("Latest() = entry %d, %v; want entry %d", w.Index, err, n.ledger.View().Position().Index)
	}
}

func TestLatestWithoutLeader(t *testing.T) {
	n := newNode(t)
	n.Ledger = &laggingLedger{Ledger: n.ledger, readErr: context.DeadlineExceeded}
	if _, err := n.Latest(t.Context()); err != nil || len(n.names(statePrefix)) != 1 {
		t.Errorf("Latest() = %v and wrote %q, want one backup", err, n.names(statePrefix))
	}
}
