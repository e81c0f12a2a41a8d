package api

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("key.replace", wire.PathReplace, "Revoke and re-issue in one act", (*call).replaceKey,
		about[*command.Replace]{preview: (*call).previewReplace, progress: (*call).replacementProgress, ownLevels: true, revokes: (*crlTracker).replacedKeys}))
}

func (c *call) replaceKey(req authority.Request, in *wire.Replace) (any, error) {
	if !in.Emergency {
		return nil, wire.Errorf(wire.Invalid, "a replacement waits for nobody: say so with emergency").
			WithHint("chancery key rotate %s makes a new version without ending what the old one signed", c.name())
	}
	spec := authority.ReplaceSpec{Key: c.name(), Versions: in.Versions, Reason: string(in.Reason), CompromisedSince: in.CompromisedSince.Instant(),
		Comment: in.Comment, Distrust: in.Distrust}
	before := c.Service.View()
	r, err := c.Service.Replace(c.r.Context(), req, spec)
	response, err := c.operation(requested{key: c.name(), reason: in.Reason, since: in.CompromisedSince, comment: in.Comment}, r, err)
	if replace, ok := r.Change.(*command.Replace); ok && !r.DryRun {
		c.addDistrusted(response, before, replace.Revocation())
	}
	return response, err
}

// exchangedVersions returns the versions that a replacement ended, and the one that it made.
func exchangedVersions(o state.Outcome) (old []uint64, made uint64) {
	old, made = authority.ReplacedVersions(o)
	return notNil(old), made
}

func (t *crlTracker) replacedKeys(v *state.View) (revoked health.Revocations, known bool) {
	old, _ := exchangedVersions(t.outcome)
	return health.Revocations{v.RevokedVersions(t.outcome.Key, old)}, true
}

func (c *call) replacementProgress(op *wire.Operation, done applied) {
	c.replaced(op, done.v, done.levels, done.at, done.outcome)
	if done.v.Issuer(done.outcome.Key) != nil { // the level "published" refers to the new version, but a CRL may need an operator
		c.describeBlockers(op, done.v, caPublication(c.localHealth(done.v), done.outcome))
	}
}

// replaced adds how far a replacement is: the end of the old versions and the start of the
// new one. These happen at the same time, in any order. Reached is the last level for which
// all earlier ones are reached.
func (c *call) replaced(op *wire.Operation, v *state.View, levels []authority.Level, at lifecycle.Instant, o state.Outcome) {
	op.Versions, op.NewVersion = exchangedVersions(o)
	op.Nodes = []wire.NodeOutcome{}
	if f := v.Fence(o.Index); f != nil {
		c.describeFence(op, v, f, at)
	}
	p := authority.ProgressOf(v, o.Key, op.NewVersion)
	op.Published, op.Active = &wire.PublishedAt{}, &wire.Reached{}
	if k := v.Key(o.Key); k != nil && p.PublishedAt != 0 {
		op.Published = publishedAt(k, p.PublishedAt)
	}
	if p.ActiveAt != 0 {
		op.Active = &wire.Reached{At: wire.Time(p.ActiveAt), MS: max(0, int64(p.ActiveAt-at))}
	}
	c.joining(op, v, o.Key, at)
	conf := authority.ConfirmationOf(v, o)
	op.StillTrusting, op.Confirmed = c.dependents(conf.Trusting), &wire.Reached{}
	c.countVerifiers(op, v, []state.Revoked{v.RevokedVersions(o.Key, op.Versions)})
	if conf.At != 0 {
		op.Confirmed = &wire.Reached{At: wire.Time(conf.At), MS: max(0, int64(conf.At-at))}
	}
	op.Reached, op.Complete = wire.Committed, true
	for _, l := range levels[1:] {
		if l == authority.Confirmed && conf.At == 0 { // verifiers must drop the old versions even if the new one has ended
			op.Complete = p.Ended && p.ActiveAt == 0
			break
		}
		if past := p.Ended && l != authority.Fenced && l != authority.Settled; !op.Has(string(l)) && !past {
			op.Complete = false
			break
		}
		if op.Has(string(l)) {
			op.Reached = string(l)
		}
	}
	if p.ActiveAt == 0 && !p.Ended {
		op.Next = append(op.Next, "chancery wait "+op.RequestID+" --for "+wire.Activated)
		if k := v.Key(o.Key); k != nil {
			op.WaitsFor = rotationView(v, k, lifecycle.Instant(c.Clock().UnixMilli())).WaitsFor
		}
	}
	if p.Ended && op.Has(wire.Fenced) && describeAbandoned(op, v, o) {
		op.Error = op.Error.WithHint("the old versions are revoked; fix the cause and run the command again")
		return
	}
	op.WaitsFor = append(op.WaitsFor, c.consumerBlockers(conf.Missing)...)
}

