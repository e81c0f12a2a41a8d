//go:build extended && clients && linux && !clientonly

package main

import (
	"net"
	"testing"
)

// requireLoopbackOnly fails a test that runs outside the network namespace of its make target.
func requireLoopbackOnly(t *testing.T, target string) {
	t.Helper()
	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			t.Fatalf("network interface %s is up: run make %s", i.Name, target)
		}
	}
}
