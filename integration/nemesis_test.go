//go:build extended

package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/integration/netlab"
	"github.com/chancery-project/chancery/transport/wire"
)

// envMinutes is how long the nemesis goes on; `make nemesis MINUTES=n` sets it.
const envMinutes = "CHANCERY_NEMESIS_MINUTES"

// completeRun is the length from which a run continues until it has had every lasting fault.
const completeRun = 10 * time.Minute

// nodeFault breaks something on or around one node and returns what ends it.
type nodeFault struct {
	name string
	do   func(s *scenarioRun, n *node) (undo func())
}

var nodeFaults = []nodeFault{
	{"alone", func(s *scenarioRun, n *node) func() { return s.degradeLinks(n, netlab.Link{Cut: true}, true, true) }},
	{"deaf", func(s *scenarioRun, n *node) func() { return s.degradeLinks(n, netlab.Link{Cut: true}, true, false) }},
	{"mute", func(s *scenarioRun, n *node) func() { return s.degradeLinks(n, netlab.Link{Cut: true}, false, true) }},
	{"slow links", func(s *scenarioRun, n *node) func() {
		return s.degradeLinks(n, netlab.Link{Delay: 50 * time.Millisecond, Jitter: 100 * time.Millisecond}, true, true)
	}},
	{"bad links", func(s *scenarioRun, n *node) func() {
		return s.degradeLinks(n, netlab.Link{Loss: 0.1, Duplicate: 0.1, Jitter: 30 * time.Millisecond}, true, true)
	}},
	{"stopped", func(s *scenarioRun, n *node) func() { n.Signal(sigStop); return n.goOn }},
	{"killed", func(s *scenarioRun, n *node) func() { n.Kill(); return func() { s.restart(n) } }},
	{"stopped after admission", at(fault.SignAdmitted, fault.Stop)},
	{"stopped in C_Sign", at(fault.SignInHSM, fault.Stop)},
	{"stopped after C_Sign", at(fault.SignSigned, fault.Stop)},
	{"stopped before the release check", at(fault.BeforeRelease, fault.Stop)},
	{"stopped at an acknowledgement", at(fault.FenceAck, fault.Stop)},
	{"stopped at a grant", at(fault.LeaseGrant, fault.Stop)},
	{"killed before a fence begins", at(fault.FenceBounded, fault.Kill)},
	{"killed during a fence", at(fault.FenceAsked, fault.Kill)},
	{"killed before settling", at(fault.FenceRecorded, fault.Kill)},
	{"killed while applying", at(fault.ApplyBatch, fault.Kill)},
	{"killed during an install", func(s *scenarioRun, n *node) func() {
		undo := at(fault.SnapshotRestored, fault.Kill)(s, n)
		reconnect := s.degradeLinks(n, netlab.Link{Cut: true}, true, true)
		s.wait(4 * time.Second) // the others compact their logs
		reconnect()
		return undo
	}},
	{"grants late", sleeps(fault.LeaseGrant, 700)},
	{"acknowledgements late", sleeps(fault.FenceAck, 700)},
	{"applies late", sleeps(fault.ApplyBatch, 300)},
	{"key store slow", sleeps(fault.KeyStoreSign, 1800)},
	{"key store wrong", at(fault.KeyStoreSign, fault.Wrong)},
	{"key store gone", func(s *scenarioRun, n *node) func() {
		s.order(n, fault.Command{Order: &fault.Order{Point: fault.KeyStoreState, Do: fault.Fail}})
		return func() { s.order(n, fault.Command{Order: &fault.Order{Point: fault.KeyStoreState}}) }
	}},
	{"clock at 0.9", rate(0.9)},
	{"clock at 1.1", rate(1.1)},
	{"slept", func(s *scenarioRun, n *node) func() {
		s.order(n, fault.Command{Clock: &fault.Distortion{BootMS: 30_000}})
		return func() {}
	}},
	{"made leader", func(s *scenarioRun, n *node) func() {
		k := s.c.caller(0)
		defer k.Close()
		if _, err := k.TransferLeader(ctx(s.t), wire.TransferLeader{Target: n.name}, client.Wait(wire.Committed, 0)); err != nil {
			s.r.countRefusal("transfer leadership", err)
		}
		return func() {}
	}},
}

