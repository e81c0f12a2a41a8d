// Package seriesmodel generates histories of renewals and revocations, and checks after each step that no
// locked-out holder keeps or obtains a valid certificate, and that nobody else loses one.
//
//	go test ./cmd/internal/seriesmodel -series-seeds 1000   # seeds 1 to 1000
//	go test ./cmd/internal/seriesmodel -series-seed 17 -v   # one seed, with its history
//
// Owners and thieves renew through the API, SSH host renewal, EST, ACME and Vault's API. Revocations use
// every selector and reason, and some race with a renewal. Certificates expire and are archived, CAs are
// rotated, and backups are restored. One history in four starts before the format that covers series.
//
// The CLI, the HTTP handlers and the services are the real ones, called in process. Raft, the key stores
// and the audit journal are stand-ins. The judge knows who holds which key, and reads each certificate's
// status from the entries of the CRLs and from the KRL.
package seriesmodel

import (
	"flag"
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
)

// defaultSeeds is enough to reach every case.
const defaultSeeds = 100

var (
	seedCount = flag.Int("series-seeds", 0, "run `N` seeds (default 100)")
	firstSeed = flag.Int("series-seed", 0, "run only seed `N` and log its history, or start -series-seeds there")
)

func seedRange() (first, last int) {
	switch {
	case *firstSeed > 0:
		return *firstSeed, *firstSeed + max(*seedCount, 1) - 1
	case *seedCount > 0:
		return 1, *seedCount
	}
	return 1, defaultSeeds
}

func TestSeriesModel(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is small, and collected too often
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))   // only one goroutine has work at a time
	dir := t.TempDir()
	t.Setenv("CHANCERY_CONFIG_DIR", dir)
	cmdutil.DialNode = memnet.Dial
	defer func() { cmdutil.DialNode = nil }()

	first, last := seedRange()
	reached, failed := map[string]int{}, map[string][]int{}
	for seed := first; seed <= last; seed++ {
		w, v := playSeed(t, dir, seed)
		for name := range w.reached {
			reached[name]++
		}
		switch {
		case v != nil && len(failed[v.rule]) == 0:
			t.Errorf("-series-seed %d breaks %s: %s\n%s", seed, v.rule, v.detail, w.history())
		case v != nil:
			t.Errorf("-series-seed %d breaks %s: %s", seed, v.rule, v.detail)
		case first == last:
			t.Logf("\n%s", w.history())
		}
		if v != nil {
			failed[v.rule] = append(failed[v.rule], seed)
		}
	}
	for _, rule := range slices.Sorted(maps.Keys(failed)) {
		t.Logf("%d seeds break %s: %v", len(failed[rule]), rule, failed[rule])
	}
	t.Logf("seeds by case: %v", reached)
	if first == 1 && last >= defaultSeeds && !t.Failed() {
		for _, name := range allCases() {
			if reached[name] == 0 {
				t.Errorf("no seed has reached the case %q", name)
			}
		}
	}
}

func playSeed(t *testing.T, dir string, seed int) (w *world, v *violation) {
	synctest.Test(t, func(t *testing.T) {
		// Request IDs contain their time, and the uuid package never lets that go back. A history therefore
		// starts after the one before it, and histories cannot run in parallel.
		time.Sleep(time.Until(ledgertest.NewClock().Now()))
		lastID := time.Unix(uuid.Must(uuid.NewV7()).Time().UnixTime())
		time.Sleep(time.Until(lastID.Truncate(time.Minute).Add(time.Minute)))
		if time.Now().Year() > 2250 {
			t.Fatalf("the simulated clock would overflow: continue with -series-seed %d", seed)
		}

		w = newWorld(t, dir, seed)
		defer time.Sleep(time.Hour) // lets the product's timers end
		defer w.server.Close()
		defer func() {
			switch failure := recover().(type) {
			case nil:
			case *violation:
				v = failure
			default:
				v = &violation{"no-error", fmt.Sprintf("%v\n%s", failure, debug.Stack())}
			}
		}()
		w.play()
	})
	return w, v
}

// allCases returns what the default seeds must reach.
func allCases() []string {
	cases := []string{
		"API enrollment", "SSH enrollment", "EST enrollment", "ACME enrollment", "Vault enrollment",
		"SSH renewal: owner, key alone, same key", "SSH renewal: owner, credential, same key", "SSH renewal: thief, key alone, same key",
		"ACME replaces a revoked certificate", "refused renewal", "unreturned certificate",
		"locked out: machine", "locked out: thief with a key of its own",
		"covered: earlier renewal", "covered: later renewal", "covered: branch", "covered: SSH",
		"covered: same key in another series", "covered: by an expired certificate", "covered: by a revoked certificate",
		"covered: beyond an archived certificate", "covered: renewal from before the raise",
		"spared: before --invalid-since", "spared: new key with a credential", "spared: another version of the CA",
		"spared: credential after an earlier revocation", "spared: another hold",
		"released together", "plan", "revocation of a lost certificate", "restore reapplies a revocation",
	}
	for _, renewal := range []string{
		"API renewal: owner, key alone", "API renewal: owner, credential", "API renewal: thief, key alone",
		"EST renewal: owner, key alone", "EST renewal: thief, key alone", "ACME renewal: owner, credential",
	} {
		cases = append(cases, renewal+", same key", renewal+", new key")
	}
	for _, op := range operations {
		cases = append(cases, op.name)
	}
	for _, s := range selectors {
		cases = append(cases, "revocation by "+s.name)
	}
	for r := range reasonCodes {
		cases = append(cases, "revocation for "+string(r))
	}
	return cases
}

func TestJudgeIsIndependent(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "judge_test.go", nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range file.Imports {
		if strings.Contains(spec.Path.Value, ".") {
			t.Errorf("the judge imports %s", spec.Path.Value)
		}
	}
}
