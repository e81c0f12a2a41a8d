package rotation

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ReadyGrace is how long a new version waits for the slower nodes after its first instance
// is ready, if the policy gives no number of instances. After that it does not wait for a
// node that is down. The node's instance joins later, with its own lead.
const ReadyGrace = 10 * lifecycle.Second

// Step is a command that is due.
type Step struct {
	Body  command.Body
	Reads []command.RowRef // the rows it was planned on
	Why   string           // a clause for the log: "its lead of 1h has passed"

	id stepID
}

// NewCKAID makes the CKA_ID of a new instance.
type NewCKAID func() lifecycle.CKAID

// Plan returns the steps that are due at now, ordered by key. If two steps of a key depend
// on the same row, the second one fails and is planned again. Unlike a Loop, it does not know
// which nodes respond, and assumes that a slow one is down.
func Plan(view *state.View, now lifecycle.Instant, draw NewCKAID) []Step {
	return planAll(view, now, draw, nil).steps
}

// planAll plans for every key. draw may be nil if only the times are needed.
func planAll(view *state.View, now lifecycle.Instant, draw NewCKAID, reachable func(lifecycle.NodeID) bool) *planner {
	p := newPlanner(view, now)
	p.draw, p.reachable = draw, reachable
	view.EachKey("", func(k *lifecycle.Key) bool {
		p.planKey(k)
		return true
	})
	p.planTransfers()
	return p
}

// planner has the results of planAll.
type planner struct {
	view    *state.View
	now     lifecycle.Instant
	signers []*lifecycle.Node
	nodes   map[lifecycle.NodeID]*lifecycle.Node
	draw    NewCKAID // nil = plan nothing that needs a CKA_ID
	steps   []Step
	next    lifecycle.Instant
	asks    bool // a gate is closed that a consumer's word could open

	reachable func(lifecycle.NodeID) bool // see Config.Reachable
}

func newPlanner(view *state.View, now lifecycle.Instant) *planner {
	// Apply uses the log's clock, which may be ahead of this node's.
	p := &planner{view: view, now: max(now, view.Clock()), nodes: map[lifecycle.NodeID]*lifecycle.Node{}}
	for _, n := range view.Nodes() {
		p.nodes[n.ID] = n
		if n.Signs() {
			p.signers = append(p.signers, n)
		}
	}
	return p
}

func (p *planner) signs(id lifecycle.NodeID) bool {
	n := p.nodes[id]
	return n != nil && n.Signs()
}

func (p *planner) removed(id lifecycle.NodeID) bool {
	n := p.nodes[id]
	return n == nil || n.Status == lifecycle.Removed
}

// due reports whether the time has come, and otherwise remembers it in next.
func (p *planner) due(at lifecycle.Instant) bool {
	if at == 0 || at <= p.now {
		return at != 0
	}
	if p.next == 0 || at < p.next {
		p.next = at
	}
	return false
}

// gate returns the state of a gate. If it is closed, the pass remembers what could open it.
func (p *planner) gate(k *lifecycle.Key, v *lifecycle.Version, gate lifecycle.Gate) state.Gate {
	g := p.view.Gate(k, v, gate, p.now)
	if !g.Open {
		p.due(g.OpensAt)
		p.asks = p.asks || len(g.Holdouts) > 0
	}
	return g
}

// algorithmHoldouts is like gate for the consumers that must prove a new algorithm.
func (p *planner) algorithmHoldouts(k *lifecycle.Key) []state.ConsumerStatus {
	holdouts := p.view.AlgorithmHoldouts(k, p.now)
	p.asks = p.asks || len(holdouts) > 0
	return holdouts
}

// add plans a step. id specifies what it changes, and gets its kind from body.
func (p *planner) add(id stepID, body command.Body, why string, reads ...command.RowRef) {
	id.kind = body.Kind()
	p.steps = append(p.steps, Step{Body: body, Reads: reads, Why: why, id: id})
}

// planKey plans for one key.
func (p *planner) planKey(k *lifecycle.Key) {
	versions := p.view.Versions(k.ID)
	for _, v := range versions {
		switch v.State {
		case lifecycle.PreActivation:
			p.planPending(k, v)
		case lifecycle.Active:
			p.planActive(k, v)
			if !p.planReplenish(k, v, versions) {
				p.planSuccessor(k, v, versions)
			}
		case lifecycle.Deactivated, lifecycle.Compromised:
			p.planRetired(k, v)
		}
	}
}

