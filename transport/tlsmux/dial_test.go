package tlsmux

import (
	"crypto/tls"
	"net"
	"testing"
)

// startEarlierRelease returns a cluster whose server knows only the previous names of the protocols.
func startEarlierRelease(t *testing.T) *cluster {
	t.Helper()
	c := start(t, Config{})
	earlier := New(Config{Member: c.members.has})
	earlier.SetCertificate(c.server.cert)
	for name := range previousNames {
		delete(earlier.server, name)
	}
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := earlier.Start(port); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := earlier.Close(); err != nil {
			t.Error(err)
		}
	})
	c.address = port.Addr().String()
	return c
}

func TestDialEarlierRelease(t *testing.T) {
	c := startEarlierRelease(t)
	for _, proto := range []string{Raft, Peer} {
		for _, required := range []bool{true, false} {
			c.dialer.RequireUpgradedPeers(required)
			conn, err := c.dialer.Dial(t.Context(), c.address, proto, c.server.id)
			if (err != nil) != required {
				t.Fatalf("%s, upgraded peers required = %t: %v", proto, required, err)
			}
			if err != nil {
				continue
			}
			if got := conn.Peer().Protocol; got != proto {
				t.Errorf("the protocol is %q, want %q", got, proto)
			}
			closeAll([]*Conn{conn})
		}
	}
}

func TestAcceptEarlierRelease(t *testing.T) {
	c := start(t, Config{})
	for current, previous := range previousNames {
		for _, required := range []bool{true, false} {
			c.mux.RequireUpgradedPeers(required)
			if _, err := c.mux.configFor(&tls.ClientHelloInfo{SupportedProtos: []string{current}}); err != nil {
				t.Errorf("%s, upgraded peers required = %t: %v", current, required, err)
			}
			conn, err := c.dialer.dialMember(t.Context(), c.address, previous, c.server.id)
			if (err != nil) != required {
				t.Fatalf("%s, upgraded peers required = %t: %v", previous, required, err)
			}
			if err != nil {
				continue
			}
			accepted, err := c.mux.Listener(current).Accept()
			if err != nil {
				t.Fatal(err)
			}
			closeAll([]*Conn{conn, accepted.(*Conn)})
		}
	}
}
