package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// unregisteredTimeout limits how long an unreachable node delays a response.
const unregisteredTimeout = 2 * time.Second

// unregisteredClients are the clients that have fetched a trust set without a consumer's token.
type unregisteredClients struct {
	items   []wire.ShadowConsumer
	missing []string // names of the nodes that did not respond
}

// unregistered returns the unregistered clients of all keys, ordered by key and address. The result
// is never nil, and must not be modified. A response that uses it must include unregisteredWarnings.
func (c *call) unregistered() []wire.ShadowConsumer { return c.collectUnregistered().items }

// unregisteredWarnings reports the nodes whose clients are missing from unregistered.
func (c *call) unregisteredWarnings() []string {
	missing := c.collectUnregistered().missing
	if len(missing) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("unregistered clients of %s are not listed, because there was no response; see chancery node list", strings.Join(missing, ", "))}
}

// collectUnregistered queries all nodes in parallel, once per request.
func (c *call) collectUnregistered() *unregisteredClients {
	if c.clients != nil {
		return c.clients
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), unregisteredTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(c.snap.Nodes(), func(n *lifecycle.Node) bool { return n.Status == lifecycle.Removed })
	lists, errs := make([][]consumer.Unregistered, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { lists[i], errs[i] = c.unregisteredOf(ctx, n.ID) })
	}
	wg.Wait()

	c.clients = new(unregisteredClients)
	var all []wire.ShadowConsumer
	for i, n := range nodes {
		if errs[i] != nil {
			c.Logger.Debug("list unregistered clients", "node", n.Name, "err", errs[i])
			c.clients.missing = append(c.clients.missing, n.Name)
			continue
		}
		for _, u := range lists[i] {
			all = append(all, wire.ShadowConsumer{Key: string(u.Key), Address: u.Prefix, Agent: u.Agent, Fetches: u.Count,
				FirstAt: wire.Time(u.FirstAt), LastAt: wire.Time(u.LastAt), Node: n.Name})
		}
	}
	slices.Sort(c.clients.missing)
	c.clients.items = mergeUnregistered(all)
	return c.clients
}

func (a *API) unregisteredOf(ctx context.Context, node lifecycle.NodeID) ([]consumer.Unregistered, error) {
	switch self := node == a.Service.Ledger().NodeID(); {
	case self && a.Consumers == nil:
		return nil, nil
	case self:
		return a.Consumers.UnregisteredFetchers(), nil
	case a.ReadUnregistered == nil:
		return nil, errors.ErrUnsupported
	}
	return a.ReadUnregistered(ctx, node)
}

// mergeUnregistered returns one row per key and address, with the node and user agent of the last fetch.
func mergeUnregistered(all []wire.ShadowConsumer) []wire.ShadowConsumer {
	slices.SortStableFunc(all, func(a, b wire.ShadowConsumer) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Address, b.Address), cmp.Compare(b.LastAt, a.LastAt))
	})
	merged := []wire.ShadowConsumer{}
	for _, s := range all {
		if n := len(merged) - 1; n >= 0 && merged[n].Key == s.Key && merged[n].Address == s.Address {
			merged[n].Fetches += s.Fetches
			merged[n].FirstAt = min(merged[n].FirstAt, s.FirstAt)
			continue
		}
		merged = append(merged, s)
	}
	return merged
}
