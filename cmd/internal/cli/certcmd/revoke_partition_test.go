package certcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevokeWithoutMajority(t *testing.T) {
	const problem = "2 of 5 voters answer and 3 are needed"
	for _, code := range []wire.Code{wire.IsStale, wire.Behind} {
		minority := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.PathStatus && r.Header.Get(wire.HeaderConsistency) == wire.Stale {
				clitest.Respond(w, wire.Status{Problems: []wire.Problem{{Code: "no_quorum", Message: problem}}})
				return
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			clitest.Respond(w, wire.Errorf(code, "refused"))
		}
		got := clitest.RunUntilTimeout(t, minority, "cert revoke 0a1b2c3d4e5f60718293a4b5c6d7e8f9 --reason keyCompromise -o json")
		for _, want := range []string{`"code":"` + string(code), problem, "another region"} {
			if got.Code != cmdutil.ExitUnavailable || !strings.Contains(got.Stderr, want) || strings.Contains(got.Stderr, "--stale") {
				t.Errorf("got %+v, want %q and no hint at --stale", got, want)
			}
		}
	}
}
