package client

import (
	"context"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Nodes lists the members and the former members.
func (c *Client) Nodes(ctx context.Context, opts ...Option) (wire.List[wire.Node], error) {
	return list[wire.Node](ctx, c, wire.PathNodes, opts)
}

// Node returns a node by name, or by the first 8 or more characters of its id.
func (c *Client) Node(ctx context.Context, name string, opts ...Option) (*wire.Node, error) {
	return one[wire.Node](ctx, c, wire.Path(wire.PathNode, name), opts)
}

// Discover asks for the members' addresses and appends unknown ones to the list.
func (c *Client) Discover(ctx context.Context) error {
	l, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range l.Items {
		if base, err := baseURL(n.Addrs.API); err == nil && n.Status != lifecycle.Removed && !slices.Contains(c.nodes, base) {
			c.nodes = append(c.nodes, base)
		}
	}
	return nil
}

// CreateJoinToken makes a token with which one node can join.
func (c *Client) CreateJoinToken(ctx context.Context, t wire.CreateJoinToken, opts ...Option) (*wire.JoinToken, error) {
	return send[wire.JoinToken](ctx, c, http.MethodPost, wire.PathJoinTokens, t, opts)
}

// Promote gives a node a vote, or allows it to sign.
func (c *Client) Promote(ctx context.Context, name string, p wire.Promote, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathPromote, name, p, opts)
}

// Demote takes a node's vote away. The node stays a member, and a signer if it is one.
func (c *Client) Demote(ctx context.Context, name string, d wire.Demote, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathDemote, name, d, opts)
}

// Quarantine stops a node from signing, or ends the quarantine.
func (c *Client) Quarantine(ctx context.Context, name string, q wire.Quarantine, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathQuarantine, name, q, opts)
}

// Unseal allows a node to sign again after it was sealed on its own machine.
func (c *Client) Unseal(ctx context.Context, name string, u wire.Unseal, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathUnseal, name, u, opts)
}

// RemoveNode removes a quarantined node from the cluster.
func (c *Client) RemoveNode(ctx context.Context, name string, r wire.RemoveNode, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRemoveNode, name, r, opts)
}

// RebuildNode allows a node with an empty data directory to return.
func (c *Client) RebuildNode(ctx context.Context, name string, r wire.Rebuild, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRebuild, name, r, opts)
}

// Orphans lists the key pairs in a node's key store that the cluster does not need. Select
// the same node with At, because only it can answer.
func (c *Client) Orphans(ctx context.Context, name string, opts ...Option) (wire.List[wire.Orphan], error) {
	return list[wire.Orphan](ctx, c, wire.Path(wire.PathOrphans, name), opts)
}

// RemoveOrphan makes the node destroy one of them for good. Select the node with At.
func (c *Client) RemoveOrphan(ctx context.Context, name string, r wire.RemoveOrphan, opts ...Option) (*wire.RemovedOrphan, error) {
	return send[wire.RemovedOrphan](ctx, c, http.MethodPost, wire.Path(wire.PathRemoveOrphan, name), r, opts)
}

// Reprovision gives up the key pairs that a node's key store has lost, and makes new ones.
func (c *Client) Reprovision(ctx context.Context, name string, r wire.Reprovision, opts ...Option) (*wire.Reprovisioned, error) {
	out, err := send[wire.Reprovisioned](ctx, c, http.MethodPost, wire.Path(wire.PathReprovision, name), r, opts)
	if err != nil {
		return nil, err
	}
	if isPreview(opts) { // the rotations below are real, whatever the response claims
		return out, nil
	}
	for i := range out.Keys {
		k := &out.Keys[i]
		if !k.NeedsRotation {
			continue
		}
		op, err := c.Rotate(ctx, k.Key, wire.Rotate{Comment: r.Comment})
		if err != nil { // the old key pairs are revoked, and Next has the command that is left
			k.Why = err.Error()
			continue
		}
		if k.Why, k.NeedsRotation = "", false; len(op.Versions) > 0 {
			k.NewVersion = op.Versions[0]
		}
		out.Next = slices.DeleteFunc(out.Next, func(next string) bool { return next == "chancery key rotate "+k.Key })
	}
	return out, nil
}

// TransferLeader makes another node the leader.
func (c *Client) TransferLeader(ctx context.Context, t wire.TransferLeader, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathTransferLeader, "", t, opts)
}

// Cluster returns the cluster's settings. Its Revision is the one for IfMatch.
func (c *Client) Cluster(ctx context.Context, opts ...Option) (*wire.Cluster, error) {
	return one[wire.Cluster](ctx, c, wire.PathCluster, opts)
}

// SetCluster replaces the settings and needs IfMatch.
func (c *Client) SetCluster(ctx context.Context, s wire.SetCluster, opts ...Option) (*wire.Operation, error) {
	return send[wire.Operation](ctx, c, http.MethodPut, wire.PathCluster, s, opts)
}

// ConfirmRecovery says after a recovery that no right was withdrawn that was lost, and so
// lets keys sign again.
func (c *Client) ConfirmRecovery(ctx context.Context, r wire.ConfirmRecovery, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathConfirmRecovery, "", r, opts)
}

// RotateGossipKey makes the leader choose a new gossip key, which the members then adopt.
func (c *Client) RotateGossipKey(ctx context.Context, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRotateGossip, "", wire.RotateGossipKey{}, opts)
}

// RaiseFormat allows the cluster to write log entries that older versions cannot read. This
// happens by itself a day after the last node was upgraded.
func (c *Client) RaiseFormat(ctx context.Context, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRaiseFormat, "", wire.RaiseFormat{}, opts)
}
