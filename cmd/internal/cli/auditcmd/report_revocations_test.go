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
