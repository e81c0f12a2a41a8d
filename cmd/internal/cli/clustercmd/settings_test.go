package clustercmd_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
)

func TestNullOwnersAreRefused(t *testing.T) {
	for _, settings := range []string{`{"webhooks": [{"owners": null}]}`, `{"Webhooks": [{"Owners": null}]}`} {
		file := filepath.Join(t.TempDir(), "settings.json")
		if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		got := clitest.RunArgs(t, http.NotFound, "cluster", "set", "--file", file)
		if got.Code != 2 || !strings.Contains(got.Stderr, "the owners of a webhook") {
			t.Errorf("%s: got %+v, want a usage error", settings, got)
		}
	}
}
