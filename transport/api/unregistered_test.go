package api

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestUnregisteredClientsOfAllNodes(t *testing.T) {
	var calls atomic.Int32
	n := startInMemory(t, func(c *Config) {
		c.ReadUnregistered = func(_ context.Context, node lifecycle.NodeID) ([]consumer.Unregistered, error) {
			calls.Add(1)
			switch node {
			case ledgertest.NodeID("east"):
				return []consumer.Unregistered{{Key: "ci", Prefix: "192.0.2.0/24", Agent: "old", Count: 2, FirstAt: 1, LastAt: 5}}, nil
			case ledgertest.NodeID("west"):
				return []consumer.Unregistered{
					{Key: "ci", Prefix: "192.0.2.0/24", Agent: "new", Count: 3, FirstAt: 4, LastAt: 9},
					{Key: "cd", Prefix: "192.0.2.0/24", Count: 1, FirstAt: 7, LastAt: 7},
				}, nil
			case ledgertest.NodeID("down"):
				return nil, errors.New("connection refused")
			}
			return nil, nil
		}
	})
	for _, name := range []string{"east", "west", "down"} {
		ledgertest.Join(t, n.ledger, name)
	}
	c := &call{API: n.api, r: httptest.NewRequest("GET", wire.PathConsumers, nil)}
	c.snap.View = n.ledger.View()
	want := []wire.ShadowConsumer{
		{Key: "cd", Address: "192.0.2.0/24", Fetches: 1, FirstAt: 7, LastAt: 7, Node: "west"},
		{Key: "ci", Address: "192.0.2.0/24", Agent: "new", Fetches: 5, FirstAt: 1, LastAt: 9, Node: "west"},
	}
	if got := c.unregistered(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := c.unregisteredWarnings(); len(got) != 1 || !strings.Contains(got[0], "clients of down are not listed") {
		t.Errorf("warnings: %q", got)
	}
	if got, want := int(calls.Load()), len(c.snap.Nodes())-1; got != want {
		t.Errorf("%d peer calls, want %d", got, want)
	}
}
