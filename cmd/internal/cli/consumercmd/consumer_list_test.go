package consumercmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestConsumerNames: what -o name prints can be given to consumer show, each once.
func TestConsumerNames(t *testing.T) {
	list := wire.ConsumerList{
		Items: []wire.ConsumerView{
			{Name: "deploy-eu", Class: "required", Owner: "eu@example.com", Keys: []wire.ConsumerKey{{Key: "ci"}, {Key: "web"}}},
			{Name: "deploy-us", Class: "required", Owner: "us@example.com", Keys: []wire.ConsumerKey{{Key: "ci"}}},
		},
		Shadow: []wire.ShadowConsumer{{Key: "web", Address: "192.0.2.0/24", Agent: "curl", Fetches: 3}},
	}
	got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, list) }, "consumer list -o name")
	if got.Code != cmdutil.ExitOK || got.Stdout != "deploy-eu\ndeploy-us\n" {
		t.Errorf("%+v", got)
	}
}

func TestConsumerListShowsTrust(t *testing.T) {
	for trust, want := range map[wire.TrustState]string{
		wire.TrustRevoked: "behind - trusts",
		wire.TrustLoaded:  "confirmed - loaded",
		wire.TrustUnknown: "has the keys - unknown",
	} {
		key := wire.ConsumerKey{Key: "corp", Confirmed: 1, Expect: 1, LastSeenAt: 1, Trust: trust}
		list := wire.ConsumerList{Items: []wire.ConsumerView{{Name: "edge", Class: "required", Owner: "o", Keys: []wire.ConsumerKey{key}}}}
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, list) }, "consumer list")
		if cells := strings.Fields(got.Stdout); !strings.HasSuffix(strings.Join(cells, " "), strings.Replace(want, "-", "1970-01-01T00:00:00Z", 1)) {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}

func TestTerminalSaysConfirmedOnlyIfTrustIsKnown(t *testing.T) {
	const detail = "it reports no revocation list"
	digest := "sha256:" + strings.Repeat("a", 64)
	for trust, want := range map[wire.TrustState]string{
		wire.TrustTested: "confirmed", wire.TrustLoaded: "confirmed", wire.TrustRevoked: "behind",
		wire.TrustOutdated: "has the keys", wire.TrustUnknown: "has the keys", "": "has the keys",
	} {
		key := wire.ConsumerKey{Key: "corp", Digest: digest, Confirmed: 1, Expect: 1, LastSeenAt: 1, Trust: trust,
			Instances: []wire.ConsumerInstance{{Instance: "web-1", Digest: digest, Trust: trust, TrustDetail: detail}}}
		edge := wire.ConsumerView{Name: "edge", Keys: []wire.ConsumerKey{key}, Trust: trust, TrustDetail: detail}
		for command, response := range map[string]any{"consumer list": wire.ConsumerList{Items: []wire.ConsumerView{edge}}, "consumer show edge": edge} {
			got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, response) }, command+" -o text").Stdout
			if !strings.Contains(got, want) || strings.Contains(got, digest) || strings.Count(got, detail) > 1 || strings.Count(got, "trust:") > 1 {
				t.Errorf("%s with trust %q: want %q, no full digest and no repeated detail in:\n%s", command, trust, want, got)
			}
		}
	}
}
