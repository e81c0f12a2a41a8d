// Package camodel generates histories of CA hierarchies, and checks after each step that the product
// agrees with an independent validator and with what the operator intended.
//
//	go test ./integration/camodel -ca-seeds 1000   # seeds 1 to 1000
//	go test ./integration/camodel -ca-seed 17 -v   # one seed, with its history
//
// In three of four histories, the CAs have different names, purposes, path lengths and lifetimes, and the
// operator changes them. The validator then also decides each chain with each root alone.
//
// The services and HTTP handlers are the real ones, called in process. Raft, the key stores and their
// reconcilers, the audit journal and the offline CAs are stand-ins.
//
// In a history, ca3/2@node1 is the key pair of version 2 of ca3 on node1, and ca3/2@node1#1 is its first
// certificate. The number in a name is the step that created it.
package camodel

import (
	"flag"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
)

const (
	fixedSeeds = 200
	shortSeeds = 20
)

var (
	seedCount = flag.Int("ca-seeds", 0, "run `N` seeds (default 200, or 20 with -short outside CI)")
	shrinks   = flag.Bool("ca-shrink", true, "shrink the first history that breaks each rule")
	firstSeed = flag.Int("ca-seed", 0, "run only seed `N` and log its history, or start -ca-seeds there")
)

func seedRange() (first, last int) {
	switch {
	case *firstSeed > 0:
		return *firstSeed, *firstSeed + max(*seedCount, 1) - 1
	case *seedCount > 0:
		return 1, *seedCount
	case testing.Short() && os.Getenv("CI") == "":
		return 1, shortSeeds
	}
	return 1, fixedSeeds
}

func TestCAModel(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is small, and collected too often
	first, last := seedRange()
	var mu sync.Mutex // guards the two maps
	done, failed := map[string]int{}, map[string][]int{}
	record := func(seed int, r result) (newRule bool) {
		mu.Lock()
		defer mu.Unlock()
		for name := range r.done {
			done[name]++
		}
		if r.violation == nil {
			return false
		}
		failed[r.violation.rule] = append(failed[r.violation.rule], seed)
		return len(failed[r.violation.rule]) == 1
	}
	var started atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for {
				seed := first - 1 + int(started.Add(1))
				if seed > last {
					return
				}
				t.Run(strconv.Itoa(seed), func(t *testing.T) {
					s := scenarioOf(seed)
					switch r := play(t, s, s.history()); {
					case record(seed, r) && *shrinks:
						t.Errorf("-ca-seed %d breaks %s", seed, shrink(t, s, r))
					case r.violation != nil && !*shrinks:
						t.Errorf("-ca-seed %d breaks %s", seed, r)
					case r.violation != nil:
						t.Errorf("-ca-seed %d breaks rule %s: %s", seed, r.violation.rule, r.violation.detail)
					case first == last:
						t.Logf("\n%s", r)
					}
				})
			}
		})
	}
	workers.Wait()
	for _, rule := range slices.Sorted(maps.Keys(failed)) {
		t.Logf("%d seeds break %s: %v", len(failed[rule]), rule, failed[rule])
	}
	t.Logf("seeds by what they did: %v", done)
	if first == 1 && last >= fixedSeeds && !t.Failed() {
		checkCoverage(t, done)
	}
}

// TestRareHistories runs the seeds of the long target that have found a disagreement.
func TestRareHistories(t *testing.T) {
	for name, s := range map[string]scenario{
		"newest chain expires before an earlier one":     {seed: 521},
		"compromised outside CA in one chain":            {seed: 796},
		"certificate that was renewed twice":             {seed: 5224},
		"release below a lost CA key":                    {seed: 6599},
		"expired binding between two others":             {seed: 6833},
		"replaced cross-signer":                          {seed: 8664},
		"cross-certificate after a report":               {seed: 8671},
		"withdrawn root with a failed cross-certificate": {seed: 9408},
		"compromised outside CA above a revoked key":     {seed: 6727, varied: true},
		"node whose chain permits none of the orders":    {seed: 7057, varied: true},
		"purposes that replace those before a move":      {seed: 7065, varied: true},
		"failed chain beside one that will fail":         {seed: 7604, varied: true},
		"CA on hold below a revoked current certificate": {seed: 9396, varied: true},
		"compromise of a destroyed key":                  {seed: 4255, varied: true},
		"responders below a CA with a lower path length": {seed: 4427, varied: true},
		"cross-certificate after a key's revocation":     {seed: 4775, varied: true},
		"root that expires after its last CRL":           {seed: 3646, varied: true},
		"active CA below a destroyed one":                {seed: 3480, varied: true},
		"re-signing of a root's earlier version":         {seed: 2628, varied: true},
		"certificate that outlasts its expired root":     {seed: 2391, varied: true},
		"expired certificate of one node":                {seed: 981, varied: true},
		"leaf that outlasts its CA's newest certificate": {seed: 1138, varied: true},
		"expired chain of one node, and its responders":  {seed: 1478, varied: true},
		"mutual cross-signer with a reported key":        {seed: 628, varied: true},
		"imported cross-signer with a reported key":      {seed: 1336, varied: true},
		"longer validity for a reported root":            {seed: 1356, varied: true},
	} {
		t.Run(name, func(t *testing.T) {
			if r := play(t, s, s.history()); r.violation != nil {
				t.Errorf("seed %d breaks %s", s.seed, r)
			}
		})
	}
}
