package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// enqueueLimit is how long a proposal may wait until Raft accepts it.
const enqueueLimit = 2 * time.Second

// Propose commits a command without changing it; see ledger.Ledger.
//
// A leader that is not Ready refuses too, because it may not know all committed entries.
func (n *Node) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	lead := n.Leadership()
	if !lead.Ready || n.slowLeader.transferring.Load() {
		return state.Outcome{}, ledger.ErrNotLeader
	}
	if err := n.checkFormat(n.View()); err != nil && cmd.Body.Kind() != command.KindMigrate {
		return state.Outcome{}, err
	}
	if n.View().Node(n.ID).Distrusted() && n.checkEligible(n.serverID) != nil {
		return state.Outcome{}, ledger.ErrNotLeader // the followers would reject the entry
	}
	if offset, off := n.clockOff(); off {
		return state.Outcome{}, fmt.Errorf("%w: by %d ms", ledger.ErrClock, offset.Milliseconds())
	}
	select {
	case n.proposals <- struct{}{}:
	default:
		return state.Outcome{}, ledger.ErrBusy
	}
	if n.closed.Load() { // after the token, because Close waits for all tokens
		<-n.proposals
		return state.Outcome{}, ledger.ErrStopped
	}
	data, answered, err := n.fsm.Propose(cmd)
	if err != nil {
		<-n.proposals
		return state.Outcome{}, err
	}
	type result struct {
		o   state.Outcome
		err error
	}
	done := make(chan result, 1)
	n.gatherer.propose(&proposal{data: data, done: func(o state.Outcome, err error) {
		answered()
		<-n.proposals // Raft has answered, which may be after the caller has left
		done <- result{o, err}
	}})
	select {
	case r := <-done:
		if r.err != nil {
			return r.o, r.err
		}
		if err := n.checkCommit(ctx, lead.Term); err != nil {
			return state.Outcome{}, err
		}
		return r.o, nil
	case <-ctx.Done():
		return state.Outcome{}, fmt.Errorf("%w: %w", ledger.ErrIndeterminate, ctx.Err())
	}
}

// outcome translates Raft's errors. The question is whether the entry can still be committed.
func outcome(f raft.ApplyFuture) (state.Outcome, error) {
	switch err := f.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return state.Outcome{}, ledger.ErrNotLeader // refused before it was stored
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return state.Outcome{}, ledger.ErrBusy
	default:
		return state.Outcome{}, fmt.Errorf("%w: %w", ledger.ErrIndeterminate, err)
	}
	switch r := f.Response().(type) {
	case state.Outcome:
		return r, nil
	case error:
		return state.Outcome{}, fmt.Errorf("%w: %w", ledger.ErrIndeterminate, r)
	default:
		return state.Outcome{}, fmt.Errorf("%w: the state machine answered %T", ledger.ErrIndeterminate, r)
	}
}