// joining adds how far each node is with its key pair of the new version.
func (a *API) joining(op *wire.Operation, v *state.View, key lifecycle.KeyID, at lifecycle.Instant) {
	ver := v.Version(key, op.NewVersion)
	if ver == nil {
		return
	}
	for _, i := range v.Instances(key, op.NewVersion) {
		name := nodeName(v, i.Node)
		n := slices.IndexFunc(op.Nodes, func(o wire.NodeOutcome) bool { return o.Node == name })
		if n < 0 { // the node joined after the fence, so it had nothing to stop
			op.Nodes = append(op.Nodes, wire.NodeOutcome{Node: name})
			n = len(op.Nodes) - 1
		}
		with := a.instance(v, ver, i)
		op.Nodes[n].Instance = &wire.NodeInstance{Condition: i.Condition, KID: with.KID, At: with.PublishedAt, MaySign: with.MaySign, Why: i.Detail}
		if i.PublishedAt != 0 {
			op.Nodes[n].Instance.MS = max(0, int64(i.PublishedAt-at))
		}
	}
	slices.SortFunc(op.Nodes, func(a, b wire.NodeOutcome) int { return strings.Compare(a.Node, b.Node) })
}

func (c *call) previewReplace(op *wire.Operation, p *planned, r *command.Replace) error {
	op.Versions, op.NewVersion = exchangedVersions(p.outcome)
	if err := c.describeKeyChange(p, r, keyChange{versions: op.Versions, replaces: true}); err != nil {
		return err
	}
	k := p.v.Key(r.Key)
	replaceEffects(p.say, p.v, k, p.outcome)
	c.describeRevocation(op, p.v, r.Revocation())
	replacing(p.say, op, p.v, k)
	return nil
}

// replacing adds which nodes would make key pairs of the new version at once. How long that
// takes depends on their key stores.
func replacing(say func(string, ...any), op *wire.Operation, v *state.View, k *lifecycle.Key) {
	op.Active = &wire.Reached{}
	var absent []string
	for i, n := range op.Nodes {
		node := v.NodeByName(n.Node)
		if node == nil || !node.Signs() || !k.PlacedOn(node.ID) {
			continue
		}
		op.Nodes[i].Instance = &wire.NodeInstance{Condition: lifecycle.Pending}
		getsEnvelope := k.Sharing != nil && v.UsableTransportKey(node.ID) != nil
		if n.Outcome == wire.LeaseExpired && !getsEnvelope {
			absent = append(absent, n.Node)
		}
	}
	if len(absent) > 0 && k.Sharing != nil {
		say("%s would not receive the new key: only the holders that respond do", strings.Join(absent, ", "))
	} else if len(absent) > 0 {
		say("%s would join when it is back: nobody waits for a node that is not heard", strings.Join(absent, ", "))
	}
}

func replaceEffects(say func(string, ...any), v *state.View, k *lifecycle.Key, o state.Outcome) {
	old, made := exchangedVersions(o)
	if len(old) == 0 {
		say("%s has no version left to revoke", k.ID)
	}
	holders := signingNodes(v)
	if k.Custody == lifecycle.Singleton {
		holders = []string{nodeName(v, k.Node)}
	}
	if k.Sharing != nil {
		say("the holders that respond would share one new key pair for version %d, with the same escrow key; it signs at once, without the lead of %s", made, k.Policy.Lead)
	} else {
		say("%s would each make a key pair for version %d; the first that is ready is published and signs at once, without the lead of %s", strings.Join(holders, ", "), made, k.Policy.Lead)
	}
	switch is := v.Issuer(k.ID); {
	case is != nil && is.Kind == lifecycle.ExternalIssuer:
		say("it would issue nothing until its parent has signed its CA certificate, in a ceremony or from chancery issuer csr %s", k.ID)
		return
	case is != nil && is.Kind == lifecycle.IssuingIssuer:
		say("it would issue once %s has signed its CA certificate", is.Parent)
		return
	}
	say("verifiers would accept nothing of it before they load the new JWKS: caches have let go of the old one within %s", k.Policy.LongestCached())
}
