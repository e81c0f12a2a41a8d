package consumercmd

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/authority/publish/krl"
)

func TestOlderKRLRemovesNoEntry(t *testing.T) {
	f := &sshdFiles{revoked: filepath.Join(t.TempDir(), "krl"), log: slog.New(slog.DiscardHandler)}
	list := func(key string, version uint64, serials ...uint64) []byte {
		return (&krl.List{Version: version, Comment: key, CAs: []krl.Certificates{{CA: []byte("ca"), Serials: serials}}}).Marshal()
	}
	for _, step := range []struct {
		name          string
		fetched, want []byte
	}{
		{"first", list("a", 9, 1, 2), list("a", 9, 1, 2)},
		{"older", list("a", 5, 1), list("a", 9, 1, 2)},
		{"older with a new entry", list("a", 6, 1, 3), list("a", 9, 1, 2, 3)},
		{"newer", list("a", 10, 2), list("a", 10, 2)},
		{"another key", list("b", 1, 4), list("b", 1, 4)},
	} {
		if err := f.writeRevoked(step.fetched); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(f.revoked); err != nil || !bytes.Equal(got, step.want) {
			t.Fatalf("%s: got %x, %v; want %x", step.name, got, err, step.want)
		}
	}
}
