package auditcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevocationReportDoesNotSayNoneAboutCertificates(t *testing.T) {
	list := wire.List[wire.KeyRevocation]{Warnings: []string{"edge may still accept a revoked certificate of corp"}}
	for _, flags := range []string{"--verifiers", "-o csv"} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, list) }, "report revocations --key corp "+flags)
		if got.Code != cmdutil.ExitOK || !strings.Contains(got.Stderr, list.Warnings[0]) || strings.Contains(got.Stdout+got.Stderr, "none") {
			t.Errorf("%s: %+v", flags, got)
		}
	}
}

func TestTerminalDescribesEachEndpointOnce(t *testing.T) {
	machine := wire.Verifier{Consumer: "edge", Instance: "web-1", State: "trusts", Detail: "tls://b: accepted",
		Endpoints: &[]wire.VerifierEndpoint{{Target: "tls://a", State: "loaded", Detail: "waiting"}, {Target: "tls://b", State: "trusts", Detail: "accepted"}}}
	node := clitest.Pages([]wire.KeyRevocation{{Key: "ci", Verifiers: []wire.Verifier{machine}}})
	for format, labels := range map[string]int{"text": 2, "table": 0} {
		got := clitest.Run(t, node, "report revocations --verifiers -o "+format).Stdout
		if strings.Count(got, machine.Detail) != 1 || strings.Count(got, " endpoint ") != labels {
			t.Errorf("-o %s: want the detail once, and %d endpoint rows:\n%s", format, labels, got)
		}
	}
}
