package daemon

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
)

// Requests between nodes. A node can only report about itself and its own instances.
const (
	verbConfirm   = "confirm"
	verbReadIndex = "read-index"
	verbMembers   = "members"
	verbFence     = "fence"
	verbBindAll   = "bind-instances"
	verbGossipKey = "gossip-key"
	verbJournal   = "read-ledger"
	verbRescue    = "rescue-principal"

	verbUpdateBase = "update-node-base"
	verbUpdateNode = "update-node"

	verbACME       = "acme"
	verbACMESecret = "acme-secret"
	verbRefreshIDP = "refresh-idp"

	verbCreateACMESecret = "create-acme-secret"
)

type empty struct{}

// serveCluster registers the handlers of cluster.Peers.
func serveCluster(s *peer.Server, n *cluster.Node) {
	peer.Handle(s, verbConfirm, func(ctx context.Context, from peer.From, req cluster.ConfirmReq) (cluster.ConfirmResp, error) {
		return n.HandleConfirm(ctx, from.Node, req)
	})
	peer.Handle(s, verbReadIndex, func(ctx context.Context, from peer.From, req cluster.ReadIndexReq) (cluster.ReadIndexResp, error) {
		return n.HandleReadIndex(ctx, from.Node, req)
	})
	peer.Handle(s, verbFence, func(ctx context.Context, from peer.From, req lease.FenceRequest) (lease.FenceAck, error) {
		return n.HandleFence(ctx, from.Node, req)
	})
	peer.Handle(s, verbMembers, func(context.Context, peer.From, empty) (map[lifecycle.NodeID]cluster.Seed, error) {
		return n.HandleMembers(), nil
	})
}

// serveVerbs registers the handlers for requests of other nodes.
func serveVerbs(s *peer.Server, n *cluster.Node, svc *authority.Service, gossip *keyring.Ring, journal *audit.Journal) {
	peer.Handle(s, verbBindAll, func(ctx context.Context, from peer.From, list []provision.Binding) ([]string, error) {
		return bindAll(ctx, svc.Peer(from.Node, from.Remote), list)
	})
	peer.Handle(s, verbUpdateBase, func(ctx context.Context, from peer.From, _ empty) (*lifecycle.StatementBase, error) {
		return svc.Peer(from.Node, from.Remote).UpdateBase(ctx)
	})
	for _, p := range nodeProposals {
		p.serve(s, svc)
	}
	peer.Handle(s, verbJournal, func(ctx context.Context, from peer.From, req usage.Query) (usage.Answer, error) {
		if err := svc.Peer(from.Node, from.Remote).ReadLedger(ctx, req.Key); err != nil {
			return usage.Answer{}, err
		}
		return usage.Search(ctx, journal, n.NodeID(), req, time.Now())
	})
	peer.Handle(s, verbRefreshIDP, func(ctx context.Context, from peer.From, name string) (state.Outcome, error) {
		return svc.Peer(from.Node, from.Remote).RefreshIDP(ctx, name)
	})
	peer.Handle(s, verbCreateACMESecret, func(ctx context.Context, from peer.From, _ empty) (empty, error) {
		return empty{}, svc.Peer(from.Node, from.Remote).CreateACMESecret(ctx)
	})
	peer.Handle(s, verbRescue, func(ctx context.Context, from peer.From, req authority.RescueAsk) (authority.RescueState, error) {
		return svc.Peer(from.Node, from.Remote).Rescue(ctx, req)
	})
	peer.Handle(s, verbGossipKey, func(_ context.Context, from peer.From, _ empty) ([][]byte, error) {
		return gossip.Share(n.View(), from.Node)
	})
}

func bind(ctx context.Context, p *authority.Peer, b provision.Binding) (state.Outcome, error) {
	return p.WithSignature(b.Signature).BindInstance(ctx, &b.Bind, func(k *lifecycle.Key, clusterID string) error {
		return provision.CheckProof(k, clusterID, &b.Bind, b.Proof)
	})
}

// bindAll registers several key pairs at the same time. It returns why each was refused, "" if
// it was not.
func bindAll(ctx context.Context, p *authority.Peer, list []provision.Binding) ([]string, error) {
	if len(list) > provision.MaxBindings {
		return nil, fmt.Errorf("%d key pairs in one request: at most %d are allowed", len(list), provision.MaxBindings)
	}
	refused := make([]string, len(list))
	var all sync.WaitGroup
	for i, b := range list {
		all.Go(func() {
			if _, err := bind(ctx, p, b); err != nil {
				refused[i] = err.Error()
			}
		})
	}
	all.Wait()
	return refused, nil
}

// caller sends requests of cluster.Node to other nodes.
type caller struct{ client *peer.Client }

func (c caller) Confirm(ctx context.Context, id lifecycle.NodeID, req cluster.ConfirmReq) (cluster.ConfirmResp, error) {
	return peer.Call[cluster.ConfirmReq, cluster.ConfirmResp](ctx, c.client, id, verbConfirm, req)
}

func (c caller) ReadIndex(ctx context.Context, id lifecycle.NodeID, req cluster.ReadIndexReq) (cluster.ReadIndexResp, error) {
	return peer.Call[cluster.ReadIndexReq, cluster.ReadIndexResp](ctx, c.client, id, verbReadIndex, req)
}

func (c caller) Members(ctx context.Context, id lifecycle.NodeID) (map[lifecycle.NodeID]cluster.Seed, error) {
	return peer.Call[empty, map[lifecycle.NodeID]cluster.Seed](ctx, c.client, id, verbMembers, empty{})
}

func (c caller) Fence(ctx context.Context, id lifecycle.NodeID, req lease.FenceRequest) (lease.FenceAck, error) {
	return peer.Call[lease.FenceRequest, lease.FenceAck](ctx, c.client, id, verbFence, req)
}

// readJournal asks a node, which may be this one, for its signatures.
func (d *Daemon) readJournal(ctx context.Context, id lifecycle.NodeID, ask usage.Query) (usage.Answer, error) {
	if id == d.node.NodeID() {
		return usage.Search(ctx, d.journal, id, ask, time.Now())
	}
	return peer.Call[usage.Query, usage.Answer](ctx, d.client, id, verbJournal, ask)
}
