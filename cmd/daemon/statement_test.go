//go:build linux

package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNodeJoinsAndRebuildsWhileSignaturesAreRequired(t *testing.T) {
	f := newAuthzCluster(t)
	settings := f.view().Cluster().Settings
	settings.SignedChanges = lifecycle.SignaturesRequired
	must(f.admin.SetCluster(t.Context(), wire.SetCluster{Settings: settings}, client.IfMatch(must(f.admin.Cluster(t.Context()))(t).Revision)))(t)
	n2 := f.join(t, "n2")
	pollUntil(t, "n2 replicates", func() bool { return n2.node.View().Node(n2.id()) != nil })

	// The row changes after n2 has signed, so n2 has to sign again.
	attempts, announce := 0, &command.AnnounceResponder{Node: n2.id(), SPKI: []byte("second")}
	must(n2.reporter.sendSigned(t.Context(), announce, func(signature []byte) (state.Outcome, error) {
		if attempts++; attempts == 1 {
			must(n2.reporter.Propose(t.Context(), &command.AnnounceResponder{Node: n2.id(), SPKI: []byte("first")}))(t)
		}
		return peer.CallSigned[command.Body, state.Outcome](t.Context(), n2.client, f.n1.id(), "announce-responder", announce, signature)
	}))(t)
	if attempts < 2 {
		t.Error("a stale signature was accepted")
	}

	before := f.view().Node(n2.id()).Incarnation
	n2.shutdown()
	must(Rebuild(n2.config))(t)
	n2 = startAuthzNode(t, n2.config)
	pollUntil(t, "the rebuilt node replicates", func() bool {
		row := n2.node.View().Node(n2.id())
		return row != nil && row.Incarnation != before
	})
	if rejected := f.view().Cluster().Rejected; rejected != nil {
		t.Errorf("an honest leader is reported: %+v", rejected)
	}
}
