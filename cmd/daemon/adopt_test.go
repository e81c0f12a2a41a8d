package daemon

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestAdopt: a node loses its disk and keeps its key store, and signs on with the same key
// pair, under its old name and at its old addresses.
func TestAdopt(t *testing.T) {
	testenv.NeedServers(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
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
	second := configure(t, "n2")
	enter(ctx, t, c, second)
	old := start(t, second)
	if _, err := c.Promote(ctx, "n2", wire.Promote{Signer: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CreateKey(ctx, wire.CreateKey{Name: "ci", Purpose: "artifact", Alg: "ES256", Owner: "me@example.com", BusinessReason: "test"}, client.Wait("active", 30*time.Second)); err != nil {
		t.Fatal(err)
	}
	digest := sha256.Sum256([]byte("hello"))
	sign := func() (*wire.Signature, error) {
		return c.Sign(ctx, "ci", wire.SignRequest{Digest: digest[:], Hash: "SHA-256"}, client.At(second.Advertise.API))
	}
	before, err := sign()
	if err != nil {
		t.Fatal(err)
	}
	old.stop(t)
	lost := second.DataDir + ".lost"
	if err := os.Rename(second.DataDir, lost); err != nil {
		t.Fatal(err)
	}

	token := func(req wire.CreateJoinToken) JoinRequest {
		made, err := c.CreateJoinToken(ctx, req)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(made.Token), 0o600); err != nil {
			t.Fatal(err)
		}
		return JoinRequest{TokenFile: path, Adopt: true, Version: "test"}
	}
	plain := token(wire.CreateJoinToken{})
	if _, err := Join(ctx, second, plain); err == nil || !strings.Contains(err.Error(), "node token --adopt") {
		t.Errorf("with the token of a new node: %v", err)
	}
	if w, err := Join(ctx, second, token(wire.CreateJoinToken{Adopt: "n2"})); err != nil || !w.Signer {
		t.Fatalf("joined as %+v, %v", w, err)
	}
	// The software key store lies in the data directory, and an HSM does not.
	keys := filepath.Join(second.DataDir, "keys")
	if err := errors.Join(os.RemoveAll(keys), os.Rename(filepath.Join(lost, "keys"), keys)); err != nil {
		t.Fatal(err)
	}
	start(t, second)
	for {
		after, err := sign()
		if err == nil {
			if after.KID != before.KID || after.Node != "n2" {
				t.Errorf("it signs with %s on %s, and signed with %s", after.KID, after.Node, before.KID)
			}
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("it does not sign again: %v", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
