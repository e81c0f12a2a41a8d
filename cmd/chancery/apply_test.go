//go:build !clientonly && !windows

package main

import (
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

var applyNodeDown = flag.Bool("apply-node-down", false, "make TestApply also wait out the timeouts for a node that is down")

var applySpellings = flag.Int("apply-spellings", 1, "how many other spellings of each string TestApply tries")

// respell is "respell FILE". It changes one string of a JSON file at a time. chancery apply may refuse
// the result, but if it does not, --check must pass.
func respell(ts *testscript.TestScript, _ bool, args []string) {
	spellings := []func(string) string{
		strings.ToUpper,
		func(s string) string { return s + " " },
		func(s string) string { return " " + s },
		func(s string) string { return s + "\n" },
		func(s string) string { return s + "\r\n" },
		func(s string) string { return s + "\t" + s },
		func(s string) string { return s + "/" },
		func(s string) string { return s + "." },
	}
	random, file := rand.New(rand.NewPCG(1, 2)), ts.ReadFile(args[0])
	for _, at := range regexp.MustCompile(`"([^"]*)":?`).FindAllStringSubmatchIndex(file, -1) {
		if file[at[1]-1] == ':' {
			continue
		}
		for _, n := range random.Perm(len(spellings))[:min(*applySpellings, len(spellings))] {
			value := strconv.Quote(spellings[n](file[at[2]:at[3]]))
			ts.Check(os.WriteFile(ts.MkAbs("respelled.json"), []byte(file[:at[0]]+value+file[at[1]:]), 0o600))
			if ts.Exec("chancery", "apply", "-f", "respelled.json") == nil && ts.Exec("chancery", "apply", "-f", "respelled.json", "--check") != nil {
				ts.Fatalf("--check fails after applying %s", value)
			}
		}
	}
}

// TestApply gives each script its own cluster, because the scripts change cluster-wide settings.
func TestApply(t *testing.T) {
	t.Parallel()
	example, err := filepath.Abs("../../scripts/packaging/pki.toml")
	if err != nil {
		t.Fatal(err)
	}
	cmds := maps.Clone(commands)
	cmds["respell"] = respell
	type script struct {
		name, nodes string
		empty       bool // start a second cluster, whose variables have the prefix EMPTY_
	}
	scripts := []script{
		{name: "first-certificate", nodes: "3"},
		{name: "round-trip", nodes: "1", empty: true},
		{name: "access", nodes: "1"},
		{name: "spelling", nodes: "1"},
		{name: "consumers", nodes: "1"},
		{name: "test-identity", nodes: "1"},
		{name: "sso", nodes: "1"},
	}
	if *applyNodeDown {
		scripts = append(scripts, script{name: "node-down", nodes: "3"})
	}
	for _, script := range scripts {
		t.Run(script.name, func(t *testing.T) {
			t.Parallel()
			env := append(startCluster(t, "--nodes", script.nodes), "EXAMPLE="+example)
			if script.empty {
				for _, kv := range startCluster(t, "--nodes", "1") {
					env = append(env, "EMPTY_"+kv)
				}
			}
			testscript.Run(t, testscript.Params{
				Files: []string{filepath.Join("testdata", "apply", script.name+".txtar")},
				Cmds:  cmds,
				Setup: func(e *testscript.Env) error {
					err := isolate(e)
					for _, kv := range env {
						name, value, _ := strings.Cut(kv, "=")
						e.Setenv(name, value)
					}
					return err
				},
			})
		})
	}
}
