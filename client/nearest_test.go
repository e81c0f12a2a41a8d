package client

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestNearest: a client signs with the nearest node, leaves it while it has no lease, and
// comes back to it.
func TestNearest(t *testing.T) { synctest.Test(t, testNearest) }

func testNearest(t *testing.T) {
	var ill atomic.Bool
	signing := func(w http.ResponseWriter, _ *http.Request) {
		answer(w, 1, 10, wire.Signature{KID: "kid"})
	}
	far, near := startNode(t, signing), startNode(t, func(w http.ResponseWriter, r *http.Request) {
		if ill.Load() {
			refuse(w, wire.NoLease)
			return
		}
		signing(w, r)
	})
	c := newClient(t, Config{Addrs: []string{far.URL, near.URL}, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == far.Listener.Addr().String() {
			time.Sleep(2 * farTrip) // the distance
		}
		return memnet.Dial(ctx, network, addr)
	}})
	signUntil := func(what string, reached func() bool) {
		t.Helper()
		for deadline := time.Now().Add(30 * time.Second); !reached(); time.Sleep(10 * time.Millisecond) {
			if _, err := c.Sign(t.Context(), "ci", wire.SignRequest{Message: []byte("m")}); err != nil {
				t.Fatal(err)
			}
			if time.Now().After(deadline) {
				t.Fatal("not reached: ", what)
			}
		}
	}
	signUntil("the nearest node signs", func() bool { return c.Addrs()[0] == near.URL && len(near.requests()) > 0 })
	ill.Store(true)
	signUntil("the other one does", func() bool { return c.Addrs()[0] == far.URL })
	ill.Store(false)
	signUntil("the nearest signs again", func() bool { return c.Addrs()[0] == near.URL })
	time.Sleep(dialTimeout) // lets a background measurement finish
}

func TestDistances(t *testing.T) { synctest.Test(t, testDistances) }

func testDistances(t *testing.T) {
	nodes := []string{"https://far:1", "https://b:1", "https://a:1", "https://new:1"}
	first := map[string]int{}
	for range 64 {
		d := newDistances(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed })
		list := slices.Clone(nodes)
		d.sort(list)
		if !slices.Equal(list, nodes) {
			t.Fatalf("without measurements the order is %v", list)
		}
		for base, trip := range map[string]time.Duration{nodes[0]: 80 * time.Millisecond, nodes[1]: 5 * time.Millisecond, nodes[2]: 6 * time.Millisecond} {
			d.nodes[base].trip = trip
		}
		d.sort(list)
		if list[2] != nodes[0] || list[3] != nodes[3] {
			t.Fatalf("the order is %v: the far node is third, the unknown one last", list)
		}
		first[list[0]]++
		nearest, equal := list[0], list[1]
		d.failed(nearest)
		if d.sort(list); list[0] != equal || list[3] != nearest {
			t.Fatalf("after a failure of %s the order is %v", nearest, list)
		}
	}
	if len(first) != 2 {
		t.Errorf("64 clients do not spread over two equal nodes: %v", first)
	}
}
