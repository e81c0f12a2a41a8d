package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestGossipKeyReachesMembers: a member gets a new key from the leader by itself, also
// one that was away when it was drawn.
func TestGossipKeyReachesMembers(t *testing.T) {
	testenv.NeedServers(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	first, second := configure(t, "n1"), configure(t, "n2")
	first.KeyStore.ProtectIdentity, second.KeyStore.ProtectIdentity = false, false // the test reads the keys
	admin := filepath.Join(t.TempDir(), "admin")
	if _, err := Init(ctx, first, admin, "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	n1 := start(t, first)
	c, err := client.New(client.Config{Addrs: []string{first.Advertise.API}, CAFile: filepath.Join(admin, "ca.pem"),
		CertFile: filepath.Join(admin, "admin.crt"), KeyFile: filepath.Join(admin, "admin.key"), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	enter(ctx, t, c, second)
	own := func(conf Config) string { return filepath.Join(conf.DataDir, "identity", keyring.Gossip.File) }
	if err := os.Remove(own(second)); err != nil {
		t.Fatal(err)
	}
	n2 := start(t, second) // it has lost its keys, and no entry says which is the right one
	want, err := os.ReadFile(own(first))
	if err != nil {
		t.Fatal(err)
	}
	for got := []byte(nil); !bytes.Equal(got, want); got, err = os.ReadFile(own(second)) {
		if ctx.Err() != nil {
			t.Fatalf("it did not get the keys again: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	if _, err := c.RotateGossipKey(ctx); err != nil {
		t.Fatal(err)
	}
	one := awaitGossipKey(ctx, t, c, first, second)
	n2.stop(t)
	if _, err := c.RotateGossipKey(ctx); err != nil {
		t.Fatal(err)
	}
	awaitGossipKey(ctx, t, c, first)
	if err := os.Remove(own(second)); err != nil {
		t.Fatal(err)
	}
	n2 = start(t, second)
	if two := awaitGossipKey(ctx, t, c, first, second); one.Generation != 1 || two.Generation != 2 || bytes.Equal(one.Digest, two.Digest) {
		t.Errorf("rotated twice: %+v, then %+v", one, two)
	}

	n2.stop(t) // and then nobody has a key
	n1.stop(t)
	if err := errors.Join(os.Remove(own(first)), os.Remove(own(second))); err != nil {
		t.Fatal(err)
	}
	start(t, first)
	start(t, second)
	if _, err := c.RotateGossipKey(ctx); err != nil {
		t.Fatal(err)
	}
	awaitGossipKey(ctx, t, c, first, second)
}

// awaitGossipKey waits until the key that the cluster names is on each node's disk,
// where nobody else can read it.
func awaitGossipKey(ctx context.Context, t *testing.T, c *client.Client, configs ...Config) wire.GossipKey {
	t.Helper()
	cl, err := c.Cluster(ctx, client.Consistency(wire.Linearizable))
	if err != nil || cl.Gossip == nil {
		t.Fatalf("the cluster names no gossip key: %v", err)
	}
	for _, conf := range configs {
		path := filepath.Join(conf.DataDir, "identity", keyring.Gossip.File)
		for !holdsKey(t, path, cl.Gossip.Digest) {
			if ctx.Err() != nil {
				t.Fatalf("%s has not got generation %d", conf.NodeName, cl.Gossip.Generation)
			}
			time.Sleep(10 * time.Millisecond) // between two looks
		}
		if i, err := os.Stat(path); err != nil || i.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, i, err)
		}
	}
	return *cl.Gossip
}

func holdsKey(t *testing.T, path string, digest []byte) bool {
	t.Helper()
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return false
	}
	if err != nil {
		t.Fatal(err)
	}
	var keys [][]byte
	if err := json.Unmarshal(b, &keys); err != nil {
		t.Fatal(err)
	}
	for _, k := range keys {
		if bytes.Equal(keyring.Gossip.Digest(k), digest) {
			return true
		}
	}
	return false
}

// TestGossipStartsLater: what it needs may not be there yet when a machine boots.
func TestGossipStartsLater(t *testing.T) {
	conf := configure(t, "n1")
	if _, err := Init(t.Context(), conf, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", conf.Listen.Gossip)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ready, done := make(chan *Daemon, 1), make(chan error, 1)
	go func() { done <- Run(ctx, conf, "test", func(d *Daemon) { ready <- d }) }()
	d := <-ready
	if d.gossip.Load() != nil {
		t.Error("gossip runs on a port that is taken")
	}
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); d.gossip.Load() == nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("gossip stays off")
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
