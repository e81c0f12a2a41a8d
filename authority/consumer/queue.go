package consumer

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of a confirmationQueue.
const (
	// DefaultBatchInterval limits the log to ten entries with confirmations a second,
	// however many consumers confirm.
	DefaultBatchInterval = 100 * time.Millisecond

	maxWaiting     = 20_000    // confirmations in the queue
	maxBatchBytes  = 600 << 10 // bytes of one entry, with room for its header below command.MaxEntryBytes
	proposeTimeout = 10 * time.Second
)

// confirmationQueue records confirmations, many in one log entry. The first one after a
// quiet time is proposed at once. Those that arrive while an entry is being written, or
// within the batch interval, share the next entry.
type confirmationQueue = batch.Batcher[confirmation, state.GroupOutcome]

// confirmation says that an instance has loaded a set.
type confirmation struct {
	set  command.LoadedSet
	item command.ConfirmationItem
}

// weight is the most that a confirmation adds to an entry, in bytes.
func (c confirmation) weight() int {
	return len(c.item.Consumer) + len(c.item.Instance) + 9*len(c.item.Proven) + len(c.set.Key) + len(c.set.Digest) + 48*len(c.set.KIDs) + reportWeight(c.item.Report) + 32
}

// record records a confirmation and returns the outcome.
func (s *Service) record(ctx context.Context, set command.LoadedSet, item command.ConfirmationItem) error {
	if n := s.queue.Waiting(); n >= maxWaiting {
		return fmt.Errorf("%w: %d confirmations wait to be recorded", ledger.ErrBusy, n)
	}
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	o, err := s.queue.Do(ctx, confirmation{set, item})
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%w: the confirmation is on its way to the log", ledger.ErrIndeterminate)
	case err != nil:
		return err
	case o.Code != "":
		return authority.Refuse(o.Code, "chancery consumer show "+item.Consumer, "the log refuses the confirmation: %s", o.Detail)
	}
	return nil
}

// recordBatch proposes one entry. Confirmations of the same set share it there.
func (s *Service) recordBatch(ctx context.Context, batch []confirmation) ([]state.GroupOutcome, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	c := &command.RecordConfirmations{}
	places := map[string]uint64{}
	for _, one := range batch {
		name := string(one.set.Key) + " " + one.set.Digest
		at, known := places[name]
		if !known {
			at = uint64(len(c.Sets))
			places[name] = at
			c.Sets = append(c.Sets, one.set)
		}
		one.item.Set = at
		c.Items = append(c.Items, one.item)
	}
	o, err := s.propose(ctx, c)
	return o.Groups, err
}

// propose proposes a command in the name of the cluster.
func (s *Service) propose(ctx context.Context, body command.Body) (state.Outcome, error) {
	cmd := &command.Command{Body: body, Header: command.Header{At: s.now(), Actor: "system", Node: s.Ledger.NodeID()}}
	o, err := s.Ledger.Propose(ctx, cmd)
	if err != nil {
		return o, fmt.Errorf("propose %s: %w", body.Kind(), err)
	}
	return o, o.Err()
}
