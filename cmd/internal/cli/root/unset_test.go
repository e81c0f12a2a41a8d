package root_test

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// TestUnsetVariableSendsNoRequest runs command lines in which $X is empty.
func TestUnsetVariableSendsNoRequest(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const owned, revoke = " --owner o --reason r", "cert revoke --reason superseded --yes "
	for _, c := range []struct{ line, want string }{
		{revoke + "--issuer corp --requester $X", "--requester must not be empty"},
		{revoke + "--issuer corp --name $X --plan", "--name must not be empty"},
		{revoke + "--issuer corp --node $X --plan", "--node must not be empty"},
		{revoke + "--issuer corp --profile $X --plan", "--profile must not be empty"},
		{revoke + "--issuer corp --expires-before $X --plan", "--expires-before must not be empty"},
		{revoke + "--issuer $X --requester admin --plan", "--issuer must not be empty"},
		{revoke + "--issuer corp $X", "argument 1 of chancery cert revoke"},
		{"key revoke ci --reason superseded --node $X", "--node must not be empty"},
		{"key revoke ci --reason superseded --comment --plan", "write --comment=--plan"},
		{"key revoke ci --reason superseded --plan=$X", "--plan must not be empty"},
		{"key revoke ci $X --reason superseded", `unexpected argument ""`},
		{"node transfer-leader $X", "argument 1 of chancery node transfer-leader"},
		{"issuer create c --permit-dns $X" + owned, "--permit-dns must not be empty"},
		{"issuer set c --permit-dns $X", "--permit-dns must not be empty"},
		{"issuer set c --acme $X,client", "an item of --acme must not be empty"},
		{"issuer create c --custody shared --no-escrow --node n1,$X" + owned, "an item of --node must not be empty"},
		{"auth whoami --token-file $X", "--token-file must not be empty"},
		{"--context $X auth whoami", "--context must not be empty"},
		{"auth whoami --addr $X,$X", "--addr must not be empty"},
		{"ssh sign people --public-key id.pub --login root --profile $X", "--profile must not be empty"},
		{"ssh sign people --public-key id.pub --login root --ttl $X", "--ttl must not be empty"},
		{"key create k --purpose token --policy $X" + owned, "--policy must not be empty"},
		{"idp add p --issuer https://127.0.0.1:1 --audience a --replace --ca $X", "--ca must not be empty"},
		{"log verify --root $X", "--root must not be empty"},
		{"token create web-01 --out $X", "--out must not be empty"},
		{"seal --local --reason r --socket admin.sock --key $X", "--key must not be empty"},
	} {
		args := strings.Split(strings.ReplaceAll(c.line, "$X", ""), " ")
		got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
			t.Errorf("%s: sent %s %s", c.line, r.Method, r.URL)
			w.WriteHeader(http.StatusForbidden)
		}, args...)
		if got.Code != cmdutil.ExitUsage || !strings.Contains(got.Stderr, c.want) {
			t.Errorf("%s: got %+v, want exit 2 and %q", c.line, got, c.want)
		}
	}
}
