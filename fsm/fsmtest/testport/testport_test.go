package testport

import "testing"

func TestReserveReturnsDistinctFreeAddresses(t *testing.T) {
	seen := map[string]bool{}
	for range 300 { // enough for unreserved random ports to collide
		addr := Reserve(t)
		if err := probe(addr); err != nil || seen[addr] {
			t.Fatalf("%s: returned before: %t, listen: %v", addr, seen[addr], err)
		}
		seen[addr] = true
	}
}
