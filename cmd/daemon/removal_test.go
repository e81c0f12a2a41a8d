package daemon

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestARemovedNodeIsTold asks through the real port, as a node that no other protocol lets in.
func TestARemovedNodeIsTold(t *testing.T) {
	testenv.NeedServers(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	first, admin := configure(t, "n1"), filepath.Join(t.TempDir(), "admin")
	if _, err := Init(ctx, first, admin, "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	start(t, first)
	c, err := client.New(client.Config{Addrs: []string{first.Advertise.API}, CAFile: filepath.Join(admin, "ca.pem"),
		CertFile: filepath.Join(admin, "admin.crt"), KeyFile: filepath.Join(admin, "admin.key"), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	enter(ctx, t, c, configure(t, "n2"))
	id := map[string]lifecycle.NodeID{}
	for _, name := range []string{"n1", "n2"} {
		n, err := c.Node(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		id[name] = lifecycle.NodeID(n.ID)
	}
	ask, at := caller{}, first.Advertise.Node
	if s, err := ask.RemovalStatus(ctx, id["n1"], at, id["n2"]); err != nil || s.Removed {
		t.Fatalf("of a member it says %+v, %v", s, err)
	}
	if _, err := c.RemoveNode(ctx, "n2", wire.RemoveNode{}); err != nil {
		t.Fatal(err)
	}
	if s, err := ask.RemovalStatus(ctx, id["n1"], at, id["n2"]); err != nil || !s.Removed {
		t.Errorf("of a removed node it says %+v, %v", s, err)
	}
	if s, err := ask.RemovalStatus(ctx, id["n2"], at, id["n2"]); !errors.Is(err, tlsmux.ErrIdentity) || s.Removed {
		t.Errorf("somebody else's word was taken for n2's: %+v, %v", s, err)
	}
}
