package authority

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Timing of LeaderTasks.
const (
	maxSleep  = time.Minute      // longest sleep, because the wall clock may be changed
	taskRetry = 10 * time.Second // until the next attempt after a failure
)

// LeaderTasks does the periodic work of the leader, in one goroutine. It executes approved
// proposals that a former leader left, ends expired ones, ends drains, raises the Format,
// draws the first ACME secret, rotates the gossip key after a removal, gives nodes the votes they
// were promised, and hands leadership to a preferred region.
type LeaderTasks struct {
	service *Service
	retry   map[string]lifecycle.Instant // earliest next attempt for proposals whose execution failed
	upgrade upgradeWatch
	votes   voteAssigner
	acme    acmeSecretTask
	gossip  gossipKeyTask
	regions regionKeeper
}

// NewLeaderTasks makes a LeaderTasks; it starts nothing.
func NewLeaderTasks(s *Service) *LeaderTasks {
	return &LeaderTasks{service: s, retry: map[string]lifecycle.Instant{}, votes: voteAssigner{failureLogged: map[lifecycle.NodeID]bool{}}}
}

// Run does what is due until ctx ends.
func (t *LeaderTasks) Run(ctx context.Context) {
	l := t.service.ledger
	for ctx.Err() == nil {
		moved := l.LeadershipChanged() // before RunDue, so that no change is missed
		v := l.View()
		background.Wait(ctx, t.RunDue(ctx, v), moved, l.Changed(v.Position().Index))
	}
}

// RunDue does what is due in v and returns the time until the next task.
func (t *LeaderTasks) RunDue(ctx context.Context, v *state.View) time.Duration {
	s := t.service
	if lead := s.ledger.Leadership(); !lead.Self || !lead.Ready {
		clear(t.retry)
		t.upgrade, t.votes.mismatchSince, t.acme = upgradeWatch{}, nil, acmeSecretTask{}
		return maxSleep
	}
	now, next := s.Now(), s.Now().Add(lifecycle.Milliseconds(maxSleep.Milliseconds()))
	var old []string
	for _, p := range v.Proposals() {
		switch {
		case p.Set != "" && !v.Proposal(p.Set).Status.Ended():
			continue // it is executed and expires with its set
		case now > p.ExpiresAt:
			old = append(old, p.ID)
			continue
		case p.Status == lifecycle.ProposalApproved && now >= t.retry[p.ID]:
			delete(t.retry, p.ID)
			if err := s.execute(ctx, p); err != nil {
				t.retry[p.ID] = now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds()))
				s.log.Warn("carry out an approved proposal", "proposal", p.ID, "err", err)
			}
		}
		next = min(next, p.ExpiresAt+1)
		if at := t.retry[p.ID]; at != 0 {
			next = min(next, at)
		}
	}
	if len(old) > 0 {
		t.expire(ctx, old[:min(len(old), command.MaxOpenProposals)]) // its entry starts the next round
	}
	if known := FormatKnown(v); known > v.Cluster().Format {
		next = min(next, t.raiseFormat(ctx, v, known, now))
	}
	t.requireSignatures(ctx, v, now)
	next = min(t.endDrains(ctx, v, now, next), t.acme.run(ctx, s, v, now))
	next = t.gossip.run(ctx, s, v, now, next)
	if look := t.votes.run(ctx, s, v, now); look > 0 {
		next = min(next, now.Add(lifecycle.Milliseconds(look.Milliseconds())))
	}
	if look := t.regions.run(ctx, s, v, now); look > 0 {
		next = min(next, now.Add(lifecycle.Milliseconds(look.Milliseconds())))
	}
	return time.Duration(max(next-now, 1)) * time.Millisecond
}

func (t *LeaderTasks) expire(ctx context.Context, ids []string) {
	slices.Sort(ids)
	if _, err := t.service.proposeAs(ctx, systemActor, &command.ExpireProposals{IDs: ids}); err != nil && ctx.Err() == nil {
		t.service.log.Warn("end proposals that are too old", "proposals", ids, "err", err)
	}
}

// requireSignatures switches an upgraded cluster to signed_changes=required when that is due.
func (t *LeaderTasks) requireSignatures(ctx context.Context, v *state.View, now lifecycle.Instant) {
	if pending := v.PendingSwitch(now); pending == nil || !pending.Due(now) {
		return
	}
	if _, err := t.service.proposeAs(ctx, systemActor, &command.RequireSignatures{}); err != nil && ctx.Err() == nil {
		t.service.log.Warn("switch to signed_changes=required", "err", err)
	}
}
