package api

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// requested describes the change that a caller requested.
type requested struct {
	verb    string // "" = as in the route
	key     string
	subject string
	reason  lifecycle.Reason
	since   wire.Time
	comment string
	final   bool // committed is its last level, whatever its kind
}

// operation returns the answer to a change, after waiting for the requested level.
func (c *call) operation(a requested, r authority.Result, err error) (any, error) {
	c.markReplay(r.Outcome.Replayed)
	if err != nil {
		return nil, err
	}
	if a.verb == "" {
		a.verb = c.route.verb.Title()
	}
	k := c.route.verb.Kind
	v := c.Service.View()
	if r.DryRun {
		c.snap.View = v
		return c.plan(v, a, r)
	}
	committed := time.Since(c.began)
	if !r.Outcome.Replayed {
		c.observe(k, authority.Committed, true)
	}
	v, reached := c.awaitLevel(k, r.Outcome, r.RequestID, c.level)
	if !reached {
		c.status = accepted
	}
	if !r.Outcome.Replayed && authority.FenceOf(v, r.Outcome) != nil {
		c.observe(k, c.level, reached)
	}
	c.snap.View = v
	op := wire.Operation{RequestID: r.RequestID, Verb: a.verb, Actor: c.caller.Principal, Subject: a.subject, Key: a.key,
		Versions: r.Outcome.Versions, Reason: a.reason, CompromisedSince: a.since, Comment: a.comment, Warnings: r.Warnings}
	if p := authority.ProposalOf(v, r.Outcome); p != nil {
		o, carried := c.proposed(&op, v, p)
		if !carried {
			return &op, nil
		}
		c.progress(&op, v, k, authority.LevelsOf(v, k, o), p.EndedAt, o)
		return &op, nil
	}
	levels := authority.LevelsOf(v, k, r.Outcome)
	if a.final {
		levels = levels[:1]
	}
	at := r.At
	if at == 0 {
		at = lifecycle.Instant(c.began.UnixMilli())
		if stored, err := v.Operation(c.caller.Principal, r.RequestID); err == nil && stored != nil {
			at = stored.At
		}
	}
	c.progress(&op, v, k, levels, at, r.Outcome)
	if !r.Outcome.Replayed {
		op.Committed.MS = committed.Milliseconds()
	}
	return &op, nil
}

// markReplay marks the answer to a repeated request.
func (c *call) markReplay(replayed bool) {
	if replayed {
		c.w.Header()[wire.HeaderReplayed] = []string{"true"}
	}
}

