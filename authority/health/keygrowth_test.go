package health_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (w *world) rotateTo(last uint64) {
	for n := w.View().Key("ci").Newest + 1; n <= last; n++ {
		w.do(&command.PrepareVersion{Key: "ci", Version: n, Instances: w.intents("ci", n)})
		w.bind("ci", n, 0, 1, 2)
		w.do(&command.ActivateVersion{Key: "ci", Version: n, Early: true, Comment: "c"})
	}
}

func rotatedWithProbe(versions uint64) func(*world) {
	return func(w *world) {
		probed(lifecycle.Required, lifecycle.ProbeResult{Inconclusive: "down"})(w)
		w.rotateTo(versions)
	}
}

func eraseWithoutSamples(w *world) {
	w.activeKey(0, 1, 2)
	w.rotateTo(2)
	policy := w.View().Key("ci").Policy
	policy.EraseSuperseded = true
	w.do(&command.SetPolicy{Key: "ci", Policy: policy})
}

func TestNearLimitBecomesAProblem(t *testing.T) {
	w := newWorld(t)
	w.Ledger = ledgertest.New(t)
	w.nodes = ledgertest.GenesisIn(t, w.Ledger, command.Format7, "node1", "node2", "node3") // its limit is small enough to reach
	w.activeKey(0, 1, 2)
	w.registerConsumer(lifecycle.Required)
	nearLimit := func(f health.Finding) bool {
		return f.Code == "key_near_limit"
	}
	for _, want := range []struct {
		versions        uint64
		notice, problem bool
	}{{42, false, false}, {43, true, false}, {76, true, false}, {77, false, true}} {
		w.rotateTo(want.versions)
		notice, problem := slices.ContainsFunc(w.input().Notices(), nearLimit), slices.ContainsFunc(w.input().Findings(), nearLimit)
		if notice != want.notice || problem != want.problem {
			t.Errorf("notice: %t, problem: %t, want %+v", notice, problem, want)
		}
	}
}
