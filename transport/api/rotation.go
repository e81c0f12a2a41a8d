package api

import (
	"cmp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.KeyRotation]]("rotation.list", wire.PathRotations, "Rotations under way, paused or on their way out; with state: waiting, paused, soon or all", (*call).listRotations, with(paged, wire.QueryState)...).scoped().forConsole().
		omits("rotations", permission.KeyRead))
	declare(reading[wire.KeyRotation]("rotation.show", wire.PathRotation, "How far the versions of a key have come, and what they wait for", (*call).showRotation).scoped().forConsole())
	declare(changing("rotation.pause", wire.PathPauseRotation, "Hold the plan of a key", (*call).pauseRotation,
		effects(func(p *planned, c *command.PauseRotation) {
			p.say("no version of %s would be prepared, published, activated or withdrawn until somebody resumes its rotation", c.Key)
		})))
	declare(changing("rotation.resume", wire.PathResumeRotation, "Let the plan of a key go on", (*call).resumeRotation,
		effects(func(p *planned, c *command.ResumeRotation) { resumeEffects(p.say, p.v, p.v.Key(c.Key)) })))
	declare(changing("rotation.skip", wire.PathSkipGate, "Open a gate before its time", (*call).skipGate,
		effects(func(p *planned, c *command.SkipGate) { skipEffects(p.say, p.v, p.v.Key(c.Key), p.outcome.Versions) })))
	declare(changing("rotation.rollback", wire.PathRollBack, "Give a version up that has not signed yet", (*call).rollBack,
		about[*command.RollBack]{preview: (*call).previewRollBack}))
}

func (c *call) pauseRotation(req authority.Request, in *wire.PauseRotation) (any, error) {
	r, err := c.Service.PauseRotation(c.r.Context(), req, c.name(), in.Reason)
	return c.operation(requested{key: c.name(), comment: in.Reason}, r, err)
}

func (c *call) resumeRotation(req authority.Request, in *wire.ResumeRotation) (any, error) {
	r, err := c.Service.ResumeRotation(c.r.Context(), req, c.name(), in.Comment)
	return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
}

func (c *call) skipGate(req authority.Request, in *wire.SkipGate) (any, error) {
	r, err := c.Service.SkipGate(c.r.Context(), req, authority.SkipSpec{Key: c.name(), Version: in.Version, Gate: string(in.Gate), Comment: in.Comment})
	return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
}

func (c *call) rollBack(req authority.Request, in *wire.RollBack) (any, error) {
	r, err := c.Service.RollBack(c.r.Context(), req, authority.VersionSpec{Key: c.name(), Version: in.Version, Comment: in.Comment})
	return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
}

func (c *call) showRotation() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	row := c.keyRotation(k, rotation.Explain(c.snap.View, k.ID, c.now()))
	row.Position, row.AsOf = transport.Position(c.snap.Position()), wire.AsTime(c.snap.AsOf)
	return row, nil
}

func (c *call) keyRotation(k *lifecycle.Key, p rotation.Progress) wire.KeyRotation {
	return wire.KeyRotation{Key: string(k.ID), Owner: k.Owner, ActiveVersion: k.Active, Overdue: health.Overdue(c.snap.View, k, c.now()), Rotation: *rotationOf(k, p)}
}

// selections filter the list of rotations.
var selections = map[string]func(rotation.Progress) bool{
	wire.RotationsGoing: func(p rotation.Progress) bool {
		return p.Pause != nil || p.Phase != rotation.Idle && p.Phase != rotation.Ended || len(p.Retiring) > 0
	},
	wire.RotationsWaiting: func(p rotation.Progress) bool { return p.Pause == nil && rotation.ForSomebody(p.WaitsFor) },
	wire.RotationsPaused:  func(p rotation.Progress) bool { return p.Pause != nil },
	wire.RotationsAll:     func(rotation.Progress) bool { return true },
}

func (c *call) listRotations() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	if c.query.Get(wire.QueryState) == wire.RotationsSoon {
		return c.soonRotations(limit)
	}
	want := selections[c.query.Get(wire.QueryState)]
	if want == nil {
		return nil, wire.Errorf(wire.Invalid, "%s: %.20q is none of %s, %s, %s and %s", wire.QueryState, c.query.Get(wire.QueryState), wire.RotationsWaiting, wire.RotationsPaused, wire.RotationsSoon, wire.RotationsAll)
	}
	return pageOfKeys(c, limit, func(k *lifecycle.Key) (wire.KeyRotation, bool) {
		p := rotation.Explain(c.snap.View, k.ID, c.now())
		if !want(p) {
			return wire.KeyRotation{}, false
		}
		return c.keyRotation(k, p), true
	}), nil
}