// planPending publishes a version when its instances are ready, and activates it when its
// gate is open.
func (p *planner) planPending(k *lifecycle.Key, v *lifecycle.Version) {
	instances := p.view.Instances(k.ID, v.Number)
	switch {
	case paused(k, v):
	case v.PublishedAt == 0 && len(p.algorithmHoldouts(k)) == 0 && p.enoughReady(k, v, instances):
		if why := whyNoLead(k, v); why != "" {
			p.add(stepID{key: k.ID, version: v.Number}, &command.ActivateVersion{Key: k.ID, Version: v.Number}, "its instances are ready and "+why, state.RefKey(k), state.RefVersion(v))
			return
		}
		p.add(stepID{key: k.ID, version: v.Number}, &command.PublishVersion{Key: k.ID, Version: v.Number}, "its instances are ready", state.RefKey(k), state.RefVersion(v))
		return
	case v.PublishedAt != 0 && p.canActivate(k, v, instances):
		p.add(stepID{key: k.ID, version: v.Number}, &command.ActivateVersion{Key: k.ID, Version: v.Number}, p.whyActivate(k, v), state.RefKey(k), state.RefVersion(v))
		return
	default:
		p.noteWaiting(k, v, instances)
	}
	p.addInstances(k, v, instances)
}

// paused reports whether the plan takes no step for the version. Emergency replacements are
// not part of a plan.
func paused(k *lifecycle.Key, v *lifecycle.Version) bool { return k.Pause != nil && !v.Emergency }

func (p *planner) whyActivate(k *lifecycle.Key, v *lifecycle.Version) string {
	if s := v.Skips(lifecycle.GateActivate); s != nil {
		return s.By + " skipped the gate before it"
	}
	if !v.Gated() {
		return "its instances have their certificates"
	}
	if k.Policy.ConfirmActivate && len(p.view.RequiredOf(k.ID, lifecycle.GateActivate, v.Number, p.now)) > 0 {
		return fmt.Sprintf("its lead of %s has passed and its required consumers know it", k.Policy.Lead)
	}
	return p.whyLeadIsOver(k)
}

func (p *planner) whyLeadIsOver(k *lifecycle.Key) string {
	if p.view.Lead(k, p.now) < k.Policy.Lead {
		return "the issuer has no other usable key pair"
	}
	return fmt.Sprintf("its lead of %s has passed", k.Policy.Lead)
}

// whyNoLead returns why a version may become active as soon as it is published, "" if it
// may not. For an emergency replacement, binding the first instance activates the version
// in the same entry. The plan handles the remaining cases: the version was suspended, or
// its node has just returned to service.
func whyNoLead(k *lifecycle.Key, v *lifecycle.Version) string {
	switch {
	case v.Number == 1 && k.Issuer != "":
		return "" // the issuer certifies what is published
	case v.Number == 1:
		return "a first version needs no lead"
	case v.Emergency:
		return "an emergency waits for no lead"
	}
	return ""
}

// countInstances counts the instances of a version on signing nodes.
func (p *planner) countInstances(instances []*lifecycle.Instance) (ready, planned int) {
	for _, i := range instances {
		if p.signs(i.Node) {
			planned++
			if i.Condition == lifecycle.Ready {
				ready++
			}
		}
	}
	return ready, planned
}

// enoughReady reports whether enough instances are ready to publish the version.
func (p *planner) enoughReady(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) bool {
	ready, planned := p.countInstances(instances)
	switch {
	case v.Emergency:
		return ready > 0
	case k.Policy.MinReady > 0:
		return ready >= k.Policy.MinReady
	case ready == 0:
		return false
	case ready == planned:
		return true
	}
	return p.due(graceEnds(k, v, instances)) && !p.awaitsBusyNode(v, instances)
}

const (
	// busyGrace replaces ReadyGrace for a node that responds. It is shorter than the default timeout
	// of key create.
	busyGrace = 45 * lifecycle.Second
	// busyCheckInterval is how soon the leader notices that such a node has stopped responding.
	busyCheckInterval = lifecycle.Second
)

// awaitsBusyNode reports whether a first version still waits for a working node that lacks its key pair.
// The node's device may be generating an RSA key, such as a transport key. If the version became active
// now, the node could not sign for a whole lead. A later version has a lead anyway, and a copy of a shared
// key needs none.
func (p *planner) awaitsBusyNode(v *lifecycle.Version, instances []*lifecycle.Instance) bool {
	if v.Number != 1 || v.Shared != nil || p.reachable == nil {
		return false
	}
	busy := slices.ContainsFunc(instances, func(i *lifecycle.Instance) bool {
		hasFailed := i.Detail != ""
		return i.Condition == lifecycle.Pending && !hasFailed && p.signs(i.Node) && p.reachable(i.Node)
	})
	return busy && !p.due(min(v.Created.At.Add(busyGrace), p.now.Add(busyCheckInterval)))
}

// A device may need seconds for an RSA key pair, and then the nodes make theirs one after
// another. So each finished instance extends the grace period, by a multiple of the longest
// time so far. A node that misses the period signs only after its own lead.
const (
	slowGrace    = 3
	longestGrace = 2 * lifecycle.Minute
)

// graceEnds returns when a version with a ready instance stops waiting for the others.
func graceEnds(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) lifecycle.Instant {
	end := v.Created.At.Add(ReadyGrace)
	if !k.ForVersion(v.Number).Alg.IsRSA() && v.Shared == nil { // transport keys are RSA
		return end
	}
	made := []lifecycle.Instant{v.Created.At}
	for _, i := range instances {
		if i.ReadyAt > v.Created.At {
			made = append(made, i.ReadyAt)
		}
	}
	slices.Sort(made)
	var longest lifecycle.Milliseconds
	for n := 1; n < len(made); n++ {
		longest = max(longest, lifecycle.Milliseconds(made[n]-made[n-1]))
	}
	return max(end, made[len(made)-1].Add(min(slowGrace*longest, longestGrace)))
}

