package consumercmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRemovingATestIdentityMentionsItsCertificates(t *testing.T) {
	node := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			clitest.Respond(w, wire.ConsumerView{Name: "web", Owner: "o", Keys: []wire.ConsumerKey{{Key: "tls"}}, TestIdentity: &wire.TestIdentity{Name: "probe"}})
			return
		}
		clitest.Respond(w, wire.Operation{RequestID: "r-1", Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: 1}})
	}
	for flag, removes := range map[string]bool{"--probe-as=": true, "--expect=2": false} {
		got := clitest.Run(t, node, "consumer register web --replace -o text "+flag)
		if !strings.Contains(got.Stdout, "Updated consumer web") || strings.Contains(got.Stdout, "test certificates") != removes {
			t.Errorf("%s: got %+v", flag, got)
		}
	}
}
