package root_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestUserLearnsRequestID(t *testing.T) {
	for name, tt := range map[string]struct {
		flags   string
		respond func(http.ResponseWriter)
		code    int
		want    string // in stderr, followed by the ID
	}{
		"verbose": {"--verbose", func(w http.ResponseWriter) {
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true})
		}, 0, "request_id="},
		"unavailable": {"", clitest.RespondError(wire.KeystoreLocked), 3, "request ID: "},
		"terminal":    {"-o text", clitest.RespondError(wire.KeystoreLocked), 3, "Request ID: "},
	} {
		var id atomic.Value
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				id.Store(r.Header.Get(wire.HeaderRequestID))
			}
			tt.respond(w)
		}, "key rotate ci --wait committed "+tt.flags)
		sent, _ := id.Load().(string)
		if got.Code != tt.code || sent == "" || !strings.Contains(got.Stderr, tt.want+sent) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, got, tt.code, tt.want+sent)
		}
	}
}
