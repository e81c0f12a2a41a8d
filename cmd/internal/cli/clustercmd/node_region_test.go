package clustercmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNodeTokenWarnsAboutRegion(t *testing.T) {
	handle := func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case wire.PathJoinTokens:
			clitest.Respond(w, wire.JoinToken{ID: "id", Token: "secret"})
		case wire.Path(wire.PathNode, "n3"):
			clitest.Respond(w, wire.Node{Name: "n3", Region: "eu-west"})
		default:
			clitest.Respond(w, wire.Node{Name: "n2"})
		}
	}
	for flags, want := range map[string]bool{"--replace n3": true, "--adopt n3": true, "--replace n2": false, "--voter": false} {
		got := clitest.Run(t, handle, "node token "+flags)
		if got.Code != 0 || got.Stdout != "secret\n" || strings.Contains(got.Stderr, `region = "eu-west"`) != want {
			t.Errorf("%s: got %+v, want a warning: %t", flags, got, want)
		}
	}
}
