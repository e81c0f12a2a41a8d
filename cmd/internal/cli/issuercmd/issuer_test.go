package issuercmd_test

import (
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func issuerWithChainUntil(end wire.Time) wire.Issuer {
	var i wire.IssuerInstance
	i.State = lifecycle.Active.String()
	i.Condition = lifecycle.Ready
	i.NotAfter = 2000
	i.ChainNotAfter = end
	return wire.Issuer{Name: "partner", Instances: []wire.IssuerInstance{i}}
}

func TestOnlyATerminalListsTheChainExpiry(t *testing.T) {
	list := wire.List[wire.Issuer]{Items: []wire.Issuer{issuerWithChainUntil(1000)}}
	for line, want := range map[string]bool{"issuer list -o text": true, "issuer list": false} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, list) }, line)
		if got.Code != 0 || strings.Contains(got.Stdout, "CHAIN EXPIRES") != want {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestImportWarnsIfTheChainExpiresFirst(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pkitest.Root(t, "root").Cert.Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for end, want := range map[wire.Time]bool{1000: true, 2000: false} {
		got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				clitest.Respond(w, issuerWithChainUntil(end))
				return
			}
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: 1}})
		}, "issuer", "import", "partner", "--file", file, "--no-wait", "-o", "text")
		if got.Code != 0 || strings.Contains(got.Stdout, "A CA above partner expires") != want {
			t.Errorf("with a chain until %d: %+v", end, got)
		}
	}
}
