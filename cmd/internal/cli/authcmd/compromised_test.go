package authcmd_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPartialRevocationWaitsForFence(t *testing.T) {
	for _, format := range []string{"table", "json"} {
		var waited atomic.Bool
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.PathRevokeSources {
				e := wire.Errorf(wire.FormatTooLow, "a join token stays valid").WithHint("the next command")
				e.Operation = &wire.Operation{RequestID: clitest.RequestID, Verb: "source revoke", Reached: wire.Committed, Warnings: []string{"ops can still log in"}}
				w.WriteHeader(e.HTTPStatus())
				clitest.Respond(w, e)
				return
			}
			if r.URL.Path == wire.Path(wire.PathOperation, clitest.RequestID) {
				waited.Store(true)
			}
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Verb: "source revoke", Reached: wire.Fenced, Complete: true})
		}, "principal revoke dana --compromised -o "+format)
		out := got.Stdout + got.Stderr
		if got.Code != cmdutil.ExitRefused || !waited.Load() || format == "json" && !json.Valid([]byte(out)) {
			t.Errorf("%s: waited: %t; %+v", format, waited.Load(), got)
		}
		for _, want := range []string{wire.Fenced, "ops can still log in", "a join token stays valid", "the next command"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: the output lacks %q:\n%s", format, want, out)
			}
		}
	}
}

func TestUngrantCompromisedFallsBackWithWarning(t *testing.T) {
	for _, refusal := range []*wire.Error{
		wire.Errorf(wire.FormatTooLow, "the cluster is at format 8"),
		wire.Errorf(wire.Malformed, `unknown field "compromised"`),
		wire.Errorf(wire.Denied, "the caller is a team lead"),
	} {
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
				t.Errorf("%s, %s: %+v", refusal.Code, format, got)
			}
		}
	}
}
