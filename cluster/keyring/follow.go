package keyring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	followEvery  = 2 * time.Second
	stepTimeout  = 10 * time.Second
	fetchTimeout = 2 * time.Second
)

// Fetch asks another member for its keys. It answers with Share.
type Fetch func(context.Context, lifecycle.NodeID) ([][]byte, error)

// Follow keeps the ring at the key that the log names, until ctx ends.
func (r *Ring) Follow(ctx context.Context, l ledger.Ledger, fetch Fetch) {
	logged := ""
	for {
		before := r.generation(l.View())
		err := r.step(ctx, l, fetch)
		switch {
		case err == nil:
			logged = ""
		case err.Error() != logged && ctx.Err() == nil:
			logged = err.Error()
			r.log.Warn("this node does not have the newest "+r.purpose.Name+" and tries again", "err", err)
		}
		if !r.pause(ctx, l, before, time.After(clock.UntilTick(followEvery))) {
			return
		}
	}
}

// pause waits for the next tick, or until the log names another key than that of generation
// before: the leader that drew it may be lost soon. It returns false when ctx has ended.
func (r *Ring) pause(ctx context.Context, l ledger.Ledger, before uint64, tick <-chan time.Time) bool {
	for v := l.View(); r.generation(v) == before; v = l.View() {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
			return true
		case <-l.Changed(v.Position().Index):
		}
	}
	return true
}

// generation returns that of the key which the log names, 0 = none.
func (r *Ring) generation(v *state.View) uint64 {
	if c := v.Cluster(); c != nil {
		if newest := r.purpose.Newest(c); newest != nil {
			return newest.Generation
		}
	}
	return 0
}

// step needs a fresh state: one that is being replayed names keys that were retired long ago.
func (r *Ring) step(ctx context.Context, l ledger.Ledger, fetch Fetch) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	v, err := l.Read(ctx, ledger.Freshness{Level: ledger.Bounded})
	if err != nil || !v.Fresh || v.Cluster() == nil {
		return nil // without a leader nothing is rotated either
	}
	if me := v.Node(l.NodeID()); me == nil || me.Status != lifecycle.Member {
		return nil // a node in quarantine gets no new key
	}
	newest := r.purpose.Newest(v.Cluster())
	if newest == nil && len(r.Keys()) == 0 && !r.purpose.AllNamed {
		if err := r.fetchAny(ctx, l.Leadership(), fetch); err != nil {
			return fmt.Errorf("fetch the %s that this node has lost: %w", r.purpose.Name, err)
		}
	}
	if r.Lacks(newest) {
		if err := r.fetchNewest(ctx, v.View, l, newest, fetch); err != nil {
			return fmt.Errorf("%w; if no member has it, rotate again: %s", err, r.purpose.Rotate)
		}
	}
	return r.settle(newest)
}

// fetchAny is for a node that has lost its keys while the log names none. The leader's keys
// are the right ones, as they are for a new node.
func (r *Ring) fetchAny(ctx context.Context, lead ledger.Leadership, fetch Fetch) error {
	if lead.Self || lead.Leader == "" {
		return errors.New("this node leads and has none: make another with " + r.purpose.Rotate)
	}
	keys, err := fetch(ctx, lead.Leader)
	if err != nil {
		return err
	}
	return r.restore(keys)
}

// fetchNewest asks the leader, then the other members.
func (r *Ring) fetchNewest(ctx context.Context, v *state.View, l ledger.Ledger, newest *lifecycle.SharedKey, fetch Fetch) error {
	var others []lifecycle.NodeID
	leader := l.Leadership().Leader
	for _, n := range v.Nodes() {
		switch {
		case n.Status != lifecycle.Member || n.ID == l.NodeID():
		case n.ID == leader:
			others = slices.Insert(others, 0, n.ID)
		default:
			others = append(others, n.ID)
		}
	}
	err := errors.New("there is no other member")
	for _, id := range others {
		var keys [][]byte
		one, cancel := context.WithTimeout(ctx, fetchTimeout)
		keys, err = fetch(one, id)
		cancel()
		if err == nil {
			err = r.accept(newest, keys)
		}
		if err == nil {
			return nil
		}
		err = fmt.Errorf("fetch the %s from node %s: %w", r.purpose.Name, id.Short(), err)
	}
	return err
}
