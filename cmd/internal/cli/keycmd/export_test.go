package keycmd_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
)

func TestExportNotesSeveralKeys(t *testing.T) {
	for _, n := range []int{1, 2} {
		keys := strings.Repeat("-----BEGIN PUBLIC KEY-----\nAA==\n-----END PUBLIC KEY-----\n", n)
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, keys) }, "key export ci")
		if got.Stdout != keys || strings.Contains(got.Stderr, "--version") != (n > 1) {
			t.Errorf("%d keys: got %+v", n, got)
		}
	}
}
