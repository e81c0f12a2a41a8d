package clustercmd_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPromoteGivesNoDeclinedRole(t *testing.T) {
	for flags, want := range map[string]wire.Promote{
		"":               {Voter: true, Signer: true},
		"--voter":        {Voter: true},
		"--voter=false":  {Signer: true},
		"--signer=false": {Voter: true},
	} {
		var sent wire.Promote
		handle := func(w http.ResponseWriter, r *http.Request) {
			if err := json.NewDecoder(r.Body).Decode(&sent); err != nil {
				t.Error(err)
			}
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true})
		}
		if got := clitest.Run(t, handle, "node promote n4 "+flags); got.Code != 0 || sent != want {
			t.Errorf("%q: sent %+v, and got %+v", flags, sent, got)
		}
	}
}

func TestPromoteWithoutRolesChangesNothing(t *testing.T) {
	handle := func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("got %s %s", r.Method, r.URL)
		}
		clitest.Respond(w, wire.Node{Name: "n4"})
	}
	for _, format := range []string{"table", "json", "text"} {
		got := clitest.Run(t, handle, "node promote n4 --voter=false --signer=false -o "+format)
		if got.Code != 0 || !strings.Contains(got.Stdout+got.Stderr, "no role to give") {
			t.Errorf("%s: got %+v", format, got)
		}
	}
}

func TestPromoteSaysWhenRolesStay(t *testing.T) {
	handle := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			clitest.Respond(w, wire.Node{Name: "n4", Roles: []string{"voter"}})
			return
		}
		clitest.Respond(w, wire.Operation{Reached: wire.Committed, Committed: &wire.Reached{At: 1}, Complete: true})
	}
	for flags, want := range map[string]string{
		"--voter":  "Node n4 is already a voter. Its roles did not change.",
		"--signer": "Promoted node n4.",
		"":         "Promoted node n4.",
	} {
		if got := clitest.Run(t, handle, "node promote n4 -o text "+flags); got.Code != 0 || !strings.Contains(got.Stdout+got.Stderr, want) {
			t.Errorf("%q: got %+v, want %q", flags, got, want)
		}
	}
}
