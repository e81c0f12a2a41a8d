//go:build ageing

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestAdoptIntoLargeState measures how long a node that lost its disk and kept its HSM needs
// until it signs again, where the state holds 100,000 keys.
func TestAdoptIntoLargeState(t *testing.T) {
	const keys, callers, own = 100_000, 64, 20
	c := startCluster(t, 3)
	for i := range own {
		c.createKey(fmt.Sprintf("own-%d", i), "")
	}
	began := time.Now()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for i := next.Add(1); i <= keys; i = next.Add(1) {
				k := wire.CreateKey{Name: fmt.Sprintf("many-%d", i), Purpose: "artifact", Alg: "ES256", Owner: "lab@example.com", BusinessReason: "size",
					Custody: lifecycle.Singleton, Node: "n1"}
				if _, err := c.admin.CreateKey(context.Background(), k); err != nil {
					t.Errorf("create %s: %v", k.Name, err)
					return
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d keys in %s", keys, time.Since(began).Round(time.Second))

	n := c.nodes[2]
	n.Kill()
	lost := filepath.Join(n.dir, "lost")
	if err := os.Rename(n.data(), lost); err != nil {
		t.Fatal(err)
	}
	token, err := c.admin.CreateJoinToken(ctx(t), wire.CreateJoinToken{Adopt: n.name})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(n.dir, "join-token")
	if err := os.WriteFile(file, []byte(token.Token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	n.must("join", "--adopt", "--config", n.config, "--token-file", file)
	if err := os.RemoveAll(n.data("keys")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(lost, "keys"), n.data("keys")); err != nil { // the HSM
		t.Fatal(err)
	}
	n.start(t)
	eventually(t, 5*time.Minute, "the node signs with all that it had", func() string {
		for i := range own {
			if _, err := c.sign(n, fmt.Sprintf("own-%d", i), "again"); err != nil {
				return err.Error()
			}
		}
		return ""
	})
	t.Logf("it signs again after %s", time.Since(began).Round(100*time.Millisecond))
}
