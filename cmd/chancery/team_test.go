//go:build !clientonly && !windows

package main

import (
	"cmp"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/api"
)

const leadScript = "testdata/teams/lead.txtar"

// A script's chancery is this test binary, so a script can turn off the cost of scrypt.
func init() {
	if os.Getenv("WEAK_KIT") != "" {
		kit.WeakenEncryptionForTests()
	}
}

// TestTeamLeadCannotAffectOthers runs every changing command as a team's lead on the production
// layout, and then a ceremony.
func TestTeamLeadCannotAffectOthers(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "openssl")
	testenv.Tool(t, "ssh-keygen")
	env := startCluster(t, "--nodes", "1")
	testscript.Run(t, testscript.Params{
		Files:           []string{leadScript},
		ContinueOnError: true, // show what a command that should have failed leads to
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"takes": takes, "until": until, "lead": runAsLead,
		},
		Setup: func(e *testscript.Env) error {
			err := isolate(e)
			for _, kv := range env {
				k, v, _ := strings.Cut(kv, "=")
				e.Setenv(k, v)
			}
			return err
		},
	})
}

// TestTeamLeadRunsEveryCommand fails if the script omits a changing command of access.Table. If the
// lead's permission depends on the object, the script must try the team's own and another.
func TestTeamLeadRunsEveryCommand(t *testing.T) {
	script, err := os.ReadFile(leadScript)
	if err != nil {
		t.Fatal(err)
	}
	lead := &lifecycle.Principal{Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}, {Role: lifecycle.Signer, Keys: "pay-*"}}}
	withoutObject := []string{"cluster confirm-recovery", "ceremony request", "ceremony deliver"}
	endpoints := api.Endpoints()
	for _, row := range access.Table {
		changes := row.Route == "" && row.Right != "" || row.Route != "" && endpoints[row.Route].Method != http.MethodGet
		// Only a node can request its rebuild.
		if !changes || row.Route == "node.rebuild" {
			continue
		}
		perObject := slices.ContainsFunc([]permission.Verb{row.Right, row.Own}, func(v permission.Verb) bool {
			return access.Decide(lead, v, "pay-ca").Allowed && !access.Decide(lead, v, "tls").Allowed
		})
		for _, name := range row.Words {
			var own, other bool
			for line := range strings.Lines(string(script)) {
				if w := strings.Fields(line); len(w) > 2 && w[0] == "lead" && strings.HasPrefix(strings.Join(w[2:], " ")+" ", name+" ") {
					ofTeam := strings.Contains(line, " pay-")
					own, other = own || ofTeam, other || !ofTeam
				}
			}
			switch {
			case perObject && !slices.Contains(withoutObject, name) && (!own || !other):
				t.Errorf("run chancery %s as the lead in %s, both with and without an object of pay-*", name, leadScript)
			case !own && !other:
				t.Errorf("run chancery %s as the lead in %s", name, leadScript)
			}
		}
	}
}

// runAsLead is "lead OUTCOME args...". It runs chancery with the lead's token and signing key.
// OUTCOME is "ok", or the code of the expected error.
func runAsLead(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: lead OUTCOME args...")
	}
	asLead := []string{"env", "CHANCERY_CERT=", "CHANCERY_CERT_KEY=", "CHANCERY_TOKEN_FILE=lead.token", "CHANCERY_SIGN_AS=lead", "chancery"}
	if got := cmp.Or(runJSON(ts, asLead, args[1:]...).failure.Code, "ok"); got != args[0] {
		ts.Fatalf("the outcome is %s, want %s", got, args[0])
	}
}
