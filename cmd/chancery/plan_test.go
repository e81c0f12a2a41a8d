//go:build !clientonly && !windows

package main

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

const planScript = "testdata/plans/destructive.txtar"

// nonDestructive lists the commands that revoke and destroy nothing: they read, create, restore a
// permission, or set the fields that the caller specifies.
var nonDestructive = []string{
	"acme bind", "acme list", "agent", "audit acknowledge", "audit export", "audit list", "audit verify",
	"auth can-i", "auth renew", "auth whoami", "backup create-key", "backup decrypt", "backup now",
	"ceremony check", "ceremony export", "ceremony init", "ceremony rekey", "ceremony request",
	"ceremony deliver", "ceremony run", // they publish revocations that key revoke has made
	"cert import", "cert issue", "cert list", "cert release", "cert renew", "cert show", "cert sign", "cert status",
	"cluster bootstrap", "cluster ca", "cluster confirm-recovery", "cluster raise-format", "cluster rotate-ca",
	"cluster rotate-gossip-key", "cluster set", "cluster set-kit", "cluster show", "completion", "console",
	"consumer confirm", "consumer enrol", "consumer list", "consumer register", "consumer run", "consumer show", "consumer waive",
	"context add", "context list", "context use", "crl fetch", "dev", "dev kill", "dev start", "dev stop", "events", "export",
	"help all", "help examples", "help exit-codes", "help roles", "help verbs", "idp add", "idp list", "idp show", "init",
	"issuer affected", "issuer create", "issuer cross-sign", "issuer csr", "issuer import", "issuer list", "issuer move",
	"issuer set", "issuer show", "join", "jwt sign", "jwt verify",
	"key adopt", "key confirm", "key create", "key export", "key history", "key import", "key list", "key policy get",
	"key policy set", "key reassign", "key rewrap", "key rotate", "key show", "key status", "key versions", "key wait",
	"keystore check", "keystore create-key-file", "keystore orphans", "keystore serve",
	"log dump", "log list", "log show", "log statement", "log verify", "login",
	"logout", // it ends only the caller's own login
	"node list", "node promote", "node show", "node token", "node transfer-leader", "node wait",
	"operations list", "operations show", "principal grant", "principal list", "principal rescue", "principal show",
	"profile check", "profile list", "profile set", "profile show", "proposal approve", "proposal list", "proposal show",
	"report certificates", "report dependents", "report inventory", "report renewals", "report revocations", "report rotation", "report signatures",
	"rotation list", "rotation pause", "rotation resume", "rotation show", "scan", "server", "sign",
	"snapshot diff", "snapshot inspect", "snapshot save", "ssh renew", "ssh sign", "status", "token create", "token list",
	"unseal", "verify", "version", "wait",
}

// TestEveryDestructiveCommandHasPlanCase makes the author of a new command either compare its plan
// with its outcome or declare it non-destructive. access.Table lists every command.
func TestEveryDestructiveCommandHasPlanCase(t *testing.T) {
	script, err := os.ReadFile(planScript)
	if err != nil {
		t.Fatal(err)
	}
	var cases []string
	for line := range strings.Lines(string(script)) {
		if w := strings.Fields(line); len(w) > 2 && (w[0] == "compare" || w[0] == "noplan") {
			cases = append(cases, strings.Join(chanceryArgs(w)[1:], " ")+" ")
		}
	}
	for _, row := range access.Table {
		for _, name := range row.Words {
			hasCase := slices.ContainsFunc(cases, func(c string) bool { return strings.HasPrefix(c, name+" ") })
			if !hasCase && !slices.Contains(nonDestructive, name) {
				t.Errorf("chancery %s has no case: add one to %s, or add the command to nonDestructive", name, planScript)
			}
		}
	}
}

// TestPlansMatchOutcomes compares --plan with what a cluster looks like after the real command.
func TestPlansMatchOutcomes(t *testing.T) {
	t.Parallel()
	env := map[string]string{}
	for _, kv := range startCluster(t) {
		k, v, _ := strings.Cut(kv, "=")
		env[k] = v
	}
	o := newObserver(t, env)
	testscript.Run(t, testscript.Params{
		Files:           []string{planScript},
		ContinueOnError: true, // report every mismatch
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code": exitCode, "takes": takes, "until": until,
			"compare": o.compare, "noplan": o.noPlan,
		},
		Setup: func(e *testscript.Env) error {
			err := isolate(e)
			for k, v := range env {
				e.Setenv(k, v)
			}
			return err
		},
	})
}

// chanceryArgs returns a command line from "chancery" on, without a prefix such as env.
func chanceryArgs(line []string) []string { return line[slices.Index(line, "chancery"):] }

// A jsonResult is the outcome of a command with -o json.
type jsonResult struct {
	exit    int
	stdout  []byte
	failure cmdutil.ErrorInfo
}

