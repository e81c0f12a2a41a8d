package clustercmd

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestStatusOnCutOffNode(t *testing.T) {
	node := func(name, state, leader string, link wire.Link) wire.NodeStatus {
		return wire.NodeStatus{Node: name, State: state, Leader: leader, Roles: []string{"voter", "signer"}, Links: []wire.Link{link},
			Lease: wire.Lease{Usable: leader != ""}, Keystore: wire.Keystore{Driver: "software", OK: true}}
	}
	st := &wire.Status{AnsweredBy: "n2", Nodes: []wire.NodeStatus{
		node("n1", "unreachable", "n1", wire.Link{Peer: "n2", State: wire.LinkTimeout, Broken: true}),
		node("n2", "candidate", "", wire.Link{Peer: "n1", State: wire.LinkTimeout, Broken: true}),
		node("n3", "follower", "n1", wire.Link{Peer: "n4", State: wire.LinkRefused}),
		{Node: "n4", State: "unreachable", Roles: []string{"voter", "signer"}},
	}, Problems: []wire.Problem{
		{Code: "link_down", Subject: "n2,n5", Message: "to a follower"},
		{Code: "link_down", Subject: "n1,n2", Message: "to the leader"},
	}}
	st.Nodes[1].CutOff = true
	want := [][]string{
		{"n1", "leader", "n2", "yes", "ok"},
		{"n2", "cut off", "n1", "no: cut off", "ok"},
		{"n3", "follower", "-", "yes", "ok"},
		{"n4", "unreachable", "-", "unknown", "unknown"},
	}
	if got := nodeTable(st.Nodes).Rows; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := cmdutil.CutOffMessage(st); got != "to the leader" {
		t.Errorf("the cause is %q", got)
	}
}
