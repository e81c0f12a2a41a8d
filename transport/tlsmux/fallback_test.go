package tlsmux

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var errRefused = errors.New("connection refused")

// staleDNS dials loopback addresses. The name hangs.test behaves like a host that is gone, and every
// other name like one that refuses.
func staleDNS(ctx context.Context, network, address string) (net.Conn, error) {
	switch {
	case strings.HasPrefix(address, "127.0.0.1:"):
		return new(net.Dialer).DialContext(ctx, network, address)
	case strings.HasPrefix(address, "hangs.test:"):
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, errRefused
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { port.Close() })
	return port
}

func named(host string, port net.Listener) string {
	return host + strings.TrimPrefix(port.Addr().String(), "127.0.0.1")
}

func TestDialFollowsNodeThatConnectsFromNewAddress(t *testing.T) {
	c, port := start(t, Config{Dial: staleDNS}), listen(t)
	if err := c.dialer.Start(port); err != nil {
		t.Fatal(err)
	}
	if _, err := c.mux.Dial(t.Context(), named("refuses.test", port), Raft, c.client.id); !errors.Is(err, errRefused) {
		t.Fatalf("before the node has connected: %v", err)
	}
	waiting := make(chan error)
	go func() {
		conn, err := c.mux.Dial(t.Context(), named("hangs.test", port), Raft, c.client.id)
		if err == nil {
			conn.Close()
		}
		waiting <- err
	}()
	if _, err := c.dial(t, Peer); err != nil {
		t.Fatal(err)
	}
	if err := <-waiting; err != nil {
		t.Errorf("a dial that was already waiting: %v", err)
	}

	restarted := New(Config{Dial: staleDNS, LastIPs: c.mux.LastIPs()})
	defer restarted.Close()
	restarted.SetCertificate(c.server.cert)
	conn, err := restarted.DialPort(t.Context(), named("refuses.test", listen(t)), named("refuses.test", port), c.client.id)
	if err != nil {
		t.Fatalf("another port, after a restart: %v", err)
	}
	conn.Close()
}

func TestFallbackRequiresNodeKey(t *testing.T) {
	port, other := listen(t), newNode(t)
	c := startOn(t, port, Config{})
	m := New(Config{Dial: staleDNS, LastIPs: map[lifecycle.NodeID]netip.Addr{other.id: netip.MustParseAddr("127.0.0.1"), c.server.id: netip.MustParseAddr("127.0.0.1")}})
	defer m.Close()
	m.SetCertificate(c.client.cert)
	nodePort, apiPort := named("refuses.test", port), listen(t)
	if _, err := m.Dial(t.Context(), nodePort, Raft, other.id); !errors.Is(err, errRefused) {
		t.Errorf("another node at the last IP address: %v", err)
	}
	if _, err := m.DialPort(t.Context(), named("refuses.test", apiPort), nodePort, other.id); !errors.Is(err, errRefused) {
		t.Errorf("another node's API port: %v", err)
	}
	if _, err := m.DialPort(t.Context(), named("elsewhere.test", apiPort), nodePort, c.server.id); !errors.Is(err, errRefused) {
		t.Errorf("an API port on another host: %v", err)
	}
}

func TestOnlyMembersSetTheirIP(t *testing.T) {
	c := start(t, Config{})
	c.members.set(c.client.id, false)
	if conn, err := c.dial(t, Peer); err == nil && readHello(conn) == nil {
		t.Fatal("a stranger was accepted")
	}
	if _, err := c.dial(t, Join); err != nil {
		t.Fatal(err)
	}
	c.accept(t, Join).Close()
	if ips := c.mux.LastIPs(); len(ips) > 0 {
		t.Errorf("recorded %v", ips)
	}
}
