package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/discovery"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.Node]]("node.list", wire.PathNodes, "Members and former members, all of them unless a limit is given", (*call).listNodes, paged...).forConsole())
	declare(reading[wire.Node]("node.show", wire.PathNode, "A node", (*call).showNode))
	declare(changing("node.token", wire.PathJoinTokens, "Let one node in", (*call).createJoinToken, effects(joinTokenEffects)).answers(of[wire.JoinToken]()))
	declare(changing("node.promote", wire.PathPromote, "Give a node a vote, or let it sign", (*call).promoteNode, effects(nodeRolesEffects)))
	declare(changing("node.demote", wire.PathDemote, "Take a node's vote away", (*call).demoteNode))
	declare(changing("node.quarantine", wire.PathQuarantine, "Stop a node from signing, or take that back", (*call).quarantineNode, effects(nodeStatusEffects)))
	declare(changing("node.unseal", wire.PathUnseal, "Let a node sign again that was sealed on its own machine", (*call).unsealNode,
		effects(func(p *planned, c *command.LiftSeal) {
			if n := p.v.Node(c.Node); n != nil {
				p.say("node %s would sign again what seal %s keeps it from signing", n.Name, c.ID)
			}
		})))
	declare(changing("node.remove", wire.PathRemoveNode, "Take a node out", (*call).removeNode))
	declare(changing("node.rebuild", wire.PathRebuild, "Let a node with a wiped data directory come back", (*call).rebuildNode))
	declare(changing("cluster.transfer-leader", wire.PathTransferLeader, "Hand leadership over", (*call).transferLeader))
	declare(reading[wire.Cluster]("cluster.show", wire.PathCluster, "What must agree everywhere", (*call).showCluster))
	declare(changing("cluster.set", wire.PathCluster, "Replace the settings", (*call).setCluster,
		effects(func(p *planned, c *command.SetSettings) {
			settingsEffects(p, c.Settings)
			if c.Kit != nil {
				p.say("the kit with the backup recipient %s would be recorded as the cluster's", c.Kit.BackupRecipient)
				if len(c.Kit.EscrowKey) > 0 {
					p.say("the holder of the escrow key %s could open every key that is escrowed by default from then on", c.Kit.EscrowKeySHA256)
				}
			}
			signedChangeEffects(p.say, p.v, c.Settings)
		})).put())
	declare(changing("cluster.raise-format", wire.PathRaiseFormat, "End the way back to an older version, a day early", (*call).raiseFormat))
	declare(changing("cluster.confirm-recovery", wire.PathConfirmRecovery, "After a recovery: say that no right was withdrawn that was lost, so that keys sign again", (*call).confirmRecovery,
		effects(recoveryEffects)))
	declare(changing("cluster.rotate-gossip-key", wire.PathRotateGossip, "Have the leader draw a new gossip key", (*call).rotateGossipKey))
}

func (c *call) node(n *lifecycle.Node) wire.Node {
	w := wire.Node{Name: n.Name, ID: string(n.ID), Incarnation: n.Incarnation, Status: n.Status, Roles: nodeRoleNames(n),
		Leader: c.Service.Ledger().Leadership().Leader == n.ID, Addrs: n.Addrs, Region: n.Region, Version: n.Version, Driver: n.Driver, Algorithms: c.algorithms(n), MaxFormat: n.MaxFormat,
		Joined: origin(n.Joined), RemovedAt: wire.Time(n.RemovedAt), DrainedUntil: wire.Time(n.DrainedUntil), Seals: c.seals(n), Compromised: n.Compromised}
	if f := c.snap.Fence(n.QuarantineIndex); f != nil && n.Status == lifecycle.Quarantined {
		open, _ := c.fenceStatus(c.snap.View, f)
		w.Fence = &wire.Reached{At: wire.Time(f.FencedAt), Index: f.FencedIndex, By: wire.Time(open.FencedBy)}
	}
	return w
}

// algorithms returns the names of the algorithms that a node's key store supports.
func (c *call) algorithms(n *lifecycle.Node) (out []string) {
	for _, o := range c.Service.Offers(n.ID) {
		out = append(out, o.String())
	}
	return out
}

// seals omits a seal of a key that the caller may not read. Without its key, it would appear to
// cover every key.
func (c *call) seals(n *lifecycle.Node) (out []wire.Seal) {
	me := c.snap.Principal(c.caller.Principal)
	for _, s := range n.Seals {
		if s.Key != "" && !access.Decide(me, permission.KeyRead, s.Key).Allowed {
			continue
		}
		out = append(out, wire.Seal{ID: s.ID, Key: string(s.Key), Reason: s.Reason, At: wire.Time(s.At), By: s.By, LiftedAt: wire.Time(s.LiftedAt), LiftedBy: s.LiftedBy})
	}
	return out
}

