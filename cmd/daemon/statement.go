package daemon

import (
	"context"
	"errors"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
)

// maxSignAttempts is how often a node signs one command while its base row keeps changing.
const maxSignAttempts = 3

// sendSigned signs a command and passes the signature to send. If this node's state was behind the
// leader's, it catches up and signs again.
func (r *reporter) sendSigned(ctx context.Context, c command.Body, send func(signature []byte) (state.Outcome, error)) (state.Outcome, error) {
	for attempt := 1; ; attempt++ {
		signature, err := nodesign.Sign(r.key, r.node.View(), c)
		if err != nil {
			return state.Outcome{}, err
		}
		o, err := send(signature)
		if signature == nil || !errors.Is(err, ledger.ErrBehind) || attempt == maxSignAttempts || !r.catchUp(ctx) {
			return o, err
		}
	}
}

// catchUp waits until this node has applied what the leader has committed, and reports success.
func (r *reporter) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	_, err := r.node.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	return err == nil
}

// updateNode sends this node's UpdateNode to the node that is presumed to lead.
func (r *reporter) updateNode(ctx context.Context, leader lifecycle.NodeID, c *command.UpdateNode) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	base, err := peer.Call[empty, *lifecycle.StatementBase](ctx, r.client, leader, verbUpdateBase, empty{})
	if err != nil {
		return err
	}
	var signature []byte
	if base != nil {
		if signature, err = nodesign.SignBase(r.key, r.cluster, *base, c); err != nil {
			return err
		}
	}
	_, err = peer.CallSigned[*command.UpdateNode, state.Outcome](ctx, r.client, leader, verbUpdateNode, c, signature)
	return err
}