func rotationView(v *state.View, k *lifecycle.Key, now lifecycle.Instant) *wire.Rotation {
	r := rotationOf(k, rotation.Explain(v, k.ID, now))
	pending := k.Newest > 1 && v.Version(k.ID, k.Newest).State == lifecycle.PreActivation
	r.SkipsLead = pending && v.Lead(k, now) < k.Policy.Lead
	return r
}

func rotationOf(k *lifecycle.Key, p rotation.Progress) *wire.Rotation {
	r := &wire.Rotation{Step: step(k, p), Retiring: []wire.Step{}}
	if p.Pause != nil {
		r.Paused, r.PausedAt, r.PausedBy, r.PauseReason = true, wire.Time(p.Pause.At), wire.Text(p.Pause.By), wire.Text(p.Pause.Reason)
	}
	for _, old := range p.Retiring {
		r.Retiring = append(r.Retiring, step(k, old))
	}
	return r
}

func step(k *lifecycle.Key, p rotation.Progress) wire.Step {
	s := wire.Step{Phase: string(p.Phase), Version: p.Version, Next: p.Next, EarliestAt: wire.Time(p.EarliestAt), WaitsFor: []wire.Blocker{}}
	for _, w := range p.WaitsFor {
		b := wire.Blocker{Kind: w.Kind, Name: w.Name, Owner: w.Owner, Since: wire.Time(w.SinceAt), Detail: w.Detail, Hint: w.Hint}
		b.Owner = cmp.Or(b.Owner, k.Owner)
		if b.Name == "" {
			b.Name, b.Detail = w.Detail, ""
		}
		s.WaitsFor = append(s.WaitsFor, b)
	}
	return s
}

// skipEffects describes what the version would not wait for.
func skipEffects(say func(string, ...any), v *state.View, k *lifecycle.Key, versions []uint64) {
	if k == nil || len(versions) != 1 {
		return
	}
	ver := v.Version(k.ID, versions[0])
	if ver == nil {
		return
	}
	name := versionsText(string(k.ID), versions)
	if ver.State == lifecycle.Active {
		for _, i := range v.Instances(k.ID, ver.Number) {
			for _, h := range v.AdmissionHoldouts(i, v.Clock()) {
				say("%s would sign with %s after its lead, although consumer %s of %s has not confirmed its public key", nodeName(v, i.Node), name, h.Consumer.Name, h.Consumer.Owner)
			}
		}
		return
	}
	gate := lifecycle.GateWithdraw
	if ver.State == lifecycle.PreActivation {
		gate = lifecycle.GateActivate
	}
	g := v.Gate(k, ver, gate, v.Clock())
	if k.Pause != nil {
		say("%s would pass its gate only after the rotation is resumed", name)
	} else if gate == lifecycle.GateActivate {
		say("%s would sign as soon as enough of its instances are ready", name)
		if g.OpensAt > v.Clock() {
			say("verifiers that load it later than that would refuse what it signs: its lead would have lasted until %s", g.OpensAt)
		}
		for _, n := range g.Uncertified {
			say("%s would issue nothing until its instance has a CA certificate", n.Name)
		}
	} else {
		say("%s would leave the JWKS at once: what it signed would not verify any more", name)
		if g.OpensAt > v.Clock() {
			say("its verify window would have lasted until %s", g.OpensAt)
		}
	}
	for _, h := range g.Holdouts {
		say("consumer %s of %s has not confirmed: %d of %d instances have", h.Consumer.Name, h.Consumer.Owner, h.Have, h.Expect)
	}
}

// resumeEffects describes the next automatic step.
func resumeEffects(say func(string, ...any), v *state.View, k *lifecycle.Key) {
	if k == nil {
		return
	}
	p := rotation.Explain(v, k.ID, v.Clock())
	switch {
	case p.Next == "":
		say("the rotation of %s would go on; nothing is due", k.ID)
	case p.EarliestAt == 0 || p.EarliestAt <= v.Clock():
		say("the rotation of %s would go on: next is to %s, as soon as nothing else holds it", k.ID, p.Next)
	default:
		say("the rotation of %s would go on: next is to %s, not before %s", k.ID, p.Next, p.EarliestAt)
	}
}

func (c *call) previewRollBack(op *wire.Operation, p *planned, r *command.RollBack) error {
	err := previewStop(c, op, p, r)
	p.say("%s would never sign", versionsText(op.Key, op.Versions))
	return err
}
