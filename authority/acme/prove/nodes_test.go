package prove

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestNodesAreResolvedAsPeersDo(t *testing.T) {
	l := newLab()
	l.names.addrs["node2"], l.names.addrs["web.test"] = []string{"10.0.0.2"}, []string{"10.0.0.2"}
	q := question(lifecycle.HTTP01, "web.test")
	q.Cluster = []string{"node2"}
	l.fails(t, q, badConnection, "leads to no address")
	if l.names.asked["node2"] != 1 || l.names.asked["web.test."] != 1 {
		t.Errorf("looked up %v, want only the client's name with a trailing dot", l.names.asked)
	}
}

func TestUnknownNodeIsAServerError(t *testing.T) {
	for _, challenge := range []string{lifecycle.HTTP01, lifecycle.TLSALPN01} {
		l := newLab()
		l.names.addrs["web.test"] = []string{"10.0.0.3"}
		err := l.Prove(t.Context(), question(challenge, "web.test"))
		if !errors.Is(err, errClusterAddresses) || len(l.dialled) > 0 {
			t.Errorf("%s: %v, connected to %v", challenge, err, l.dialled)
		}
	}
}