// degradeLinks makes all links to or from a node, or both, like this one.
func (s *scenarioRun) degradeLinks(n *node, link netlab.Link, to, from bool) func() {
	set := func(link netlab.Link) {
		for _, m := range s.c.others(n) {
			if to {
				s.c.net.Set(m.host, n.host, link)
			}
			if from {
				s.c.net.Set(n.host, m.host, link)
			}
		}
	}
	set(link)
	return func() { set(netlab.Link{}) }
}

// at arms a point of a node once, and afterwards lets go on or live again what it hit.
func at(point, do string) func(*scenarioRun, *node) func() {
	return func(s *scenarioRun, n *node) func() {
		s.order(n, fault.Command{Order: &fault.Order{Point: point, Do: do, Times: 1}})
		return func() {
			n.goOn()
			s.order(n, fault.Command{Order: &fault.Order{Point: point}})
			s.restart(n)
		}
	}
}

func sleeps(point string, ms int64) func(*scenarioRun, *node) func() {
	return func(s *scenarioRun, n *node) func() {
		s.order(n, fault.Command{Order: &fault.Order{Point: point, Do: fault.Sleep, MS: ms}})
		return func() { s.order(n, fault.Command{Order: &fault.Order{Point: point}}) }
	}
}

func rate(r float64) func(*scenarioRun, *node) func() {
	return func(s *scenarioRun, n *node) func() {
		s.order(n, fault.Command{Clock: &fault.Distortion{Rate: r}})
		return func() { s.order(n, fault.Command{Clock: &fault.Distortion{Rate: 1}}) }
	}
}

// order sends a command to a process that may be stopped or dead: then it does not
// hear it, which is as good a plan as any.
func (s *scenarioRun) order(n *node, c fault.Command) {
	if err := n.tryOrder(c, 300*time.Millisecond); err != nil {
		s.r.countRefusal("order", err)
	}
}

func (s *scenarioRun) snapshotFrequently(on bool) {
	for _, n := range s.c.nodes {
		s.order(n, fault.Command{Seed: fault.FrequentSnapshots, On: on})
	}
}

// restart starts a node that has ended.
func (s *scenarioRun) restart(n *node) {
	if n.Alive() {
		return
	}
	if err := n.startAgain(); err != nil {
		s.r.countRefusal("start", err)
	}
}

