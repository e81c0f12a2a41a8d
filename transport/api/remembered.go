package api

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.Operation]]("operation.list", wire.PathOperations, "Remembered requests, newest first", (*call).listOperations, with(paged, wire.QueryActor)...).scoped().forConsole().
		omits("the operations of others", permission.LogRead))
	declare(reading[wire.Operation]("operation.show", wire.PathOperation, "What became of a request", (*call).showOperation, wire.QueryWait, wire.QueryWithin).waitsFor(authority.AllLevels).scoped().forConsole())
}

// titleOf returns the name of the request that made a command.
func titleOf(k command.Kind) string {
	if r := access.OfKind(k); r != nil {
		return r.Title()
	}
	return k.String()
}

// titles distinguish requests that enter the same kind of command, by their effect.
var titles = map[string]string{state.EventKeyDestroyCancelled: "destroy cancel", state.EventNodeQuarantined: "node quarantine", state.EventNodeReadmitted: "node release", state.EventNodeRemoved: "node remove"}

// rememberedOperation describes a remembered request. Its details come from the lifecycle log.
func (c *call) rememberedOperation(v *state.View, op *state.Operation) (*wire.Operation, error) {
	w := &wire.Operation{RequestID: op.RequestID, Verb: titleOf(op.Kind), Actor: op.Actor, Key: string(op.Outcome.Key), Versions: op.Outcome.Versions}
	if w.Key == "" {
		w.Subject = op.Outcome.Subject
	}
	if !op.Outcome.OK() {
		w.Complete, w.Position = true, transport.Position(v.Position())
		w.Error = transport.Failure(op.Outcome.Err())
		w.Error.RequestID = op.RequestID
		return w, nil
	}
	if op.Outcome.Proposal != "" { // the proposal that it approved or ended, unless the request itself became this proposal
		w.Proposal, w.Subject, w.Key = op.Outcome.Proposal, op.Outcome.Proposal, ""
	}
	if p := authority.ProposalOf(v, op.Outcome); p != nil {
		w.Verb = titleOf(command.Kind(p.PlanKind))
		if o, carried := c.proposed(w, v, p); carried {
			c.progress(w, v, command.Kind(p.PlanKind), authority.LevelsOf(v, command.Kind(p.PlanKind), o), p.EndedAt, o)
		}
		return w, nil
	}
	levels := authority.LevelsOf(v, op.Kind, op.Outcome)
	err := v.EachLeafOf(op.Outcome.Index, func(l *state.Leaf) {
		if l.RequestID != op.RequestID || l.Actor != op.Actor {
			return // it belongs to another request in the same entry
		}
		switch reason := lifecycle.Reason(l.Reason); {
		case slices.Contains(lifecycle.Reasons, reason) && w.Reason == "":
			w.Reason = reason
		case w.Reason == "" && w.Comment == "": // for instance of a quarantine, in the words of the caller
			w.Comment = l.Reason
		}
		if l.Kind == state.EventKeyDestroyCancelled {
			levels = levels[:1]
		}
		if title := titles[l.Kind]; title != "" {
			w.Verb = title
		}
		if l.TookVote() {
			w.Verb = access.OfRoute("node.demote").Title()
		}
	})
	if err != nil {
		return nil, err
	}
	for _, n := range w.Versions {
		if ver := v.Version(op.Outcome.Key, n); ver != nil && ver.Revocation != nil && ver.Revocation.Index == op.Outcome.Index {
			w.Reason, w.CompromisedSince, w.Comment = ver.Revocation.Reason, wire.Time(ver.Revocation.CompromisedSince), ver.Revocation.Comment
		}
	}
	c.progress(w, v, op.Kind, levels, op.At, op.Outcome)
	return w, nil
}

// sees reports whether the caller may read the requests of this actor.
func (c *call) sees(actor string) bool {
	return actor == c.caller.Principal || access.Decide(c.snap.Principal(c.caller.Principal), permission.LogRead, "").Allowed
}

// find looks up a request by its id, for all actors whose requests the caller may read.
func (c *call) find(v *state.View, id string) (found *state.Operation, err error) {
	err = v.Operations(id, func(op *state.Operation) bool {
		if op.RequestID != id {
			return false
		}
		if c.sees(op.Actor) {
			found = op
		}
		return found == nil
	})
	return found, err
}