// canActivate reports whether the gate is open and enough instances could sign at once.
// Instances that were bound late are admitted later, and a version that nobody can sign
// with would be an outage.
func (p *planner) canActivate(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) bool {
	if g := p.gate(k, v, lifecycle.GateActivate); !g.Open {
		return false
	}
	return p.countUsable(k, v, instances) >= state.MinReady(k, v)
}

// countUsable counts the instances that could sign if the version were activated now.
func (p *planner) countUsable(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) (n int) {
	for _, i := range instances {
		if i.Condition == lifecycle.Ready && i.PublishedAt != 0 && p.signs(i.Node) &&
			(!v.Gated() || p.due(i.PublishedAt.Add(p.view.Lead(k, p.now)))) {
			n++
		}
	}
	return n
}

// planActive admits instances that were bound later, and plans those of new nodes.
func (p *planner) planActive(k *lifecycle.Key, v *lifecycle.Version) {
	instances := p.view.Instances(k.ID, v.Number)
	for _, i := range instances {
		if p.dueForAdmission(k, i) && len(p.admissionHoldouts(i)) == 0 {
			p.add(stepID{key: k.ID, version: v.Number, node: i.Node}, &command.AdmitInstance{Key: k.ID, Version: v.Number, Node: i.Node},
				p.whyLeadIsOver(k), state.RefKey(k), state.RefVersion(v), state.RefInstance(i))
			if len(p.view.ConsumersOf(k.ID)) > 0 {
				break // if this is the only signer, its admission makes the others wait for the consumers
			}
		}
	}
	p.addInstances(k, v, instances)
}

// dueForAdmission reports whether a new key pair of the active version has been published for its lead.
func (p *planner) dueForAdmission(k *lifecycle.Key, i *lifecycle.Instance) bool {
	return i.WaitsForLead() && p.signs(i.Node) && p.due(i.PublishedAt.Add(p.view.Lead(k, p.now)))
}

// admissionHoldouts is like gate for the consumers that must prove a new key pair.
func (p *planner) admissionHoldouts(i *lifecycle.Instance) []state.ConsumerStatus {
	holdouts := p.view.AdmissionHoldouts(i, p.now)
	p.asks = p.asks || len(holdouts) > 0
	return holdouts
}

// addInstances plans instances for nodes that joined after the version was prepared.
// Existing kids do not change.
func (p *planner) addInstances(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) {
	if !state.PlansInstances(k, v) || p.draw == nil {
		return
	}
	var lacking []*lifecycle.Node
	for _, n := range p.signers {
		if !slices.ContainsFunc(instances, func(i *lifecycle.Instance) bool { return i.Node == n.ID }) {
			lacking = append(lacking, n)
		}
	}
	if len(lacking) == 0 {
		return
	}
	intents, reads := p.intents(lacking)
	p.add(stepID{key: k.ID, version: v.Number}, &command.PlanInstances{Key: k.ID, Version: v.Number, Instances: intents},
		fmt.Sprintf("%d signing nodes have no instance of it", len(lacking)), append(reads, state.RefKey(k), state.RefVersion(v))...)
}

func (p *planner) intents(nodes []*lifecycle.Node) (intents []command.Intent, reads []command.RowRef) {
	for _, n := range nodes {
		intents = append(intents, command.Intent{Node: n.ID, CKAID: p.draw()})
		reads = append(reads, state.RefNode(n))
	}
	return intents, reads
}

// planSuccessor prepares the next version early enough, so that its lead has passed when
// the active one is due for replacement.
func (p *planner) planSuccessor(k *lifecycle.Key, v *lifecycle.Version, versions []*lifecycle.Version) {
	if k.Policy.RotateEvery == 0 || k.Pause != nil || state.RotationInProgress(v, versions) || !p.due(state.RotationDueAt(k, v)) {
		return
	}
	holders := p.holders(k)
	if len(holders) == 0 || p.draw == nil || p.view.SkipsRootCustodyChange(k.ID) {
		return
	}
	intents, reads := p.intents(holders)
	p.add(stepID{key: k.ID, version: k.Newest + 1}, &command.PrepareVersion{Key: k.ID, Version: k.Newest + 1, Instances: intents},
		fmt.Sprintf("version %d is due for rotation every %s", v.Number, k.Policy.RotateEvery), append(reads, state.RefKey(k), state.RefVersion(v))...)
}

// holders returns the nodes that get instances of a new version.
func (p *planner) holders(k *lifecycle.Key) []*lifecycle.Node {
	if k.Custody == lifecycle.Distributed {
		return p.signers
	}
	return slices.DeleteFunc(slices.Clone(p.signers), func(n *lifecycle.Node) bool { return !k.PlacedOn(n.ID) })
}
