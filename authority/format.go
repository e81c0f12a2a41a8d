package authority

import (
	"context"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// upgradeWait is the time between the last upgrade of a node and the next format. After the
// format has risen, no node can be downgraded.
const upgradeWait = lifecycle.Day

// leavesPerLook bounds how much of the log one pass reads, because LeaderTasks has other
// work.
const leavesPerLook = 10_000

// FormatKnown returns the newest format that every member and this program support. Members
// without a vote count too, because they read the same log.
func FormatKnown(v *state.View) uint64 {
	known := command.MaxFormat
	for _, n := range v.Nodes() {
		if n.Status != lifecycle.Removed {
			known = min(known, n.MaxFormat)
		}
	}
	return known
}

// raiseFormat raises the format when every member has supported the newer one for a day. It
// returns the time of the next check.
func (t *LeaderTasks) raiseFormat(ctx context.Context, v *state.View, known uint64, now lifecycle.Instant) lifecycle.Instant {
	done, err := t.upgrade.read(v, now)
	if err != nil {
		t.service.log.Warn("look for the last upgrade of a node, before the format is raised", "err", err)
		return now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds()))
	}
	if !done {
		return now // continue with the rest of the log at once
	}
	if at := t.upgrade.last.Add(upgradeWait); now < at {
		return at
	}
	if _, err := t.service.proposeAs(ctx, systemActor, &command.RaiseFormat{Format: known}); err != nil && ctx.Err() == nil {
		t.service.log.Warn("raise the format", "format", known, "err", err)
	}
	return now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds()))
}

// raiseWarning is what operators must do before the format rises.
const raiseWarning = "an older CLI cannot read snapshots or backups of the new format. " +
	"Upgrade the CLI of jobs that inspect or compare snapshots, or that run chancery ceremony check, or chancery restore --check"

// olderNodes returns the names of the members that do not report this program's newest format.
func olderNodes(v *state.View) []string {
	var older []string
	for _, n := range v.Nodes() {
		if n.Status != lifecycle.Removed && n.MaxFormat < command.MaxFormat {
			older = append(older, n.Name)
		}
	}
	return older
}

// FormatRaise describes the next automatic raise of the format.
type FormatRaise struct {
	At       lifecycle.Instant // 0 = not scheduled
	WaitsFor []string          // members that run an older release or hold the format
	Warning  string            // what operators must do first, if anything
}

// NextFormatRaise returns the zero value if the cluster has this program's newest format. It works on
// every node, because the time follows from the log.
func (s *Service) NextFormatRaise(v *state.View) (FormatRaise, error) {
	current, known, now := v.Cluster().Format, FormatKnown(v), s.Now()
	if current >= command.MaxFormat {
		return FormatRaise{}, nil
	}
	if known <= current {
		return FormatRaise{WaitsFor: olderNodes(v), Warning: raiseWarning}, nil
	}
	s.upgradeMu.Lock()
	defer s.upgradeMu.Unlock()
	for {
		from := s.upgrade.next
		done, err := s.upgrade.read(v, now)
		if err != nil {
			return FormatRaise{}, fmt.Errorf("find the last upgrade of a node: %w", err)
		}
		if done || s.upgrade.next == from {
			return FormatRaise{At: max(now, s.upgrade.last.Add(upgradeWait)), Warning: raiseWarning}, nil
		}
	}
}

// RaiseFormat raises the format at once, without waiting a day.
func (s *Service) RaiseFormat(ctx context.Context, req Request) (Result, error) {
	var warnings []string
	r, err := s.change(ctx, req, permission.ClusterEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		c, known := v.Cluster(), FormatKnown(v)
		if known > c.Format {
			warnings = []string{raiseWarning}
			return &command.RaiseFormat{Format: known}, []command.RowRef{state.RefCluster(c)}, nil
		}
		older := olderNodes(v)
		if len(older) == 0 {
			return nil, nil, Refuse(state.FormatRefused, "chancery cluster show", "the format is %d, the newest that this version knows", c.Format)
		}
		return nil, nil, Refuse(state.FormatRefused, "chancery node list", "the format stays %d until these nodes run a newer version too, without hold_format: %s", c.Format, strings.Join(older, ", "))
	})
	r.Warnings = append(r.Warnings, warnings...)
	return r, err
}

// upgradeWatch finds the time of the last upgrade, move, rebuild or removal of a node in the
// lifecycle log. It reads the last day once, and then only new leaves. So every new leader
// finds the same time, and nothing has to be stored.
type upgradeWatch struct {
	next  uint64 // first leaf that was not read
	last  lifecycle.Instant
	began bool
}

// read continues in the log and reports whether it has reached the end.
func (w *upgradeWatch) read(v *state.View, now lifecycle.Instant) (done bool, err error) {
	size := v.Position().LogSize
	if !w.began {
		if w.next, err = v.EventSince(now.Add(-upgradeWait)); err != nil {
			return false, err
		}
		w.began = true
	}
	end := min(size, w.next+leavesPerLook)
	if w.next < end {
		err = v.Leaves(w.next, func(n uint64, leaf *state.Leaf, _ []byte) bool {
			switch leaf.Kind {
			case state.EventNodeJoined, state.EventNodeUpdated, state.EventNodeRebuilt, state.EventNodeRemoved, state.EventNodeCompromised:
				w.last = max(w.last, leaf.At)
			}
			w.next = n + 1
			return w.next < end
		})
	}
	return w.next >= size, err
}
