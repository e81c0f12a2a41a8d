package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Peer is what a member node may ask of the authority: fixed requests about itself and its
// own instances. The node's identity comes from its TLS key and is compared with every
// argument, so a stolen node can only lie about itself.
type Peer struct {
	s      *Service
	id     lifecycle.NodeID
	remote string

	signature []byte // see WithSignature
}

// Peer returns the requests of a node whose TLS key the caller has verified.
func (s *Service) Peer(id lifecycle.NodeID, remote string) *Peer {
	return &Peer{s: s, id: id, remote: remote}
}

// identify checks that this node leads and that the caller is a member that asks about itself.
func (p *Peer) identify(ctx context.Context, verb string, about lifecycle.NodeID) (*lifecycle.Node, error) {
	if l := p.s.ledger.Leadership(); !l.Self || !l.Ready {
		return nil, ledger.ErrNotLeader
	}
	n := p.s.View().Node(p.id)
	if n == nil || n.Status == lifecycle.Removed || about != p.id {
		return nil, p.deny(ctx, verb, about)
	}
	return n, nil
}

// deny records a denial and returns it.
func (p *Peer) deny(ctx context.Context, verb string, about lifecycle.NodeID) error {
	name := p.id.Short()
	if n := p.s.View().Node(p.id); n != nil {
		name = n.Name
	}
	if err := p.s.recordNode(ctx, p.id, "node:"+name, verb, p.remote, false); err != nil {
		return err
	}
	return &Denied{fmt.Sprintf("node %s may not do %s for node %s", p.id.Short(), verb, about.Short())}
}

// admit is identify for a request that gets an audit record also when it is allowed.
func (p *Peer) admit(ctx context.Context, verb string, about lifecycle.NodeID) (*lifecycle.Node, error) {
	n, err := p.identify(ctx, verb, about)
	if err != nil {
		return nil, err
	}
	return n, p.s.recordNode(ctx, p.id, "node:"+n.Name, verb, p.remote, true)
}

// propose admits a request that the node makes about itself, and proposes its command.
func (p *Peer) propose(ctx context.Context, verb string, about lifecycle.NodeID, c command.Body) (state.Outcome, error) {
	n, err := p.admit(ctx, verb, about)
	if err != nil {
		return state.Outcome{}, err
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// BindInstance registers the key pair that a node has generated. verify checks the proof of
// possession.
func (p *Peer) BindInstance(ctx context.Context, c *command.BindInstance, verify func(k *lifecycle.Key, cluster string) error) (state.Outcome, error) {
	n, err := p.admit(ctx, "instance.bind", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	v := p.s.View()
	k, err := FindKey(v, string(c.Key))
	if err != nil {
		return state.Outcome{}, err
	}
	if err := verify(k, v.Cluster().ID); err != nil {
		return state.Outcome{}, &Denied{fmt.Sprintf("the proof of possession of %s/%d from %s does not hold: %v", c.Key, c.Version, n.Name, err)}
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// ReportCondition records that an instance of the node was lost or found again.
func (p *Peer) ReportCondition(ctx context.Context, c *command.ReportCondition) (state.Outcome, error) {
	return p.propose(ctx, "instance.report", c.Node, c)
}

// ConfirmErased records the node's evidence that a key pair is erased.
func (p *Peer) ConfirmErased(ctx context.Context, c *command.ConfirmErased) (state.Outcome, error) {
	return p.propose(ctx, "instance.erased", c.Node, c)
}

// UpdateNode records a node's addresses and version. If its data directory was rebuilt, the
// node has a new incarnation: the old server leaves Raft's configuration, and the new one
// enters without a vote. If the node table still lists the vote, reconcileServers restores it.
func (p *Peer) UpdateNode(ctx context.Context, c *command.UpdateNode) (state.Outcome, error) {
	n, err := p.admit(ctx, "node.update", c.ID)
	if err != nil {
		return state.Outcome{}, err
	}
	if repeatsIncarnation(c, n) {
		// Each entry would void the signature of a promotion that is waiting for this node to catch up.
		return state.Outcome{Subject: n.Name}, nil
	}
	if c.Incarnation == "" || c.Incarnation == n.Incarnation {
		return p.s.proposeStatement(ctx, n, c, p.signature)
	}
	if err := p.s.checkOtherVoter(n); err != nil {
		return state.Outcome{}, err
	}
	cmd, o, err := p.s.prepareStatement(n, c, p.signature)
	if err != nil {
		return o, err
	}
	if err := p.s.members.RemoveServer(ctx, n.ServerID()); err != nil {
		return state.Outcome{}, fmt.Errorf("remove the old server: %w", err)
	}
	if o, err = p.s.commitStatement(ctx, cmd); err != nil {
		return o, err
	}
	fresh := p.s.View().Node(p.id)
	if err := p.s.members.AddNonvoter(ctx, fresh.ServerID(), fresh.Addrs.Node); err != nil {
		return o, fmt.Errorf("add the rebuilt server: %w", err)
	}
	return o, nil
}

// repeatsIncarnation reports whether c has the incarnation and all other values that the node's row
// already has. A new or rebuilt node sends such updates until it has received the state.
func repeatsIncarnation(c *command.UpdateNode, n *lifecycle.Node) bool {
	samePlace := c.Addrs == n.Addrs && c.Region == n.Region
	sameSoftware := c.MaxFormat == n.MaxFormat && c.Version == n.Version && c.Driver == n.Driver
	return c.Incarnation == n.Incarnation && samePlace && sameSoftware && len(c.IdentityKey) == 0
}