// await holds the request until a level is reached, its time is up or the node stops.
func (c *call) await(o state.Outcome, l authority.Level) (*state.View, bool) {
	if l == "" || l == authority.Committed || l == authority.Approved && o.Proposal == "" {
		return c.Service.View(), true
	}
	if v, reached := c.Service.Reached(o, l); reached { // most changes take no right away, so there is nothing to wait for
		return v, true
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.hold)
	defer cancel()
	go func() {
		select {
		case <-c.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	if l != authority.Fenced || c.AwaitFence == nil {
		return c.Service.Await(ctx, o, l)
	}
	complete := make(chan bool, 1)
	go func() {
		complete <- c.AwaitFence(ctx, o.Index)
		cancel()
	}()
	v, reached := c.Service.Await(ctx, o, l)
	cancel()
	return v, <-complete || reached
}

// applied is a change that took effect.
type applied struct {
	v       *state.View // at or after the change
	outcome state.Outcome
	at      lifecycle.Instant
	levels  []authority.Level
}

// progress adds the levels to an operation that took effect at the given time.
func (c *call) progress(op *wire.Operation, v *state.View, k command.Kind, levels []authority.Level, at lifecycle.Instant, o state.Outcome) {
	op.Position = transport.Position(v.Position())
	op.Reached, op.Complete = wire.Committed, len(levels) == 1
	op.Committed = &wire.Reached{At: wire.Time(at), Index: o.Index}
	op.Next = []string{}
	defer describeUncertified(op, v, k, o)
	d := descriptions[k]
	if d.progress != nil {
		d.progress(c, op, applied{v: v, outcome: o, at: at, levels: levels})
	}
	if d.crls != nil {
		tracker := &crlTracker{call: c, kind: k, outcome: o, requestID: op.RequestID, at: at}
		if c.describePublication(op, v, tracker); d.revokes != nil {
			c.describeVerifiers(op, v, tracker)
		}
	}
	if len(levels) <= 1 || d.ownLevels {
		return
	}
	if f := authority.FenceOf(v, o); f != nil && levels[1] == authority.Fenced {
		c.describeFence(op, v, f, at)
		return
	}
	if len(o.Versions) == 0 || describeAbandoned(op, v, o) {
		return
	}
	version := o.Versions[len(o.Versions)-1]
	p := authority.ProgressOf(v, o.Key, version)
	level := func(l authority.Level) *wire.Reached {
		when := p.At(l)
		if when == 0 {
			return &wire.Reached{}
		}
		op.Reached, op.Complete = string(l), l == levels[len(levels)-1]
		return &wire.Reached{At: wire.Time(when), MS: max(0, int64(when-at))}
	}
	for _, l := range levels[1:] {
		switch l {
		case authority.Prepared:
			op.Prepared = level(l)
		case authority.Published:
			op.Published = &wire.PublishedAt{At: level(l).At}
		case authority.Activated:
			op.Active = level(l)
		case authority.Destroyed:
			op.Destroyed = level(l)
			if ver := v.Version(o.Key, version); ver != nil && !op.Complete {
				op.Destroyed.By = wire.Time(ver.DestroyAt)
			}
		}
	}
	if op.Complete {
		return
	}
	if p.Ended {
		op.Complete = true
		return
	}
	op.Next = append(op.Next, "chancery wait "+op.RequestID+" --for "+string(levels[len(levels)-1]))
	if key := v.Key(o.Key); key != nil && levels[len(levels)-1] != authority.Destroyed {
		op.WaitsFor = rotationView(v, key, lifecycle.Instant(c.Clock().UnixMilli())).WaitsFor
	}
}

// plan returns the answer to a change that was only planned.
func (c *call) plan(v *state.View, a requested, r authority.Result) (any, error) {
	op := &wire.Operation{RequestID: r.RequestID, Verb: a.verb, Actor: c.caller.Principal, Subject: a.subject, Key: a.key, Plan: true,
		Versions: r.Outcome.Versions, Reason: a.reason, CompromisedSince: a.since, Comment: a.comment, Warnings: r.Warnings, Position: transport.Position(v.Position())}
	if c.wouldNeedSignature(v, r.Change) {
		op.Warnings = append(op.Warnings, wire.WarningTokenCannotSign)
	}
	op.Next = []string{}
	if r.Fence != nil {
		c.describePlannedFence(op, v, r.Fence)
	}
	p := &planned{v: v, outcome: r.Outcome, fence: r.Fence}
	if r.Change != nil { // a transfer of leadership has no command
		p.describe(r.Change)
		if preview := descriptions[r.Change.Kind()].preview; preview != nil {
			if err := preview(c, op, p, r.Change); err != nil {
				return nil, err
			}
		}
	}
	if f := r.Fence; f != nil && op.BlastRadius == nil {
		op.BlastRadius = c.blastRadius(v, v.Key(f.Key), f.Versions, "", op.CompromisedSince.Instant())
	}
	op.Effects = orAccepted(p.effects, a.verb)
	if op.NeedsApproval = r.Approvals != ""; op.NeedsApproval {
		op.Effects = append([]string{"it would wait for people: " + r.Approvals}, op.Effects...)
	}
	return op, nil
}

// wouldNeedSignature reports whether a caller with a token planned a change that must be signed. The
// plan does not fail, because pipelines plan changes that an admin signs later.
func (c *call) wouldNeedSignature(v *state.View, change command.Body) bool {
	hasToken := (c.caller.TokenID != "" && c.caller.TokenKey(v) == "") || c.caller.Claims != nil
	return hasToken && change != nil && c.r.Header.Get(wire.HeaderSignature) == "" && v.Cluster().Settings.RequiresSignatures() &&
		v.ClassOf(&command.Command{Body: change, Header: command.Header{Actor: c.caller.Principal}}) == state.ClassCaller
}

// simulate returns the state that a change would lead to, and stores nothing. It fails for a change
// that needs approval.
func (c *call) simulate(v *state.View, body command.Body) (*state.View, error) {
	trial, err := state.NewTrial(v)
	if err != nil {
		return nil, err
	}
	trial.SkipSignatures()
	o, err := trial.Do(&command.Command{Body: body, Header: command.Header{At: c.Service.Now(), Actor: c.caller.Principal, Node: c.Service.Ledger().NodeID()}})
	if err != nil {
		return nil, err
	}
	return trial.View(), o.Err()
}
