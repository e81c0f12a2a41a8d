//go:build devices

package awskms

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// TestFakeKMSCluster runs the production layout on real nodes. It uses the fake, because local-kms
// imports only symmetric keys.
func TestFakeKMSCluster(t *testing.T) {
	binary := os.Getenv("CHANCERY_INTEGRATION_BINARY")
	if binary == "" {
		t.Fatal("run this test with make aws-kms")
	}
	f := newFakeKMS(t)
	f.change(func() {
		f.uniqueWrappingKeys = true
		f.clock = time.Now().Add(-consistencyWindow) // the nodes report an orphan at once
	})
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(e *testscript.Env) error {
			for _, variable := range os.Environ() {
				if strings.HasPrefix(variable, "AWS_") { // set by TestMain
					e.Vars = append(e.Vars, variable)
				}
			}
			e.Setenv("PATH", filepath.Dir(binary)+":"+e.Getenv("PATH"))
			e.Setenv("CHANCERY_CONFIG_DIR", filepath.Join(e.WorkDir, "config"))
			e.Setenv("KMS", f.url)
			for _, listener := range []string{"API", "PUBLIC", "NODE", "GOSSIP"} {
				for i := range 3 {
					e.Setenv(fmt.Sprint(listener, i+1), testport.Reserve(t))
				}
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"imported-keys": func(ts *testscript.TestScript, _ bool, args []string) {
				if got := strconv.Itoa(f.billedImports()); got != args[0] {
					ts.Fatalf("KMS has %s imported keys", got)
				}
			},
			"lose-account": func(*testscript.TestScript, bool, []string) {
				f.change(func() {
					clear(f.keys)
					clear(f.aliases)
				})
			},
		},
	})
}
