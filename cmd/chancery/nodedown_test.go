//go:build !clientonly && !windows

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/api"
)

// readFixture gives every read something to return. Each node signs, and n1 is the leader.
const readFixture = `
chancery node show n1 -o json | jq -e .leader || chancery node transfer-leader n1
why='--owner pki@example.com --reason test'
chancery key create files --custody distributed --purpose artifact $why
chancery key create web --purpose token $why
chancery key create old --custody distributed --purpose artifact $why
chancery issuer create root --root --node n1 --validity 30d $why
chancery issuer create corp --custody distributed --parent root --validity 10d $why
echo hello > message
for node in $N1 $N2 $N3; do rm -f sig; chancery sign files --in message --out sig --addr $node; done
echo '{"sub": "me"}' | chancery jwt sign web --claims - --addr $N3 > jwt
chancery cert issue --issuer corp --dns a.test --ttl 1d --out a.pem --key-out a.key --addr $N3 -o name > serial
chancery issuer show corp --roots roots.pem
chancery consumer register edge --owner edge@example.com --key old --out enrolment
chancery key revoke old --reason keyCompromise
chancery key export web --format jwks > idp.jwks
chancery idp add ci --issuer https://127.0.0.1:1/ci --audience chancery --jwks idp.jwks
chancery cluster set signed_changes=required
chancery principal add bot --role signer:files -o json | jq -r .request_id > request
chancery token create bot --ttl 2d --out bot.token
for name in ann ben; do
	ssh-keygen -q -t ed25519 -N '' -f $name
	chancery principal add $name --role approver --ssh-key $name.pub
done
jq -n '{approvals: [{verb: ("principal.write", "cluster.write"), needs: 1, approvers: ["ann", "ben"]}]}' > rules.json
chancery cluster set --file rules.json
chancery principal grant ann --role admin || test $? = 6
chancery proposal list -o name > proposal
chancery snapshot save before.snap
`

// readArguments has the arguments of the reads that need any, and the reads that have no GET route.
var readArguments = map[string]string{
	"auth can-i":        "sign files",
	"cert show":         "$(cat serial)",
	"cert status":       "a.pem",
	"consumer show":     "edge",
	"crl fetch":         "--url ${CHANCERY_PUBLIC%%,*}/crl/corp.pem --roots roots.pem --out $(rm -f crls.pem*)crls.pem",
	"export":            "",
	"idp show":          "ci",
	"issuer affected":   "corp --node n3",
	"issuer show":       "corp",
	"jwt verify":        "--key web $(cat jwt)",
	"key export":        "files --format jwks",
	"key history":       "files",
	"key policy get":    "files",
	"key show":          "files",
	"key status":        "files",
	"key versions":      "files",
	"key wait":          "files",
	"log dump":          "",
	"log show":          "1",
	"log statement":     "$(cat request)",
	"log verify":        "",
	"node show":         "n3",
	"node wait":         "n2",
	"operations show":   "$(cat request)",
	"principal show":    "bot",
	"profile show":      "server",
	"proposal show":     "$(cat proposal)",
	"report dependents": "root",
	"report signatures": "files",
	"rotation show":     "files",
	"scan":              "a.pem",
	"snapshot diff":     "before.snap",
	"snapshot save":     "$(rm -f now.snap)now.snap",
	"verify":            "files --in message --sig sig",
	"wait":              "$(cat request)",
}

// incompleteReads has the exit code of each read whose result lacks the records of a node that is down.
var incompleteReads = map[string]int{"audit export": 3, "audit list": 3, "audit verify": 3, "node orphans": 3, "report signatures": 5}

// readCommands returns the commands of access.Table that only read from a cluster.
func readCommands() []string {
	commands, endpoints := slices.Collect(maps.Keys(readArguments)), api.Endpoints()
	for _, row := range access.Table {
		if endpoints[row.Route].Method == http.MethodGet {
			commands = append(commands, row.Words...)
		}
	}
	slices.Sort(commands)
	return slices.Compact(commands)
}

