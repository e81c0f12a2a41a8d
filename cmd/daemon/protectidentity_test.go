package daemon

import (
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm/softkey"
	"github.com/chancery-project/chancery/cluster/identity"
)

func TestProtectedIdentityRequiresItsKeyFile(t *testing.T) {
	c := configure(t, "n1")
	c.KeyStore.ProtectIdentity = true
	if _, err := Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	requireEncrypted := func(when string) {
		t.Helper()
		encrypted, plaintext, err := identity.NewStore(filepath.Join(c.DataDir, "identity")).ListSecrets()
		if err != nil || len(encrypted) == 0 || len(plaintext) > 0 {
			t.Fatalf("%s: encrypted %v, plaintext %v, %v", when, encrypted, plaintext, err)
		}
	}
	requireEncrypted("after init")

	other := c
	other.KeyStore.KeyFile = filepath.Join(t.TempDir(), "other.key")
	if err := softkey.CreateKeyFile(other.KeyStore.KeyFile); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), other, "test", func(*Daemon) { t.Error("the node started") }); !errors.Is(err, ErrIdentityUnavailable) {
		t.Fatalf("Run with another key file = %v, want ErrIdentityUnavailable", err)
	}

	start(t, c).stop(t)
	requireEncrypted("after running")
}
