//go:build !clientonly && !windows

package main

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

var applyNodeDown = flag.Bool("apply-node-down", false, "make TestApply also wait out the timeouts for a node that is down")

// TestApply gives each script its own cluster, because the scripts change cluster-wide settings.
func TestApply(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Log("-short: no cluster is started")
		return
	}
	example, err := filepath.Abs("../../scripts/packaging/pki.toml")
	if err != nil {
		t.Fatal(err)
	}
	type script struct {
		name, nodes string
		empty       bool // start a second cluster, whose variables have the prefix EMPTY_
	}
	scripts := []script{
		{name: "first-certificate", nodes: "3"},
		{name: "round-trip", nodes: "1", empty: true},
		{name: "access", nodes: "1"},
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
				Cmds:  commands,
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
