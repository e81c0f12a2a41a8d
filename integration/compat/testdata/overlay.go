// This file is compiled into the tests of the release's cmd/chancery. buildHarness appends the
// constants compatDir and compatVersion. The pass is in a file, because scripts reset the environment.

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

const compatBinary = compatDir + "/chancery"

func compatPass() string {
	pass, err := os.ReadFile(compatDir + "/pass")
	if err != nil {
		panic(err)
	}
	return string(pass)
}

// init replaces the process with the new binary if the pass requires it. Otherwise TestMain runs
// the release's CLI.
func init() {
	args := os.Args[1:]
	switch {
	case slices.Equal(args, []string{"print-format"}):
		fmt.Print(command.MaxFormat)
		os.Exit(0)
	case filepath.Base(os.Args[0]) != "chancery":
	case compatPass() == "new" || compatRunsOnNode(args):
		panic(syscall.Exec(compatBinary, os.Args, os.Environ()))
	case compatPass() == "unraised" && slices.Equal(args, []string{"cluster", "raise-format"}):
		// The script expects this refusal, and the other passes test it. Here the command would
		// succeed, and the rest of the script would run at the wrong format.
		fmt.Fprintf(os.Stderr, "the format is %d, the newest that this version knows\n", command.MaxFormat)
		os.Exit(1)
	}
}

// compatRunsOnNode reports whether a command uses the binary that is installed on a node. The
// command dev does not: the release's code founds the cluster at its own format, and then starts
// each server through init.
func compatRunsOnNode(args []string) bool {
	return slices.Contains(args, "--config") ||
		len(args) > 0 && slices.Contains([]string{"server", "init", "join", "recover", "restore"}, args[0])
}

// startCluster returns once every node runs the new binary at the format that the pass requires.
func startCluster(t *testing.T, flags ...string) []string {
	t.Helper()
	env := releaseStartCluster(t, flags...)
	run := func(result any, args ...string) {
		cmd := exec.Command(compatBinary, append(args, "-o", "json")...)
		cmd.Env, cmd.Stderr = env, t.Output()
		out, err := cmd.Output()
		if err := errors.Join(err, json.Unmarshal(out, result)); err != nil {
			t.Fatalf("%v: %v", args, err)
		}
	}
	var nodes struct{ Items []wire.Node }
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		run(&nodes, "node", "list")
		if len(nodes.Items) > 0 && !slices.ContainsFunc(nodes.Items, func(n wire.Node) bool { return n.Version != compatVersion }) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("not every node runs the new binary: %+v", nodes.Items)
		}
	}
	want := nodes.Items[0].MaxFormat
	if compatPass() == "unraised" {
		want = command.MaxFormat
	} else if compatPass() == "raised" && want > command.MaxFormat {
		run(new(any), "cluster", "raise-format")
	}
	var cluster struct{ Format uint64 }
	if run(&cluster, "cluster", "show"); cluster.Format != want {
		t.Fatalf("the cluster has format %d, want %d", cluster.Format, want)
	}
	return env
}

// compatRun replaces testscript.Run. Scripts continue after a failed line, so that a listed
// difference hides no later one.
func compatRun(t *testing.T, p testscript.Params) {
	p.ContinueOnError = true
	p.Deadline, _ = t.Deadline()
	dir := p.Dir
	if dir == "" {
		dir = filepath.Dir(p.Files[0])
	}
	testscript.RunT(&compatT{T: t, dir: strings.TrimPrefix(dir, "testdata/")}, p)
}

// compatT records a script's log for parseResults instead of failing the test. A failed test
// therefore always means a failure outside the scripts.
type compatT struct {
	*testing.T
	dir, log string
}

func (c *compatT) Log(args ...any) { c.log += fmt.Sprint(args...) }
func (c *compatT) FailNow()        { runtime.Goexit() }
func (c *compatT) Verbose() bool   { return false }

// Parallel does nothing. A parallel script would release its test's slot, and all tests would start
// their clusters before the first script runs.
func (c *compatT) Parallel() {}

func (c *compatT) Run(name string, script func(testscript.T)) {
	c.T.Run(name, func(t *testing.T) {
		recorder, done := &compatT{T: t}, make(chan struct{})
		go func() {
			defer close(done)
			script(recorder)
		}()
		<-done
		f, err := os.OpenFile(compatDir+"/results", os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		result := struct{ Script, Log string }{filepath.Join(c.dir, name+".txtar"), recorder.log}
		if err := errors.Join(json.NewEncoder(f).Encode(result), f.Close()); err != nil {
			t.Fatal(err)
		}
	})
}
