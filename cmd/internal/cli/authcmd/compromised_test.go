package authcmd_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestUngrantCompromisedFallsBackWithWarning(t *testing.T) {
	refusal := wire.Errorf(wire.Denied, "the caller is a team lead")
	for _, format := range []string{"table", "json"} {
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			var request wire.AddPrincipal
			if err := json.NewDecoder(r.Body).Decode(&request); err != nil || r.URL.Path != wire.PathPrincipals {
				t.Errorf("%s: %v", r.URL.Path, err)
			}
			if request.Compromised {
				w.WriteHeader(refusal.HTTPStatus())
				clitest.Respond(w, refusal)
				return
			}
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Verb: "principal add", Status: wire.PendingApproval, Proposal: "p-81c0ffee0001", Needs: 1})
		}, "principal ungrant dana --compromised --cert-of "+strings.Repeat("5b", 32)+" -o "+format)
		out := got.Stdout + got.Stderr
		if got.Code != cmdutil.ExitPending || !strings.Contains(out, "still works") || !strings.Contains(out, "does not report the compromise") {
			t.Errorf("%s: %+v", format, got)
		}
	}
}
