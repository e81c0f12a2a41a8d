package operation_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestActivateWaitsUntilVersionIsReady(t *testing.T) {
	for _, c := range []struct {
		flags            string
		readyAt, changes int32
		code             int
	}{
		{"", 1, 1, cmdutil.ExitOK},
		{"", 5, 2, cmdutil.ExitOK},
		{"", 1 << 30, 1, cmdutil.ExitRefused},
		{"--plan", 2, 0, cmdutil.ExitRefused},
		{"--request-id " + clitest.RequestID, 2, 1, cmdutil.ExitRefused},
	} {
		var requests, changes atomic.Int32
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
			if !r.URL.Query().Has(wire.QueryPlan) {
				changes.Add(1)
			}
			if requests.Add(1) < c.readyAt {
				clitest.RespondError(wire.NotReady)(w)
				return
			}
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reached: wire.Committed, Committed: &wire.Reached{At: 1}, Complete: true})
		}, "key activate tls --early --comment x "+c.flags)
		if got.Code != c.code || changes.Load() != c.changes || strings.Contains(got.Stderr, "retry when") != (c.code != cmdutil.ExitOK) {
			t.Errorf("%+v: %d changes, %+v", c, changes.Load(), got)
		}
	}
}
