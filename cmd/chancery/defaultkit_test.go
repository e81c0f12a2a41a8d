//go:build !clientonly && !windows

package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// TestDefaultKit restores clusters with kits that have had no ceremony, and without a CA bundle. Its
// scripts start their own nodes, on the addresses N1_API to N2_GOSSIP.
func TestDefaultKit(t *testing.T) {
	testenv.NeedServers(t)
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/defaultkit", Cmds: commands, Setup: func(e *testscript.Env) error {
		for _, node := range []string{"N1", "N2"} {
			for _, listener := range []string{"API", "PUBLIC", "NODE", "GOSSIP"} {
				e.Setenv(node+"_"+listener, testport.Reserve(t))
			}
		}
		return isolate(e)
	}})
}