func (c *call) unsealNode(req authority.Request, in *wire.Unseal) (any, error) {
	r, err := c.Service.UnsealNode(c.r.Context(), req, c.name(), in.ID, in.Reason)
	return c.operation(requested{subject: c.name(), comment: in.Reason}, r, err)
}

func nodeRoleNames(n *lifecycle.Node) []string {
	out := []string{}
	if n.Voter {
		out = append(out, "voter")
	}
	if n.Signer {
		out = append(out, "signer")
	}
	return out
}

func (c *call) listNodes() (any, error) {
	var items []wire.Node
	for _, n := range c.snap.Nodes() {
		items = append(items, c.node(n))
	}
	items, next, err := pageOrAll(c, items, func(n wire.Node) string { return n.ID })
	return listOf(c, items, next), err
}

func (c *call) showNode() (any, error) {
	n, err := authority.FindNode(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	out := c.node(n)
	out.Position = new(transport.Position(c.snap.Position()))
	has, toTakeOver := countPairs(c.snap.View, n)
	out.KeyPairs, out.ToTakeOver = has, len(toTakeOver)
	out.Readiness = c.nodeReadiness(n, toTakeOver)
	return out, nil
}

// countPairs returns how many key pairs a node has, and those of its predecessor that it
// still has to take over.
func countPairs(v *state.View, n *lifecycle.Node) (has int, toTakeOver []*lifecycle.Instance) {
	v.EachInstance(func(i *lifecycle.Instance) bool {
		switch {
		case i.Node == n.ID && i.KID != "" && !i.IsErased() && i.Condition != lifecycle.Lost:
			has++
		case n.Predecessor != "" && i.Node == n.Predecessor && i.Inheritable(v.Version(i.Key, i.Version)):
			if own := v.Instance(i.Key, i.Version, n.ID); own == nil || own.KID == "" {
				toTakeOver = append(toTakeOver, i)
			}
		}
		return true
	})
	return has, toTakeOver
}

func (c *call) createJoinToken(req authority.Request, in *wire.CreateJoinToken) (any, error) {
	if c.EncodeJoinToken == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node cannot make join tokens")
	}
	r, secret, err := c.Service.CreateJoinToken(c.r.Context(), req,
		authority.TokenSpec{TTL: in.TTL, Replace: in.Replace, Adopt: in.Adopt, Voter: in.Voter, Signer: in.Signer, Spare: in.Spare})
	if err != nil {
		return c.operation(requested{}, r, err)
	}
	c.markReplay(r.Outcome.Replayed)
	out := wire.JoinToken{ID: r.Outcome.Subject, RequestID: r.RequestID, Position: c.newPosition()}
	if t := c.snap.JoinToken(out.ID); t != nil && !r.DryRun {
		out.ExpiresAt = wire.Time(t.ExpiresAt)
	}
	if plan, op := proposedSecret[*command.AddJoinToken](c, r); op != nil {
		out.ID, out.ExpiresAt, out.Approval = plan.ID, wire.Time(plan.ExpiresAt), op
	}
	if secret.ID != "" {
		if out.Token, out.Command, err = c.EncodeJoinToken(secret); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (c *call) promoteNode(req authority.Request, in *wire.Promote) (any, error) {
	if !in.Voter && !in.Signer {
		return nil, wire.Errorf(wire.Invalid, "promote to what?").WithHint("--voter, --signer or both")
	}
	before := c.Service.View()
	r, err := c.Service.PromoteNode(c.r.Context(), req, c.name(), in.Voter, in.Signer)
	out, err := c.operation(requested{subject: c.name()}, r, err)
	if in.Voter {
		c.addForecast(out, before, health.Promote)
	}
	return out, err
}

// demoteNode refuses to leave the voters without a quorum: Raft would adopt the new configuration,
// fail to commit it, and stop until enough voters return.
func (c *call) demoteNode(req authority.Request, _ *wire.Demote) (any, error) {
	var forecast health.Forecast
	r, err := c.Service.DemoteNode(c.r.Context(), req, c.name(), func(v *state.View, n *lifecycle.Node) error {
		forecast = c.forecast(v, health.Demote, n)
		if forecast.LosesQuorum {
			return authority.Refuse(state.NotReady, "bring the missing voters back, or demote them first: chancery status", "nothing was changed: %s", forecast.Warning)
		}
		return nil
	})
	if forecast.Warning != "" {
		r.Warnings = append(r.Warnings, forecast.Warning)
	}
	return c.operation(requested{subject: c.name()}, r, err)
}

func (c *call) quarantineNode(req authority.Request, in *wire.Quarantine) (any, error) {
	a := requested{subject: c.name(), comment: in.Reason}
	if in.Release && in.Drain != 0 {
		return nil, wire.Errorf(wire.Invalid, "drain the node, or release it?")
	}
	if in.Drain != 0 {
		before := c.Service.View()
		r, err := c.Service.DrainNode(c.r.Context(), req, c.name(), in.Reason, in.Drain)
		out, err := c.operation(a, r, err)
		c.addForecast(out, before, health.DrainAndStop)
		return out, err
	}
	if in.Release {
		a.verb = "node release"
	}
	r, err := c.Service.QuarantineNode(c.r.Context(), req, c.name(), in.Reason, in.Release)
	return c.operation(a, r, err)
}

func (c *call) removeNode(req authority.Request, in *wire.RemoveNode) (any, error) {
	before := c.Service.View()
	r, err := c.Service.RemoveNode(c.r.Context(), req, authority.RemoveSpec{Node: c.name(), Reason: in.Reason, Lost: in.Lost, Compromised: in.Compromised, Patience: c.hold})
	out, err := c.operation(requested{subject: c.name(), comment: in.Reason}, r, err)
	if req.DryRun || !in.Compromised { // the revocations that follow must not wait for a silent node
		c.addForecast(out, before, health.Remove)
	}
	if op, ok := out.(*wire.Operation); ok {
		lost(op, c.lossOf(before, before.NodeByName(c.name()), nil))
	}
	return out, err
}

// rebuildNode has nothing to do: a node that starts with an empty data directory and its
// identity asks for its new incarnation itself.
func (c *call) rebuildNode(_ authority.Request, _ *wire.Rebuild) (any, error) {
	return nil, wire.Errorf(wire.NotAvailable, "a node is rebuilt on its own machine, not from here").
		WithHint("on %s: stop the server, run chancery node rebuild --config F, start it again", c.name())
}

func (c *call) transferLeader(req authority.Request, in *wire.TransferLeader) (any, error) {
	r, err := c.Service.TransferLeadership(c.r.Context(), req, in.Target)
	return c.operation(requested{subject: in.Target, final: true}, r, err)
}

func (c *call) showCluster() (any, error) {
	row := c.snap.Cluster()
	c.w.Header()["Etag"] = []string{wire.ETag(row.Rev)}
	out := wire.Cluster{ID: row.ID, Name: row.Name, Epoch: row.Epoch, Format: row.Format, Revision: row.Rev, Settings: row.Settings,
		CABundle: caBundle(c.snap.View, c.now()), Created: origin(row.Created), Position: transport.Position(c.snap.Position()),
		JoinPending: c.snap.HasUsableJoinToken(), Kit: row.Kit, FormerKitKeys: row.FormerKitKeys, SharedByDefault: c.Service.SharedByDefault(c.snap.View)}
	if !c.seesWebhookURLs() {
		out.Settings = redactSettings(out.Settings)
	}
	if k := row.GossipKey; k != nil {
		out.Gossip = &wire.GossipKey{Generation: k.Generation, Digest: k.Digest, Rotated: origin(k.Rotated)}
	}
	if s := row.ACMESecret; s != nil {
		out.ACME = &wire.GossipKey{Generation: s.Newest.Generation, Digest: s.Newest.Digest, Rotated: origin(s.Newest.Rotated)}
	}
	return out, nil
}

// caBundle returns the CA certificates with which a client verifies all nodes.
func caBundle(v *state.View, now lifecycle.Instant) string {
	cas := v.NodeCAs(now.Add(-discovery.RetiredCALifetime))
	text := nodetrust.FormerComments(v.Nodes(), cas)
	for _, der := range cas {
		text += pemOf(der)
	}
	return text
}

func (c *call) setCluster(req authority.Request, in *wire.SetCluster) (any, error) {
	revision, err := c.ifMatch()
	if err != nil {
		return nil, err
	}
	req.Comment = in.Comment
	before := c.Service.View()
	r, err := c.Service.SetSettingsAndKit(c.r.Context(), req, revision, in.Kit, func(lifecycle.Settings) (lifecycle.Settings, error) { return in.Settings, nil })
	if err == nil {
		r.Warnings = append(r.Warnings, c.missedOwnerWarnings(before, in.Settings)...)
	}
	return c.reachable(c.operation(requested{comment: in.Comment}, r, err))
}

func (c *call) raiseFormat(req authority.Request, _ *wire.RaiseFormat) (any, error) {
	r, err := c.Service.RaiseFormat(c.r.Context(), req)
	return c.operation(requested{}, r, err)
}

func (c *call) confirmRecovery(req authority.Request, in *wire.ConfirmRecovery) (any, error) {
	r, err := c.Service.ConfirmRecovery(c.r.Context(), req, in.Comment)
	return c.operation(requested{comment: in.Comment}, r, err)
}

func recoveryEffects(p *planned, c *command.ConfirmRecovery) {
	recovery, held := p.v.Cluster().Recovery, 0
	if recovery == nil || recovery.Epoch != c.Epoch { // a proposal from before another recovery
		p.say("nothing would change: the cluster is no longer in epoch %d", c.Epoch)
		return
	}
	p.v.EachKey("", func(k *lifecycle.Key) bool {
		if recovery.Holds(k) {
			held++
		}
		return true
	})
	p.say("the recovery into epoch %d would be confirmed, and the keys that wait for that could sign again (%d)", c.Epoch, held)
	p.say("anything that was revoked or suspended after log entry %d, and not again since the recovery, would be trusted", recovery.Base)
}

func (c *call) rotateGossipKey(req authority.Request, _ *wire.RotateGossipKey) (any, error) {
	r, err := c.Service.RotateGossipKey(c.r.Context(), req)
	return c.operation(requested{}, r, err)
}

func nodeEffects(p *planned, n *lifecycle.Node) {
	only := 0
	p.v.EachInstance(func(i *lifecycle.Instance) bool {
		if ver := p.v.Version(i.Key, i.Version); i.Node == n.ID && ver != nil && i.MaySign(ver) {
			only++
		}
		return true
	})
	p.say("node %s holds %d instances that sign now", n.Name, only)
}

// nodeRolesEffects describes a promotion or a demotion.
func nodeRolesEffects(p *planned, c *command.SetNodeRoles) {
	n := p.v.Node(c.ID)
	nodeEffects(p, n)
	if n.Voter && !c.Voter {
		p.say("node %s would lose its vote, and stay a member", n.Name)
	}
	if !n.Voter && c.Voter {
		p.say("node %s would get a vote", n.Name)
	}
	if !n.Signer && c.Signer {
		p.say("node %s would become a signer, and could hold keys", n.Name)
	}
	if n.Voter == c.Voter && n.Signer == c.Signer {
		p.say("node %s would keep the roles that it has", n.Name)
	}
}

// maxListedKeys limits the key names in one line of a plan.
const maxListedKeys = 20

// nodeStatusEffects describes a quarantine, a drain, their end, or a removal.
func nodeStatusEffects(p *planned, c *command.SetNodeStatus) {
	n := p.v.Node(c.ID)
	nodeEffects(p, n)
	switch {
	case c.Status == lifecycle.Member:
		p.say("node %s would return to service", n.Name)
		return
	case c.Status == lifecycle.Removed:
		p.say("node %s would be removed from the cluster", n.Name)
	case c.Until != 0:
		p.say("node %s would be drained until %s", n.Name, c.Until)
	default:
		p.say("node %s would be quarantined until it is released", n.Name)
	}
	drainEffects(p.say, p.v, n)
}

// drainEffects lists the keys that a node signs with, and the CRLs that no other node can sign.
func drainEffects(say func(string, ...any), v *state.View, n *lifecycle.Node) {
	var elsewhere, alone []string
	v.EachInstance(func(i *lifecycle.Instance) bool {
		switch ver := v.Version(i.Key, i.Version); {
		case i.Node != n.ID || ver == nil || !i.MaySign(ver):
		case authority.SignsElsewhere(v, i):
			elsewhere = append(elsewhere, string(i.Key))
		default:
			alone = append(alone, string(i.Key))
		}
		return true
	})
	if len(elsewhere) > 0 {
		say("other nodes would keep signing with %s", truncateKeys(elsewhere))
	}
	if len(alone) > 0 {
		say("no node would sign with %s", truncateKeys(alone))
	}
	for _, ca := range v.CACerts("") {
		if crl := v.CRLState(ca.KID, 0); crl != nil && v.NeedsRevocationData(ca, v.Clock()) && slices.Equal(v.CASigners(ca), []lifecycle.NodeID{n.ID}) {
			say("only %s can renew its CRL for %s version %d, which expires at %s", n.Name, ca.Issuer, ca.Version, crl.NextUpdate)
		}
	}
}

func truncateKeys(names []string) string {
	if more := len(names) - maxListedKeys; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedKeys], ", "), more)
	}
	return strings.Join(names, ", ")
}
