package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/discovery"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	verbMemberStatements = "member-statements"

	memberHistoryFile     = "member-history.json"
	memberHistoryInterval = time.Second
)

// serveMembers creates the service from which clients learn the nodes, and registers its RPC.
func (d *Daemon) serveMembers() {
	d.members = discovery.New(discovery.Config{
		Ledger: d.node, CA: d.files.ca.Certificate().Raw, Sign: d.files.ca.SignMessage,
		Presents: func() [][]byte { return d.cert.TLS().Certificate },
		AskPeer: func(ctx context.Context, node lifecycle.NodeID, nonce string) (wire.MemberStatements, error) {
			return peer.Call[string, wire.MemberStatements](ctx, d.client, node, verbMemberStatements, nonce)
		},
		File: filepath.Join(d.files.dir.Identity(), memberHistoryFile), Now: time.Now, Logger: d.log,
	})
	peer.Handle(d.peers, verbMemberStatements, func(ctx context.Context, _ peer.From, nonce string) (wire.MemberStatements, error) {
		return d.members.Statements(ctx, nonce)
	})
}

// syncMemberHistory runs until ctx ends.
func (d *Daemon) syncMemberHistory(ctx context.Context) {
	for {
		if err := d.members.SyncHistory(ctx); err != nil {
			d.log.Warn("save the member history", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.UntilTick(memberHistoryInterval)):
		}
	}
}
