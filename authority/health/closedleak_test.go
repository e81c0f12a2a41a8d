package health_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestUpgradeDoesNotReopenALeak(t *testing.T) {
	type step = func(*world)
	register := func(w *world) { w.registerConsumer(lifecycle.Required) }
	raise := func(w *world) { w.do(&command.RaiseFormat{Format: command.MaxFormat}) }
	expire := func(w *world) { w.pass(2 * day) }
	leak := func(w *world) {
		w.do(&command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	}
	supersede := func(w *world) {
		w.do(&command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.Superseded})
	}
	kid := func(w *world) string { return w.View().Instances("ci", 1)[0].KID }
	report := func(w *world, machine string, kids ...string) {
		w.doAsSystem(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: "ci", KIDs: kids, Digest: "sha256:" + strings.Repeat("0", 64)}},
			Items: []command.ConfirmationItem{{Consumer: "deploy", Instance: machine}}})
	}
	loads := func(w *world) { report(w, "old-pod", kid(w)) }
	drops := func(w *world) { report(w, "new-pod") }
	staleCRLs := func(w *world) {
		w.doAsSystem(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: "ci", Digest: "sha256:" + strings.Repeat("0", 64)}},
			Items: []command.ConfirmationItem{{Consumer: "deploy", Instance: "old-pod", Report: &lifecycle.VerifierReport{Files: lifecycle.CRLFiles}}}})
	}
	accepts := func(w *world) { w.reportAccepted(lifecycle.ProbedSample{KID: kid(w)}) }
	for name, c := range map[string]struct {
		steps   []step
		problem bool
	}{
		"deleted pod, raised":   {[]step{register, loads, expire, leak, drops, raise}, false},
		"registered later":      {[]step{leak, register, raise}, false},
		"leak after the raise":  {[]step{register, loads, expire, raise, leak, drops}, true},
		"never reported":        {[]step{register, leak}, true},
		"all reports expired":   {[]step{register, loads, leak, expire}, true},
		"has the key":           {[]step{register, loads, leak, drops}, true},
		"loaded, then silent":   {[]step{register, leak, raise, loads, expire, drops}, true},
		"stale CRLs, silent":    {[]step{register, leak, raise, staleCRLs, expire, drops}, true},
		"open at the raise":     {[]step{register, loads, leak, raise, expire, drops}, true},
		"closed before raise":   {[]step{register, leak, loads, expire, drops, raise}, false},
		"escalated after raise": {[]step{register, loads, expire, supersede, raise, leak, drops}, true},
		"accepts a sample":      {[]step{register, leak, raise, accepts, drops}, true},
		"accepted, then silent": {[]step{register, leak, raise, accepts, expire, drops}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.Ledger = ledgertest.New(t)
			w.nodes = ledgertest.GenesisIn(t, w.Ledger, command.Format6, "node1", "node2", "node3")
			w.activeKey(0, 1, 2)
			for _, do := range c.steps {
				w.pass(time.Second)
				do(w)
			}
			if w.View().Cluster().Format < command.MaxFormat {
				w.pass(time.Second)
				raise(w)
			}
			isLeak := func(f health.Finding) bool { return f.Code == "leaked_key_trusted" }
			problem, notice := slices.ContainsFunc(w.input().Findings(), isLeak), slices.ContainsFunc(w.input().Notices(), isLeak)
			if problem != c.problem || notice == c.problem {
				t.Errorf("problem: %t, notice: %t; want problem: %t", problem, notice, c.problem)
			}
		})
	}
}