func (c *call) showOperation() (any, error) {
	id := c.name()
	if _, err := command.RequestTime(id); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	level := authority.Level(c.query.Get(wire.QueryWait))
	hold, err := c.duration(wire.QueryWithin, wire.DefaultHold)
	if err != nil {
		return nil, err
	}
	c.hold = min(hold, wire.MaxHold)
	if level != "" && !slices.Contains(authority.AllLevels, level) {
		return nil, wire.Errorf(wire.Invalid, "wait: %.40q is no level; the levels are %v", level, authority.AllLevels)
	}
	op, err := c.find(c.snap.View, id)
	if err != nil {
		return nil, err
	}
	if op == nil {
		return nil, wire.Errorf(wire.OperationNotFound, "no request %s is remembered here: it never arrived, is older than %s, or is somebody else's", id, state.OperationsKept)
	}
	kind := op.Kind
	if p := authority.ProposalOf(c.snap.View, op.Outcome); p != nil {
		kind = command.Kind(p.PlanKind)
	}
	switch {
	case level == "" || level == authority.Committed || !op.Outcome.OK():
	case level == authority.Tested && descriptions[kind].revokes != nil:
		return c.showTested(kind, op)
	case level != authority.Approved && !slices.Contains(waitLevels(kind), level):
		return nil, wire.Errorf(wire.Invalid, "wait: %q is not a level of %q, which are %v", level, titleOf(kind), waitLevels(kind))
	case level == authority.Confirmed && c.lacksVerifiers(kind, op):
		return nil, wire.Errorf(wire.IllegalTransition, "the revocation is in force, but cannot be confirmed: no required verifier is registered for what it revoked").
			WithHint("check the verifiers yourself, or register them with chancery consumer register")
	default:
		v, reached := c.awaitLevel(kind, op.Outcome, op.RequestID, level)
		if c.snap.View = v; !reached {
			c.status = accepted
		}
	}
	return c.rememberedOperation(c.snap.View, op)
}

// listOperations returns pages, beginning with the newest request. The cursor is the id
// before which the next page begins. The table is sorted by id, and ids begin with a time, so
// it reads ever longer ranges of the past until the page is full.
func (c *call) listOperations() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	before := c.query.Get(wire.QueryCursor)
	var found []*state.Operation
	for _, back := range []lifecycle.Milliseconds{lifecycle.Minute, lifecycle.Hour, 0} {
		if found, err = c.operationsSince(back, before, limit); err != nil {
			return nil, err
		}
		if len(found) > limit {
			break
		}
	}
	out := listOf(c, []*wire.Operation{}, "")
	for n := len(found) - 1; n >= 0; n-- {
		if len(out.Items) == limit {
			out.Next = wire.Text(found[n+1].RequestID)
			break
		}
		op, err := c.rememberedOperation(c.snap.View, found[n])
		if err != nil {
			return nil, err
		}
		out.Items = append(out.Items, op)
	}
	out.Warnings = append(out.Warnings, c.retentionWarnings("operations", state.OperationsKept)...)
	c.status = http.StatusOK // an operation that waits for approval has set 202
	return out, nil
}

// operationsSince returns the newest requests that the caller may see, oldest first: a full
// page and at least one more, if there are as many. back = 0 means from the beginning.
func (c *call) operationsSince(back lifecycle.Milliseconds, before string, limit int) (found []*state.Operation, err error) {
	from, actor := "", c.query.Get(wire.QueryActor)
	if back > 0 {
		from = earliestID(c.idTime(before) - lifecycle.Instant(back))
	}
	err = c.snap.Operations(from, func(op *state.Operation) bool {
		if before != "" && op.RequestID >= before {
			return false
		}
		if (actor == "" || actor == op.Actor) && c.sees(op.Actor) {
			if found = append(found, op); len(found) > 2*limit+1 {
				found = append(found[:0], found[len(found)-limit-1:]...)
			}
		}
		return true
	})
	return found, err
}

// idTime returns the time in a request id, or the present time for any other text.
func (c *call) idTime(id string) lifecycle.Instant {
	if at, err := command.RequestTime(id); err == nil {
		return at
	}
	return c.now()
}

// earliestID returns the beginning of the smallest UUIDv7 of a time.
func earliestID(at lifecycle.Instant) string {
	hex := fmt.Sprintf("%012x", max(0, int64(at)))
	return hex[:8] + "-" + hex[8:12]
}
