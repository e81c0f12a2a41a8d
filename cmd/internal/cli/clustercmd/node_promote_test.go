package clustercmd_test

import (
	"encoding/json"
	"net/http"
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
