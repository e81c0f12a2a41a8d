package api

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// testedPollInterval limits how often a held request visits every machine.
const testedPollInterval = 200 * time.Millisecond

// showTested holds the request until every machine of the required consumers is tested, its time is up or
// the node stops. It fails if a machine cannot be tested.
func (c *call) showTested(kind command.Kind, stored *state.Operation) (*wire.Operation, error) {
	t := c.trackerOf(kind, stored)
	if t == nil {
		return c.rememberedOperation(c.snap.View, stored)
	}
	revoked, known := descriptions[kind].revokes(t, c.snap.View)
	if !known {
		return nil, errUntestable("the request revoked nothing new, or its events are archived")
	}
	if skips := revoked.WithdrawCommands(c.snap.View); len(skips) > 0 {
		return nil, errUntestable(stillPublished).WithHint("%s", skips[0])
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.hold)
	defer cancel()
	defer requesttime.Begin(ctx, requesttime.Excluded).End()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	for {
		c.snap.View = c.Service.View()
		progress, err := revoked.TestProgress(c.snap.View, func(r state.Revoked, m state.Verifier) (string, error) {
			return c.Consumers.WhyUntestable(c.r.Context(), c.snap.View, r, m)
		})
		if err != nil {
			return nil, err
		}
		if progress.Untestable != "" {
			return nil, errUntestable(progress.Untestable)
		}
		waiting, lastAt := progress.Untested, progress.LastAt
		if len(waiting) > 0 {
			select {
			case <-time.After(testedPollInterval):
				continue
			case <-ctx.Done():
			case <-c.stopping:
			}
		}
		op, err := c.rememberedOperation(c.snap.View, stored)
		if err != nil {
			return nil, err
		}
		op.Tested = &wire.Reached{At: wire.Time(max(lastAt, t.at)), MS: max(0, int64(lastAt-t.at))}
		if len(waiting) > 0 {
			c.status = accepted
			op.Tested = &wire.Reached{}
			op.WaitsFor = slices.DeleteFunc(op.WaitsFor, func(b wire.Blocker) bool { return b.Kind == "consumer" })
			op.WaitsFor = append(op.WaitsFor, c.testBlockers(waiting)...)
		}
		return op, nil
	}
}

func errUntestable(why string) *wire.Error {
	return wire.Errorf(wire.IllegalTransition, "the revocation is in force, but cannot be tested: %s", why).
		WithHint("wait --for confirmed instead, and see docs/operations/key-compromise.md#if-a-revocation-cannot-be-tested")
}

func (c *call) testBlockers(waiting []state.Verifier) (out []wire.Blocker) {
	for _, m := range waiting {
		b := c.consumerBlockers([]state.ConsumerStatus{{Consumer: m.Consumer, LastAt: m.At}})[0]
		if b.Name != hiddenConsumer && c.reads().consumersOf(m.Key) {
			b.Hint = m.Detail + ": " + b.Hint
		}
		out = append(out, b)
	}
	return out
}
