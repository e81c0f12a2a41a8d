package keycmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCAWithoutCertificateDoesNotSignNow(t *testing.T) {
	const signs = "signs now"
	reached := &wire.Reached{At: 1}
	done := wire.Operation{RequestID: "r-1", Key: "tls", Reached: wire.Activated, Complete: true, Committed: reached, Prepared: reached, Fenced: reached, Active: reached}
	replaced, rotated := done, done
	replaced.Versions, replaced.NewVersion = []uint64{1}, 2
	rotated.Versions = []uint64{2}
	for command, op := range map[string]wire.Operation{"key replace tls --emergency --reason keyCompromise --yes": replaced, "key rotate tls": rotated} {
		for _, c := range []struct {
			kind    lifecycle.IssuerKind // "" if the key is not a CA
			subject string
			want    string
		}{
			{lifecycle.ExternalIssuer, "", "chancery ceremony request"},
			{lifecycle.IssuingIssuer, "", "chancery key wait tls"},
			{lifecycle.ExternalIssuer, "CN=tls", signs},
			{"", "", signs},
		} {
			node := func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path != wire.Path(wire.PathIssuer, "tls"):
					clitest.Respond(w, op)
				case c.kind == "":
					clitest.RespondError(wire.IssuerNotFound)(w)
				default:
					clitest.Respond(w, map[string]any{"kind": c.kind,
						"instances": []map[string]any{{"version": 1, "subject": "CN=old"}, {"version": 2, "subject": c.subject}}})
				}
			}
			got := clitest.Run(t, node, command+" -o text")
			if !strings.Contains(got.Stdout, c.want) || strings.Contains(got.Stdout, signs) != (c.want == signs) || strings.Contains(got.Stdout, "Could not") {
				t.Errorf("%s with %+v: got %+v", command, c, got)
			}
		}
	}
}
