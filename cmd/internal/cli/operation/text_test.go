package operation_test

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var updateGolden = flag.Bool("update", false, "rewrite the golden files in testdata")

// revocation returns a revocation that every node enforces.
func revocation() *wire.Operation {
	reached := &wire.Reached{At: wire.AsTime(time.Now()), Index: 7}
	return &wire.Operation{
		RequestID: clitest.RequestID, Verb: "revoke", Key: "release", Versions: []uint64{1, 2}, Reason: lifecycle.KeyCompromise,
		Reached: wire.Fenced, Committed: reached, Fenced: reached,
	}
}

// respondWith answers every request with the operation, and holds those that wait for it.
func respondWith(operation func() *wire.Operation) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			time.Sleep(time.Second) // on the fake clock
		}
		clitest.Respond(w, operation())
	}
}

func withoutQuorum(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != wire.PathStatus {
		e := wire.Errorf(wire.NotLeader, "no leader is known to this node").WithHint("without a quorum, run on each node: chancery seal --local --key release --reason TEXT")
		w.WriteHeader(e.HTTPStatus())
		clitest.Respond(w, e)
		return
	}
	roles := []string{"voter", "signer"}
	store := wire.Keystore{Driver: "pkcs11", OK: true}
	clitest.Respond(w, wire.Status{
		Cluster: "prod", Quorum: wire.Quorum{Voters: 3, Reachable: 1}, AnsweredBy: "n1", Freshness: wire.Stale, AsOf: wire.AsTime(time.Now()),
		Nodes: []wire.NodeStatus{
			{Node: "n1", Region: "us-east", Roles: roles, State: "candidate", Keystore: store, Lease: wire.Lease{Why: "its lease has expired"}},
			{Node: "n2", Region: "eu-west", Roles: roles, State: "unreachable", Keystore: store},
			{Node: "n3", Region: "ap-east", Roles: roles, State: "unreachable", Keystore: store},
		},
		Problems: []wire.Problem{
			{Severity: wire.Critical, Code: "no_quorum", Message: "1 of 3 voters answer and 2 are needed: nothing can be changed, and no node signs",
				Hint: "start 1 more of n2, n3; if they are lost for good, on this node: chancery recover --gone n2,n3 --plan"},
			{Severity: wire.Warning, Code: "node_unreachable", Subject: "n2", Group: "2 nodes do not answer", Message: "n2 does not answer", Hint: "start it, on n2: systemctl start chancery"},
			{Severity: wire.Warning, Code: "node_unreachable", Subject: "n3", Group: "2 nodes do not answer", Message: "n3 does not answer", Hint: "start it, on n3: systemctl start chancery"},
		},
	})
}

const revoke = "key revoke release --reason keyCompromise"

var textScenarios = []struct {
	name, line string
	node       http.HandlerFunc
}{
	{"success", revoke, respondWith(func() *wire.Operation {
		op := revocation()
		op.Confirmed = &wire.Reached{}
		op.Verifiers = wire.VerifierCounts{lifecycle.VerifierTrusts: 2, lifecycle.VerifierLoaded: 1}
		op.StillTrusting = []wire.Dependent{{Name: "fleet", Owner: "ops@example.com"}}
		op.Next = []string{"chancery wait " + op.RequestID + " --for confirmed"}
		return op
	})},
	{"pending approval", "key destroy release --version 1 --yes", respondWith(func() *wire.Operation {
		return &wire.Operation{
			RequestID: clitest.RequestID, Verb: "destroy", Key: "release", Versions: []uint64{1},
			Status: wire.PendingApproval, Proposal: "p-5f3a9c1e", Needs: 2,
		}
	})},
	{"timeout", revoke, respondWith(func() *wire.Operation {
		op := revocation()
		op.Reached = wire.Committed
		op.Fenced = &wire.Reached{By: wire.AsTime(time.Now().Truncate(time.Hour).Add(10 * time.Second))}
		op.Nodes = []wire.NodeOutcome{{Node: "n1", Outcome: wire.Acked}, {Node: "n3", Outcome: wire.Pending}}
		return op
	})},
	{"unknown outcome", revoke + " --request-id " + clitest.RequestID, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		<-r.Context().Done()
	}},
	{"lost quorum", revoke + " --request-id " + clitest.RequestID, withoutQuorum},
	{"lost quorum", "status", withoutQuorum},
}

func TestTextGolden(t *testing.T) {
	t.Setenv("LC_ALL", "C.UTF-8")
	for _, columns := range []int{80, 120} {
		t.Setenv("COLUMNS", strconv.Itoa(columns))
		var screen strings.Builder
		for _, c := range textScenarios {
			fmt.Fprintf(&screen, "# %s\n$ chancery %s\n", c.name, c.line)
			code := clitest.RunWithStreams(t, c.node, c.line+" -o text", &screen, &screen)
			fmt.Fprintf(&screen, "[exit %d]\n\n", code)
			if piped := clitest.RunUntilTimeout(t, c.node, c.line); piped.Code != code {
				t.Errorf("%s: exit code %d as text, and %d in a pipe", c.name, code, piped.Code)
			}
		}
		golden := filepath.Join("testdata", fmt.Sprintf("text-%d.golden", columns))
		if *updateGolden {
			if err := os.WriteFile(golden, []byte(screen.String()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if screen.String() != clitest.ReadFile(t, golden) {
			t.Errorf("the output differs from %s; to accept it, pass -update:\n%s", golden, screen.String())
		}
	}
}

// Each case leaves out one thing that a check mark requires, or adds one that must be shown.
func TestTextClaimsOnlyTheStageReached(t *testing.T) {
	t.Setenv("LC_ALL", "C.UTF-8")
	for _, c := range []struct {
		name      string
		change    func(*wire.Operation)
		checkMark bool
		want      string
	}{
		{"enforced", func(*wire.Operation) {}, true, clitest.RequestID},
		{"warning", func(op *wire.Operation) { op.Warnings = []string{"ci-2 is not counted"} }, true, "! ci-2 is not counted"},
		{"remedies", func(op *wire.Operation) { op.Next = []string{"chancery key rotate a", "chancery key rotate b"} }, true, "To do: chancery key rotate a"},
		{"silent machine", func(op *wire.Operation) { op.Verifiers = wire.VerifierCounts{lifecycle.VerifierSilent: 1} }, true, "may still accept it"},
		{"not fenced", func(op *wire.Operation) { op.Reached, op.Fenced = wire.Committed, &wire.Reached{} }, false, "has not confirmed"},
		{"no CRL", func(op *wire.Operation) { op.Published = &wire.PublishedAt{Pending: true, Blocked: true} }, false, "not on a CRL"},
		{"not committed", func(op *wire.Operation) { op.Reached, op.Committed, op.Fenced = "", nil, nil; op.Complete = true }, false, "has not taken effect"},
		{"refused", func(op *wire.Operation) { op.Error = wire.Errorf(wire.Denied, "no") }, false, "Did not revoke"},
		{"plan", func(op *wire.Operation) { op.Plan = true }, false, "Nothing was changed"},
	} {
		got := clitest.RunUntilTimeout(t, respondWith(func() *wire.Operation {
			op := revocation()
			c.change(op)
			return op
		}), revoke+" --wait committed -o text")
		if strings.Contains(got.Stdout, "✓") != c.checkMark || !strings.Contains(got.Stdout, c.want) {
			t.Errorf("%s: want check mark %t and %q, got:\n%s%s", c.name, c.checkMark, c.want, got.Stdout, got.Stderr)
		}
	}
}
