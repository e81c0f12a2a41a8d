package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/peer"
)

const verbDeprecated = "list-deprecated"

const deprecatedTimeout = time.Second

func (d *Daemon) serveDeprecated(s *peer.Server) {
	peer.Handle(s, verbDeprecated, func(context.Context, peer.From, empty) (deprecated.Report, error) {
		return d.deprecated.Report(), nil
	})
}

// collectDeprecated returns the deprecated requests that each responding node has served.
func (d *Daemon) collectDeprecated(ctx context.Context, status api.ClusterStatus) map[lifecycle.NodeID]deprecated.Report {
	ctx, cancel := context.WithTimeout(ctx, deprecatedTimeout)
	defer cancel()
	self := d.node.NodeID()
	reports := map[lifecycle.NodeID]deprecated.Report{self: d.deprecated.Report()}
	var mu sync.Mutex // guards reports
	var calls sync.WaitGroup
	for id, h := range status.Nodes {
		if id == self || h.Silent {
			continue
		}
		calls.Go(func() {
			report, err := peer.Call[empty, deprecated.Report](ctx, d.client, id, verbDeprecated, empty{})
			if err != nil {
				return // status names the nodes whose report is missing
			}
			mu.Lock()
			defer mu.Unlock()
			reports[id] = report
		})
	}
	calls.Wait()
	return reports
}
