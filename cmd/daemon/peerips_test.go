package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOwnerOf(t *testing.T) {
	node := func(api string, status lifecycle.NodeStatus) *lifecycle.Node {
		n := &lifecycle.Node{Status: status}
		n.Addrs.API = api
		return n
	}
	nodes := []*lifecycle.Node{node("a:1", lifecycle.Removed), node("a:1", lifecycle.Member), node("b:1", lifecycle.Member), node("b:1", lifecycle.Member)}
	for address, want := range map[string]*lifecycle.Node{"a:1": nodes[1], "b:1": nil, "c:1": nil} {
		if got := ownerOf(nodes, address); got != want {
			t.Errorf("%s: got %+v, want %+v", address, got, want)
		}
	}
}
