package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// proposeStatement proposes a command of node n, with the signature that n has created with
// package nodesign. signature is nil for a command that n has not signed. If the error wraps
// ledger.ErrBehind, the node must sign again on a newer state.
func (s *Service) proposeStatement(ctx context.Context, n *lifecycle.Node, body command.Body, signature []byte) (state.Outcome, error) {
	cmd, o, err := s.prepareStatement(n, body, signature)
	if err != nil {
		return o, err
	}
	return s.commitStatement(ctx, cmd)
}

// prepareStatement builds the entry and does a dry run. The entry depends on the statement's base
// row, so Apply reports a concurrent change as a conflict, not as a missing signature.
func (s *Service) prepareStatement(n *lifecycle.Node, body command.Body, signature []byte) (*command.Command, state.Outcome, error) {
	v, cmd := s.View(), s.commandOf("node:"+n.Name, body)
	if base, ref, ok := v.StatementBase(body); ok && signature != nil {
		key, err := sshsig.Signer(command.NodeNamespace, command.NodeStatement(v.Cluster().ID, base, body), signature)
		if err != nil || lifecycle.NodeID(key.SPKIHash()) != n.ID {
			return nil, state.Outcome{}, fmt.Errorf("%w: the signature of node %s does not match the leader's state", ledger.ErrBehind, n.Name)
		}
		cmd.Header.Signatures, cmd.Header.Reads = [][]byte{signature}, []command.RowRef{ref}
	}
	o := state.DryRun(v, cmd)
	return cmd, o, o.Err()
}

func (s *Service) commitStatement(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	o, err := s.propose(ctx, cmd)
	if o.Code == state.Conflict && len(cmd.Header.Signatures) > 0 {
		err = fmt.Errorf("%w: %w", ledger.ErrBehind, err)
	}
	return o, err
}

// WithSignature returns a Peer for one request that the node has signed.
func (p *Peer) WithSignature(signature []byte) *Peer {
	signed := *p
	signed.signature = signature
	return &signed
}

// UpdateBase returns the base on which the node must sign UpdateNode, or nil if the cluster's
// format has no signatures. A node with a new address or an empty data directory cannot read it from
// its own state, because it does not replicate until the update is committed.
func (p *Peer) UpdateBase(ctx context.Context) (*lifecycle.StatementBase, error) {
	if _, err := p.identify(ctx, "node.update", p.id); err != nil {
		return nil, err
	}
	if base, _, ok := p.s.View().StatementBase(&command.UpdateNode{ID: p.id}); ok {
		return &base, nil
	}
	return nil, nil
}
