package certcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestListShowsPassedDeadline(t *testing.T) {
	node := clitest.Pages([]wire.Certificate{{Serial: "web", Status: wire.Good, NotAfter: 2e12, Deadline: &wire.ChainDeadline{At: 1e12, Passed: true}}})
	if got := clitest.Run(t, node, "cert list -o csv"); !strings.Contains(got.Stdout, "unverifiable,2001-09-09") {
		t.Errorf("got %+v", got)
	}
}

func TestRevokeWithoutCRLSigner(t *testing.T) {
	cert := wire.Certificate{Serial: "01" + strings.Repeat("a", 38), Issuer: "corp", Status: wire.Good, NotAfter: 4e12}
	node := func(w http.ResponseWriter, r *http.Request) {
		op := wire.Operation{RequestID: "id", Reached: wire.Committed, Complete: true, Published: &wire.PublishedAt{Pending: true}}
		switch {
		case r.URL.Path == wire.PathCertificates:
			clitest.Respond(w, wire.List[wire.Certificate]{Items: []wire.Certificate{cert}})
		case strings.HasPrefix(r.URL.Path, wire.PathCertificates):
			clitest.Respond(w, cert)
		case r.Method == http.MethodGet:
			op.Published.Blocked, op.Warnings = true, []string{"n3 is unreachable"}
			fallthrough
		default:
			clitest.Respond(w, op)
		}
	}
	for _, selection := range []string{cert.Serial, "--all --yes"} {
		line := "cert revoke --reason superseded " + selection
		got := clitest.RunUntilTimeout(t, node, line)
		if got.Code != 3 || !strings.Contains(got.Stdout, "n3 is unreachable") || !strings.Contains(got.Stderr, "is committed, but is not on a CRL yet") {
			t.Errorf("%s: got %+v, want exit code 3 and the cause", line, got)
		}
		if got := clitest.Run(t, node, line+" --wait committed"); got.Code != 0 {
			t.Errorf("%s --wait committed: got %+v, want success", line, got)
		}
	}
}
