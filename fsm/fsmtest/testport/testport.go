// Package testport reserves loopback ports for tests whose servers need their address before
// they start, or keep it across a restart.
package testport

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// The range lies above the ports of `chancery dev` and below the kernel's ephemeral ports.
const (
	firstPort = 22000
	pairs     = 5000
)

// Reserve returns an address that is free for TCP and UDP. No other caller, in this process or
// another, gets it before the test ends: a listener on the next port serves as the lock.
func Reserve(t testing.TB) string {
	t.Helper()
	for _, pair := range rand.Perm(pairs) {
		port := firstPort + 2*pair
		lock, err := net.Listen("tcp", address(port+1))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		if probe(address(port)) == nil {
			return address(port)
		}
	}
	t.Fatalf("no free port between %d and %d", firstPort, firstPort+2*pairs)
	return ""
}

func address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func probe(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}
