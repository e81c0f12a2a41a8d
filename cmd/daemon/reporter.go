package daemon

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
)

// reporter sends this node's reports to the leader, which may be this node.
type reporter struct {
	node    *cluster.Node
	service *authority.Service
	client  *peer.Client
	key     crypto.Signer // the node's identity key
	cluster string        // ID
}

const reportTimeout = 10 * time.Second

// askLeader sends req to the leader, or returns what local answers if this node leads.
func askLeader[Req, Resp any](ctx context.Context, r *reporter, verb string, req Req, local func(context.Context, Req) (Resp, error)) (resp Resp, err error) {
	return askLeaderSigned(ctx, r, verb, req, nil, local)
}

// askLeaderSigned is askLeader for a request with this node's signature.
func askLeaderSigned[Req, Resp any](ctx context.Context, r *reporter, verb string, req Req, signature []byte, local func(context.Context, Req) (Resp, error)) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	switch lead := r.node.Leadership(); {
	case lead.Self:
		return local(ctx, req)
	case lead.Leader == "":
		return resp, ledger.ErrNotLeader
	default:
		return peer.CallSigned[Req, Resp](ctx, r.client, lead.Leader, verb, req, signature)
	}
}

// self returns this node as a caller of its own service.
func (r *reporter) self() *authority.Peer { return r.service.Peer(r.node.NodeID(), "self") }

// Propose has the leader propose a command about this node.
func (r *reporter) Propose(ctx context.Context, c command.Body) (state.Outcome, error) {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	i := slices.IndexFunc(nodeProposals, func(p nodeProposal) bool { return p.kind == c.Kind() })
	if i < 0 {
		return state.Outcome{}, fmt.Errorf("a node cannot propose %s about itself", c.Kind())
	}
	p := nodeProposals[i]
	return r.sendSigned(ctx, c, func(signature []byte) (state.Outcome, error) {
		return askLeaderSigned(ctx, r, p.verb, c, signature, func(ctx context.Context, c command.Body) (state.Outcome, error) {
			return p.propose(r.self().WithSignature(signature), ctx, c)
		})
	})
}

// Bind registers several public keys with one request.
func (r *reporter) Bind(ctx context.Context, list []provision.Binding) []error {
	errs := make([]error, len(list))
	refused, err := r.bindSigned(ctx, list)
	if err == nil && len(refused) != len(list) {
		err = fmt.Errorf("%d answers for %d key pairs", len(refused), len(list))
	}
	for i := range list {
		switch {
		case err != nil:
			errs[i] = err
		case refused[i] != "":
			errs[i] = errors.New(refused[i])
		}
	}
	return errs
}

// bindSigned signs the bindings and sends them. The reconciler retries those whose base was stale.
func (r *reporter) bindSigned(ctx context.Context, list []provision.Binding) (refused []string, err error) {
	v, signed := r.node.View(), slices.Clone(list)
	for i := range signed {
		if signed[i].Signature, err = nodesign.Sign(r.key, v, &signed[i].Bind); err != nil {
			return nil, err
		}
	}
	return askLeader(ctx, r, verbBindAll, signed, func(ctx context.Context, list []provision.Binding) ([]string, error) {
		return bindAll(ctx, r.self(), list)
	})
}

// recordSignatures records signatures of strict keys through the leader.
func (r *reporter) recordSignatures(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
	return r.Propose(ctx, &command.RecordSignatures{Node: r.node.NodeID(), Groups: groups})
}

func (r *reporter) rescue(ctx context.Context, ask authority.RescueAsk) (authority.RescueState, error) {
	return askLeader(ctx, r, verbRescue, ask, r.self().Rescue)
}
