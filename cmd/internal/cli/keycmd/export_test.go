package keycmd_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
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

func TestExportOfASharedKeyNamesTheActiveVersion(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/ci") {
			clitest.Respond(w, wire.Key{Name: "ci", Custody: lifecycle.Shared, ActiveVersion: 2})
			return
		}
		_, _ = io.WriteString(w, strings.Repeat("-----BEGIN PUBLIC KEY-----\nAA==\n-----END PUBLIC KEY-----\n", 2))
	}, "key export ci")
	if !strings.Contains(got.Stderr, "chancery key export ci --version 2") || strings.Contains(got.Stderr, "key rotate") {
		t.Errorf("got %+v", got)
	}
}
