package operation_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNodeWaitForJoin(t *testing.T) {
	const never = 1 << 30
	absent := map[string]func(http.ResponseWriter){
		"unknown": clitest.RespondError(wire.NodeNotFound),
		"removed": func(w http.ResponseWriter) { clitest.Respond(w, wire.Node{Status: lifecycle.Removed}) },
	}
	for _, c := range []struct {
		name                string
		tokenUntil, joinsAt int32 // in requests
		code                int
		stderr              string
	}{
		{"no token", 0, never, cmdutil.ExitRefused, ""},
		{"joins later", 9, 9, cmdutil.ExitOK, ""},
		{"joins between two requests", 2, 2, cmdutil.ExitOK, ""},
		{"token expires", 9, never, cmdutil.ExitRefused, ""},
		{"token is never used", never, never, cmdutil.ExitUnavailable, "join token has not been used"},
	} {
		for state, respondAbsent := range absent {
			var requests atomic.Int32
			got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
				switch n := requests.Add(1); {
				case r.URL.Path == wire.PathCluster:
					clitest.Respond(w, wire.Cluster{JoinPending: n < c.tokenUntil})
				case n < c.joinsAt:
					respondAbsent(w)
				default:
					clitest.Respond(w, wire.Node{Readiness: &wire.Readiness{}})
				}
			}, "node wait n1")
			if got.Code != c.code || !strings.Contains(got.Stderr, c.stderr) {
				t.Errorf("%s node, %s: %+v", state, c.name, got)
			}
		}
	}
}
