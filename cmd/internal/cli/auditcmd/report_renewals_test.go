package auditcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRenewalsKeepTheOwnerOnANarrowTerminal(t *testing.T) {
	list := wire.List[wire.DueRenewal]{Items: []wire.DueRenewal{{Due: 1, Kind: "certificate", Name: "payments.internal.example.com",
		Owner: "payments@example.com", Action: "import the new chain: chancery issuer import partner --file FILE", Late: true}}}
	for _, columns := range []string{"100", "60"} {
		t.Setenv("COLUMNS", columns)
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, list) }, "report renewals -o text")
		if !strings.Contains(got.Stdout, "payments@example.com") || !strings.Contains(got.Stdout, "chancery issuer import") {
			t.Errorf("at %s columns, the owner or the action is missing: %+v", columns, got)
		}
	}
}