// volatileFields change with time or with the node's position, even in a healthy cluster.
var volatileFields = []string{"position", "as_of", "until"}

// An answer is a command's output, flattened to a value for each JSON path.
type answer map[string]string

func parseAnswer(stdout []byte) answer {
	a, d := answer{}, json.NewDecoder(bytes.NewReader(stdout))
	for line := 0; d.More(); line++ {
		var value any
		if d.Decode(&value) != nil {
			return answer{"text": string(stdout)}
		}
		a.add(fmt.Sprint(line), value)
	}
	return a
}

func (a answer) add(path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for name, member := range v {
			if !slices.Contains(volatileFields, name) {
				a.add(path+"."+name, member)
			}
		}
	case []any:
		for i, element := range v {
			a.add(fmt.Sprint(path, ".", i), element)
		}
	default:
		a[path] = fmt.Sprint(v)
	}
}

// lost returns the values that a lacks, although the answers before and after it agree on them.
// That excludes nonces, and counters that background work has advanced.
func (a answer) lost(before, after answer) (lost []string) {
	for path, want := range before {
		if a[path] != want && after[path] == want {
			lost = append(lost, fmt.Sprintf("%s: %.60q became %.60q", path, want, a[path]))
		}
	}
	slices.Sort(lost)
	return lost
}

// reportsOutage reports whether a warning, a problem or a node's state says that n3 is missing.
func (a answer) reportsOutage() bool {
	notice := regexp.MustCompile(`\.(warnings|problems)\.`)
	for path, value := range a {
		if notice.MatchString(path) && strings.Contains(value, "n3") {
			return true
		}
		if object, ok := strings.CutSuffix(path, ".state"); ok && a[object+".node"] == "n3" && (value == "unreachable" || value == "down") {
			return true
		}
	}
	return false
}

func TestReadsWithNodeDown(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "jq")
	testenv.Tool(t, "ssh-keygen")
	env, dir := startCluster(t), t.TempDir()
	run := func(script string, wantCode int) []byte {
		t.Helper()
		var stderr bytes.Buffer
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &stderr
		stdout, err := cmd.Output()
		if cmd.ProcessState.ExitCode() != wantCode {
			t.Errorf("%.80s: %v, want exit code %d\n%s", script, err, wantCode, &stderr)
		}
		return stdout
	}
	read := func(command string, wantCode int) answer {
		t.Helper()
		return parseAnswer(run(fmt.Sprintf("chancery %s %s -o json --addr $N1", command, readArguments[command]), wantCode))
	}
	run(readFixture, 0)
	if t.Failed() {
		return
	}
	healthy := map[string]answer{}
	for _, command := range readCommands() {
		healthy[command] = read(command, 0)
	}
	run("chancery dev kill 3 --dir $DEV", 0)
	marked, unexplained := map[string]bool{}, map[string]answer{}
	for _, command := range readCommands() {
		got := read(command, incompleteReads[command])
		marked[command] = got.reportsOutage()
		if !maps.Equal(got, healthy[command]) && !marked[command] && incompleteReads[command] == 0 {
			unexplained[command] = got
		}
	}
	if got := read("audit list --key files", 3); !got.reportsOutage() || got["0.items.0.key"] != "files" {
		t.Errorf("audit list = %v", got)
	}
	if got := read("key revoke files --reason keyCompromise --plan", 0); got["0.blast_radius.complete"] != "false" {
		t.Errorf("the plan claims to count every signature: %v", got)
	}
	for _, command := range []string{"consumer list", "key show", "key versions", "node orphans", "report revocations", "report rotation", "report signatures"} {
		if !marked[command] {
			t.Errorf("%s needs every node, but does not report the outage", command)
		}
	}
	run("chancery dev start 3 --dir $DEV && chancery node wait n3", 0)
	for command, got := range unexplained {
		if lost := got.lost(healthy[command], read(command, 0)); len(lost) > 0 {
			t.Errorf("%s differs, and does not report the outage:\n%s", command, strings.Join(lost, "\n"))
		}
	}
}
