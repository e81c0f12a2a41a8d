//go:build extended

package integration

import (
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
// If the environment sets the length, anonymous load is a further fault in some rounds.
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
	var load *anonymousLoad
	if os.Getenv(envMinutes) != "" { // it would starve the tests that run in parallel in CI
		load = pki.prepareAnonymousLoad()
	}
	s := c.startScenarios(random, traffic{slots: 6, shared: 1, every: 30 * time.Millisecond, think: 60 * time.Millisecond})
	issuing := rand.New(rand.NewPCG(random.Uint64(), 0))
	s.r.wg.Go(func() { pki.revokeContinuously(s.r, issuing) })
	s.r.awaitSharedSignature()
	begun, spoken := time.Now(), time.Now()
	played := map[string]int{}
	for rounds := 1; time.Since(begun) < length; rounds++ {
		var names []string
		var wg sync.WaitGroup
		s.snapshotFrequently(true)
		stopLoad := func() {}
		if load != nil && rounds%loadEvery == 1 {
			names = append(names, "anonymous load")
			played["anonymous load"]++
			stopLoad = load.start(s)
		}
		for range 2 + random.IntN(3) {
			m, n := nodeFaults[random.IntN(len(nodeFaults))], c.nodes[random.IntN(len(c.nodes))]
			names = append(names, n.name+" "+m.name)
			played[m.name]++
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
		s.repair()
		s.wait(time.Duration(random.Int64N(int64(2 * time.Second)))) // in health
		if time.Since(spoken) > time.Minute {
			spoken = time.Now()
			t.Logf("%3.0f min: round %d, %d fences; last: %s", time.Since(begun).Minutes(), rounds, s.r.fences(), strings.Join(names, ", "))
		}
	}
	found := s.finish()
	installs := 0
	for _, n := range c.nodes {
		installs += strings.Count(n.Text(), "copied to local snapshot")
		if load != nil && strings.Contains(n.Text(), "the disk hangs") { // repair has restarted it
			found = append(found, n.name+" exited because of a hung disk, but no fault touches the disk")
		}
	}
	t.Logf("nemesis: %s, %v: %d fences, %d snapshot installs, %d violations", time.Since(begun).Round(time.Second), played, s.r.fences(), installs, len(found))
	reportViolations(t, found)
	pki.checkSharedCRLs()
	checkAgreement(t, c)
}
