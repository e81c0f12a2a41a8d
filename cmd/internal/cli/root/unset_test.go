package root_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestUnsetVariableSendsNoRequest runs command lines in which $X is empty, and files from such a template.
func TestUnsetVariableSendsNoRequest(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{
		"command.toml":  "usage = ['ssh-login']\ncritical_options.force_command = ''",
		"command.yaml":  "usage: [ssh-login]\ncritical_options:\n  force_command:\n",
		"shown.json":    `{"name": "p", "terms": {"usage": ["ssh-login"], "critical_options": {"force_command": " "}}}`,
		"callers.yaml":  "allowed_callers:\n",
		"audience.toml": "audiences = ['']",
		"signed.toml":   "signed_changes = ''",
		"backup.yaml":   "backup:\n",
	} {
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
		{revoke + "--issuer corp --requester \t", "--requester must not be empty"},
		{revoke + "--issuer corp \u00a0", "argument 1 of chancery cert revoke"},
		{"cert revoke --reason superseded --issuer corp --requester --yes", "write --requester=--yes"}, // unquoted
		{revoke + "--issuer corp --file $X", "--file must not be empty"},
		{revoke + "--issuer corp $X", "argument 1 of chancery cert revoke"},
		{"key revoke ci --reason superseded --node $X", "--node must not be empty"},
		{"key revoke ci --reason superseded --comment --plan", "write --comment=--plan"},
		{"key revoke ci --reason superseded --plan=$X", "--plan must not be empty"},
		{"key revoke ci --reason superseded --version 0", "--version must be at least 1"}, // $((X))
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
		{"cluster set signed_changes=$X", "signed_changes must not be empty"},
		{"cluster set backup=$X", "pass backup=none"},
		{"cluster set tls_names=$X", "pass tls_names=none"},
		{"cluster set approvals=$X", "pass approvals=none"},
		{"cluster set webhooks=$X", "pass webhooks=none"},
		{"cluster set break_glass=ann,$X", "an item of break_glass must not be empty"},
		{"cluster set --file signed.toml", "signed.toml: signed_changes must not be empty"},
		{"cluster set --file backup.yaml", "backup.yaml: backup must not be empty"},
		{"profile set deploy --file command.toml", "critical_options.force_command must not be empty"},
		{"profile set deploy --file command.yaml", "critical_options.force_command must not be empty"},
		{"profile check --file shown.json", "critical_options.force_command must not be empty"},
		{"key create k --purpose token --policy callers.yaml" + owned, "allowed_callers must not be empty"},
		{"key policy set k --policy audience.toml", "audiences[0] must not be empty"},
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

// TestRemovingSafeguardWarns checks that "none" removes a safeguard, and that the response says so.
func TestRemovingSafeguardWarns(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{"none.toml": "issuer = 'none'", "empty.toml": "issuer = ''"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cluster := wire.Cluster{Settings: lifecycle.Settings{PublicURL: "http://pki.test", Backup: &lifecycle.Backup{Recipients: []string{"age1a"}}}}
	issuer := wire.Issuer{Terms: lifecycle.IssuerTerms{Names: lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}}}}
	policy := wire.Policy{Policy: lifecycle.Policy{Issuer: "https://id.test"}}
	for _, c := range []struct {
		line    string
		current any
		removed string // from the request; "" if no change may be sent
		want    string
	}{
		{"cluster set backup=none", cluster, "age1a", "removes the backup setting"},
		{"cluster set public_url=none", cluster, "pki.test", "removes public_url"},
		{"cluster set public_url=none public_urls=none region_urls=none break_glass=none leader_regions=", cluster, "pki.test", "fenced"},
		{"cluster set public_url= public_urls= region_urls=", cluster, "pki.test", "removes public_url"},
		{"cluster set break_glass=", wire.Cluster{Settings: lifecycle.Settings{BreakGlass: []string{"ann"}}}, "break_glass", "fenced"},
		{"cluster set timing=", wire.Cluster{Settings: lifecycle.Settings{Timing: lifecycle.TimingWAN}}, "timing", "fenced"},
		{"issuer set c --permit-dns none", issuer, "corp.test", "removes the restriction to corp.test"},
		{"issuer set c --permit-dns none --permit-dns a.test", issuer, "", "cannot be combined"},
		{"key policy set k --policy none.toml", policy, "id.test", "removes the issuer https://id.test"},
		{"key create k --purpose token --owner o --reason r --policy none.toml --plan", nil, "issuer", "fenced"},
		{"key policy set k --policy empty.toml", policy, "", "issuer must not be empty"},
	} {
		var sent []byte
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				clitest.Respond(w, c.current)
				return
			}
			sent, _ = io.ReadAll(r.Body)
			clitest.Respond(w, wire.Operation{Reached: wire.Fenced, Complete: true, Committed: &wire.Reached{At: 1}, Fenced: &wire.Reached{At: 1}})
		}, c.line)
		switch {
		case !strings.Contains(got.Stdout+got.Stderr, c.want):
			t.Errorf("%s: got %+v, want %q", c.line, got, c.want)
		case c.removed == "" && (sent != nil || got.Code != cmdutil.ExitUsage):
			t.Errorf("%s: sent %s, got %+v", c.line, sent, got)
		case c.removed != "" && (sent == nil || bytes.Contains(sent, []byte(c.removed)) || bytes.Contains(sent, []byte("none"))):
			t.Errorf("%s: sent %s", c.line, sent)
		}
	}
}

func TestHarmlessEmptyFlagsReachTheNode(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("message", []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"cert issue --issuer corp --dns a.test --out a.pem --key-out a.key --cn=",
		"issuer create c --owner o --reason r --cn= --organization=",
		"sign ci --in message --out message.sig --format=",
		"key list --purpose=",
	} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			clitest.Respond(w, wire.Errorf(wire.Denied, "reached the node"))
		}, line)
		if !strings.Contains(got.Stderr, "reached the node") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestRemovedConstraintWarnsOnce(t *testing.T) {
	issuer := wire.Issuer{Kind: lifecycle.IssuingIssuer, Terms: lifecycle.IssuerTerms{Names: lifecycle.NameConstraints{PermittedDNS: []string{"n.test"}}}}
	const widens = "this change widens c: it will permit the DNS names m.test, not only n.test"
	for want, fromServer := range map[string][]string{widens: {widens}, "within the limits of the CAs above it": nil} {
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				clitest.Respond(w, issuer)
				return
			}
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true, Committed: &wire.Reached{At: 1}, Warnings: fromServer})
		}, "issuer set c --permit-dns none")
		if !strings.Contains(got.Stdout, want) || strings.Count(got.Stdout, "will permit") != 1 {
			t.Errorf("got %+v, want only the warning %q", got, want)
		}
	}
}