func runJSON(ts *testscript.TestScript, line []string, more ...string) jsonResult {
	var r jsonResult
	err := ts.Exec(line[0], slices.Concat(line[1:], more, []string{"-o", "json"})...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		r.exit = exit.ExitCode()
		stderr := ts.ReadFile("stderr")
		ts.Check(json.Unmarshal([]byte(stderr[max(0, strings.Index(stderr, `{"code"`)):]), &r.failure))
	} else {
		ts.Check(err)
	}
	r.stdout = []byte(ts.ReadFile("stdout"))
	return r
}

// preview runs a command with --plan, and checks that the cluster stays as it was.
func (o *observer) preview(ts *testscript.TestScript, line []string) (plan jsonResult, before, after *observation) {
	before = o.observe(ts, chanceryArgs(line))
	o.sign(ts, before)
	plan = runJSON(ts, line, "--plan")
	after = o.observe(ts, chanceryArgs(line))
	if wrong := mismatches(before.facts, after.facts, nil); wrong != "" || before.lastRequest != after.lastRequest {
		ts.Fatalf("--plan changed the cluster: the last request was %s, and is %s\n%s", before.lastRequest, after.lastRequest, wrong)
	}
	return plan, before, after
}

// noPlan is "noplan chancery args...": the command must reject --plan instead of ignoring it.
func (o *observer) noPlan(ts *testscript.TestScript, _ bool, line []string) {
	if plan, _, _ := o.preview(ts, line); plan.exit != cmdutil.ExitUsage || !strings.Contains(plan.failure.Message, "--plan") {
		ts.Fatalf("got exit code %d and %q, want a usage error about --plan", plan.exit, plan.failure.Message)
	}
}

// compare is "compare N chancery args...". It runs the command with --plan, and then without, which
// must exit with N. Everything that the plan predicts must be observed, and everything that changes
// must have been predicted. If the command opens a proposal, ann approves it first.
func (o *observer) compare(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	line := args[1:]
	plan, before, planned := o.preview(ts, line)
	done := runJSON(ts, line)
	if done.exit != want {
		ts.Fatalf("the command exited with %d, want %d", done.exit, want)
	}
	p := &prediction{ts: ts, before: before, facts: facts{}}
	switch accepted := done.exit == 0 || done.exit == cmdutil.ExitPending; {
	case plan.exit == 0 && (accepted || warnsOfFailure(ts, line)):
		p.read(chanceryArgs(line), plan.stdout)
	case accepted || plan.exit != done.exit || plan.failure.Code != done.failure.Code:
		ts.Fatalf("the plan exited with %d %s, the command with %d %s", plan.exit, plan.failure.Code, done.exit, done.failure.Code)
	}
	if p.needsApproval != (done.exit == cmdutil.ExitPending) {
		ts.Fatalf("the plan needs approval: %t, but the command exited with %d", p.needsApproval, done.exit)
	}
	if p.needsApproval {
		o.approve(ts, line, p)
	}
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		after := o.observe(ts, chanceryArgs(line))
		wrong := mismatches(before.facts, after.facts, p.facts)
		if wrong == "" {
			p.checkCounts(o.signatures, planned, after)
			for _, check := range p.checks {
				check(after)
			}
			o.sign(ts, after)
			return
		}
		if !p.delayed || time.Now().After(deadline) {
			ts.Fatalf("the plan differs from the outcome:\n%s", wrong)
		}
	}
}

// warnsOfFailure reports whether a plan warns that its command would fail. An empty plan does that
// instead of failing itself.
func warnsOfFailure(ts *testscript.TestScript, line []string) bool {
	ts.Check(ts.Exec(line[0], slices.Concat(line[1:], []string{"--plan"})...))
	return strings.Contains(ts.ReadFile("stdout")+ts.ReadFile("stderr"), "the command would fail")
}

// approve checks that the approver of the only open proposal sees the effects of the plan, and
// approves it.
func (o *observer) approve(ts *testscript.TestScript, line []string, p *prediction) {
	open := must(o.c.Proposals(o.ctx))(ts).Items
	if len(open) != 1 {
		ts.Fatalf("%d proposals are open, want 1", len(open))
	}
	asAnn := []string{"env", "-u", "CHANCERY_CERT", "-u", "CHANCERY_CERT_KEY", "CHANCERY_TOKEN_FILE=ann.token", "chancery", "proposal"}
	var shown wire.Proposal
	ts.Check(json.Unmarshal(runJSON(ts, asAnn, "show", open[0].ID).stdout, &shown))
	seen := &prediction{ts: ts, before: p.before, facts: facts{}}
	seen.readEffects(shown.Effects)
	if wrong := mismatches(p.facts, seen.facts, nil); wrong != "" {
		ts.Fatalf("the proposal of %v differs from its plan:\n%s", line, wrong)
	}
	ts.Check(ts.Exec(asAnn[0], append(asAnn[1:], "approve", open[0].ID, "--ssh-key", "ann")...))
	ts.Check(ts.Exec("chancery", "wait", open[0].RequestID, "--for", wire.Approved))
}