// TestNemesis breaks two to four things at once, each for one to ten seconds, again
// and again, for as many minutes as the environment says; then checks the history. In `make test-all`
// it is a quarter of a minute. During the faults, the nodes take frequent snapshots.
// If the environment sets the length, anonymous load is a further fault in some rounds, and every
// second round has a lasting fault: a slow disk, a slow key store or a partial partition.
func TestNemesis(t *testing.T) {
	t.Parallel()
	random := seeded(t)
	length := 15 * time.Second
	if m := os.Getenv(envMinutes); m != "" {
		minutes, err := strconv.ParseFloat(m, 64)
		if err != nil || minutes <= 0 {
			t.Fatalf("%s=%q is no number of minutes", envMinutes, m)
		}
		length = time.Duration(minutes * float64(time.Minute))
	}
	c := startBreakable(t, random.Uint64(), 3, 1)
	pki := c.foundPKIWith(&wire.Sharing{NoEscrow: true})
	long := os.Getenv(envMinutes) != ""
	var load *anonymousLoad
	if long { // it would starve the tests that run in parallel in CI
		load = pki.prepareAnonymousLoad()
	}
	s := c.startScenarios(random, traffic{slots: 6, shared: 1, every: 30 * time.Millisecond, think: 60 * time.Millisecond})
	issuing := rand.New(rand.NewPCG(random.Uint64(), 0))
	s.r.wg.Go(func() { pki.revokeContinuously(s.r, issuing) })
	s.r.awaitSharedSignature()
	begun, spoken := time.Now(), time.Now()
	played := map[string]int{}
	reported := map[string]int{} // by code, the lasting faults during which the status had it
	lasting := lastingFaults(random)
	minRounds := 0
	if length >= completeRun {
		minRounds = 2 * len(lasting)
	}
	for rounds := 1; time.Since(begun) < length || rounds <= minRounds; rounds++ {
		var names []string
		var wg sync.WaitGroup
		s.snapshotFrequently(true)
		stopLoad := func() {}
		if load != nil && rounds%loadEvery == 1 {
			names = append(names, "anonymous load")
			played["anonymous load"]++
			stopLoad = load.start(s)
		}
		hasLasting := long && rounds%2 == 0
		var codes []string
		if hasLasting {
			if len(lasting) == 0 {
				lasting = lastingFaults(random)
			}
			f, n := lasting[0], c.nodes[random.IntN(len(c.nodes))]
			lasting = lasting[1:]
			if f.onLeader {
				n = c.leader()
			}
			m := f.choose(random, n)
			lasts := minLasting + time.Duration(random.Int64N(int64(maxLasting-minLasting)))
			names = append(names, fmt.Sprintf("%s (%s %s, for %s)", f.kind(), n.name, m.name, lasts.Round(time.Second)))
			played[f.kind()]++
			wg.Go(func() { codes = s.sustain(m, n, lasts) })
			s.wait(time.Duration(random.Int64N(int64(lasts)))) // the others begin before, during or after a handover
		}
		for range 2 + random.IntN(3) {
			n := c.nodes[random.IntN(len(c.nodes))]
			kind, m := chooseFault(random, n)
			names = append(names, n.name+" "+m.name)
			played[kind]++
			lasts := time.Second + time.Duration(random.Int64N(int64(9*time.Second)))
			wg.Go(func() {
				undo := m.do(s, n)
				s.wait(lasts)
				undo()
			})
			s.wait(time.Duration(random.Int64N(int64(time.Second))))
		}
		wg.Wait()
		stopLoad()
		s.snapshotFrequently(false) // or a slow install would always be followed by another
		if hasLasting {
			t.Logf("round %d: %s; the status had %v", rounds, strings.Join(names, ", "), codes)
		}
		s.repair()
		if hasLasting {
			s.measure(fmt.Sprintf("status clear after round %d", rounds), s.awaitNoPartialProblems())
		}
		for _, code := range codes {
			reported[code]++
		}
		s.wait(time.Duration(random.Int64N(int64(2 * time.Second)))) // in health
		if time.Since(spoken) > time.Minute {
			spoken = time.Now()
			t.Logf("%3.0f min: round %d, %d fences; last: %s", time.Since(begun).Minutes(), rounds, s.r.fences(), strings.Join(names, ", "))
		}
	}
	if length >= completeRun {
		s.checkDelays()
	}
	found := s.finish()
	installs := 0
	for _, n := range c.nodes {
		installs += strings.Count(n.Text(), "copied to local snapshot")
		if long && strings.Contains(n.Text(), "the disk hangs") { // repair has restarted it
			found = append(found, n.name+" exited because of a hung disk, but no sync was delayed beyond the watchdog's limit")
		}
	}
	t.Logf("nemesis: %s, %v: %d fences, %d snapshot installs, %d violations", time.Since(begun).Round(time.Second), played, s.r.fences(), installs, len(found))
	t.Logf("lasting faults with each code in the status: %v", reported)
	c.logHandovers()
	reportViolations(t, found)
	if long {
		t.Logf("without callers, the status was clear after %s", s.awaitNoPartialProblems().Round(time.Second))
	}
	for _, n := range c.nodes {
		pki.waitIssues(n)
	}
	pki.checkSharedCRLs()
	checkAgreement(t, c)
}
