package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestGossipKeysLost: a node that has lost its gossip keys gets them from the others. If all have lost
// them, signing goes on, and an admin has new ones drawn.
func TestGossipKeysLost(t *testing.T) {
	t.Parallel()
	c := startPlaintext(t, 3)
	c.createKey("ci", "")
	file := func(n *node) string { return filepath.Join(n.data(), "identity", "gossip.keys") }
	lose := func(nodes ...*node) {
		t.Helper()
		for _, n := range nodes {
			n.Kill()
			if err := os.Remove(file(n)); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range nodes {
			n.start(t)
		}
	}
	same := func() {
		t.Helper()
		eventually(t, 30*time.Second, "all nodes have the same gossip keys", func() string {
			want, err := os.ReadFile(file(c.nodes[0]))
			if err != nil {
				return err.Error()
			}
			for _, n := range c.nodes {
				if got, err := os.ReadFile(file(n)); err != nil || !bytes.Equal(got, want) {
					return n.name + " has others or none"
				}
			}
			return ""
		})
	}
	same()
	lose(c.nodes[2])
	same()

	lose(c.nodes...)
	for _, n := range c.nodes {
		c.mustSign(n, "ci")
	}
	env := []string{"CHANCERY_ADDRS=" + c.nodes[0].api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	must(t, env, "cluster", "rotate-gossip-key")
	same()
}
