//go:build extended

package integration

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/transport/wire"
)

// seededFault is an error that is put into the program on purpose, and the scenario in which
// the laboratory must find it. Without the error the same scenario finds nothing.
type seededFault struct {
	fault    string
	scenario *faultScenario
	quick    bool // also in `make test-all`
}

// faultScenario is a scenario made for one error, or for several that show in the same way.
type faultScenario struct{ run func(*scenarioRun) }

var (
	acrossTheFence    = &faultScenario{stoppedAcrossFence}
	afterALateGrant   = &faultScenario{cutAfterLateGrant}
	beforeATransfer   = &faultScenario{cutBeforeTransfer}
	amidAGrant        = &faultScenario{fenceBetweenIndexAndRecord}
	amongNonvoters    = &faultScenario{cutLeaderWithNonvoters}
	appliesNothing    = &faultScenario{stuckApply}
	oldGrants         = &faultScenario{replayedGrant}
	grantsBeforeStart = &faultScenario{replayedAfterRestart}
	tooOldForGood     = &faultScenario{staleStatus}
	askedTwice        = &faultScenario{askedAgain}
	unheard           = &faultScenario{cutOther}
	insideRelease     = &faultScenario{slowRelease}
	strictKey         = &faultScenario{strictSigning}
)

var seededFaults = []seededFault{
	{fault.NoReleaseCheck, acrossTheFence, true},
	{fault.LeaseFromReceipt, afterALateGrant, false},
	{fault.NoElectionWait, beforeATransfer, false},
	{fault.IndexBeforeRecord, amidAGrant, false},
	{fault.NoConfirmation, amongNonvoters, true},
	{fault.CountNonvoters, amongNonvoters, false},
	{fault.RaftApplied, appliesNothing, false},
	{fault.NoNonce, oldGrants, false},
	{fault.GrantAfterRestart, grantsBeforeStart, false},
	{fault.StaleGood, tooOldForGood, false},
	{fault.CachedGood, askedTwice, false},
	{fault.DuplicateApply, appliesNothing, true},
	{fault.AckBeforeReleases, insideRelease, false},
	{fault.AckBeforeApply, appliesNothing, false},
	{fault.NoWait, unheard, false},
	{fault.StrictSkipped, strictKey, true},
}

// quiet is traffic that changes nothing: a state that somebody missed stays missed.
var quiet = traffic{slots: 1, every: time.Hour, think: 15 * time.Millisecond}

// tries of a scenario: what it does to its node depends on the moment.
const tries = 4

// TestSeededFaults shows that the laboratory finds something: each fault is switched
// on, on all nodes, and has to be caught. `make seeded-faults` takes all of them, after
// it has run all the scenarios without any fault.
func TestSeededFaults(t *testing.T) {
	t.Parallel()
	random := seeded(t)
	all := full() || os.Getenv(envScenes) != ""
	others := 1
	if all {
		others = 2 // as many as make a majority with a leader, if somebody counts them
	}
	c := startBreakable(t, random.Uint64(), 3, others)
	chosen := slices.DeleteFunc(slices.Clone(seededFaults), func(g seededFault) bool {
		words := os.Getenv(envScenes)
		return !all && !g.quick || words != "" && !slices.Contains(strings.Split(words, ","), g.fault)
	})
	if all {
		s, played := c.startScenarios(random, quiet), map[*faultScenario]bool{}
		for _, g := range chosen {
			if !played[g.scenario] {
				played[g.scenario] = true
				s.run(scenario{name: "without " + g.fault, run: g.scenario.run})
			}
		}
		reportViolations(t, s.finish())
	}
	caught := 0
	for _, g := range chosen {
		if why := c.detect(t, g, func() *scenarioRun { return c.startScenarios(random, quiet) }); why == "" {
			t.Errorf("NOT CAUGHT: %s", g.fault)
		} else {
			caught++
			t.Logf("caught %s: %s", g.fault, why)
		}
		if all {
			c.restartAll() // what the fault has left behind in memory ends with it
		}
	}
	t.Logf("%d of %d seeded faults were caught", caught, len(chosen))
}

// detect runs the scenario with the fault on until something is found. "" = nothing was.
func (c *lab) detect(t *testing.T, g seededFault, enter func() *scenarioRun) string {
	t.Helper()
	for range tries {
		s := enter()
		for _, n := range c.nodes {
			n.env = append(n.env, fault.EnvFaults+"="+g.fault) // for those that are started again
			n.order(fault.Command{Seed: g.fault, On: true})
		}
		s.run(scenario{name: g.fault, run: g.scenario.run})
		for _, n := range c.nodes {
			n.env = n.env[:len(n.env)-1]
			n.order(fault.Command{Seed: g.fault})
		}
		if found := s.finish(); len(found) > 0 {
			return found[0]
		}
	}
	return ""
}

func (c *lab) restartAll() {
	for _, n := range c.nodes {
		n.Kill()
	}
	for _, n := range c.nodes {
		n.start(c.t)
	}
	for _, n := range c.nodes {
		c.waitSigns(n)
	}
}

// stoppedAcrossFence stops a node between C_Sign and the release check for longer than its
// lease, and withdraws the key meanwhile.
func stoppedAcrossFence(s *scenarioRun) {
	_, _, other := s.roles()
	other.at(fault.SignSigned, fault.Stop, 0)
	other.waitStopped(10 * time.Second)
	w, took := s.suspend(other)
	s.expectFenced("stopped before the release check", w, took, 15*time.Second)
	s.wait(100 * time.Millisecond)
	other.goOn()
	s.wait(500 * time.Millisecond)
}

// cutAfterLateGrant has every grant come late to a node whose clock is as slow as the
// protocol allows for, and cuts the node off when it has just got one.
func cutAfterLateGrant(s *scenarioRun) {
	leader, _, other := s.roles()
	id := string(nodeID(s.c, other))
	other.order(fault.Command{Clock: &fault.Distortion{Rate: 0.9}})
	leader.order(fault.Command{Order: &fault.Order{Point: fault.LeaseGrant, Do: fault.Sleep, MS: 800}})
	s.wait(2 * time.Second)
	leader.await("a grant for "+other.name, func(e event) bool { return e.Name == "grant" && e.NodeID == id })
	s.wait(30 * time.Millisecond) // it is on its way
	s.c.net.Apart(hosts(other), hosts(s.c.others(other)...))
	w, took := s.suspend(other)
	s.expectFenced("cut off after a late grant", w, took, 15*time.Second)
	s.wait(leaseFor + 2*time.Second - took)
}

// cutBeforeTransfer cuts a node off that holds a lease, and has another leader answer
// for it, who has granted none.
func cutBeforeTransfer(s *scenarioRun) {
	_, follower, other := s.roles()
	s.c.net.Apart(hosts(other), hosts(s.c.others(other)...))
	k := s.c.caller(0, s.c.others(other)...)
	defer k.Close()
	if _, err := k.TransferLeader(ctx(s.t), wire.TransferLeader{Target: follower.name}); err != nil {
		s.t.Logf("transfer leadership: %v", err)
	}
	w, took := s.suspend(other)
	s.expectFenced("a new leader, and a node cut off before", w, took, 15*time.Second)
	s.wait(leaseFor + time.Second - took)
}

// fenceBetweenIndexAndRecord opens a fence while a grant is being made, for a node
// that hears everything and applies nothing.
func fenceBetweenIndexAndRecord(s *scenarioRun) {
	leader, _, other := s.roles()
	id := string(nodeID(s.c, other))
	other.order(fault.Command{Clock: &fault.Distortion{Rate: 0.9}})
	const within = 450 * time.Millisecond // with the sleep after it, less than a node waits for an answer
	leader.order(fault.Command{Order: &fault.Order{Point: fault.LeaseIndexed, Do: fault.Sleep, MS: within.Milliseconds()}})
	leader.order(fault.Command{Order: &fault.Order{Point: fault.LeaseGrant, Do: fault.Sleep, MS: 400}}) // so that one lease ends well after the one before
	s.wait(1500 * time.Millisecond)
	leader.await("a grant for "+other.name, func(e event) bool { return e.Name == "grant" && e.NodeID == id })
	k := s.c.clientWith(func(cfg *client.Config) { cfg.Timeout, cfg.AttemptTimeout = 15*time.Second, 2*time.Second }, leader)
	defer k.Close()
	if _, err := k.Key(ctx(s.t), s.key); err != nil { // so that it is connected
		s.t.Logf("read %s: %v", s.key, err)
	}
	leader.await("the next request of "+other.name, func(e event) bool { return e.Name == "asked" && e.NodeID == id })
	other.at(fault.ApplyBatch, fault.Sleep, 8000) // not earlier: it could use no grant for a state that it has not applied
	w, took := s.suspendBy(k, s.key, wire.Fenced)
	s.expectFenced("in the middle of a grant", w, took, 15*time.Second)
	s.wait(leaseFor + 2*time.Second - took)
}

// stuckApply lets a node hear of a withdrawal and not apply it.
func stuckApply(s *scenarioRun) {
	_, _, other := s.roles()
	other.at(fault.ApplyBatch, fault.Sleep, 7000)
	w, took := s.suspend(other)
	s.expectFenced("a node that does not apply", w, took, 15*time.Second)
	s.expectNoFalseAck(w, other)
	s.wait(6*time.Second - took)
}

// expectNoFalseAck reports a response that lists a node as acked, although the node has recorded no
// acknowledgement. Unlike a late signature, this shows even if the node's lease expires before the
// response arrives.
func (s *scenarioRun) expectNoFalseAck(w *withdrawal, n *node) {
	listed := slices.ContainsFunc(w.outcomes, func(o wire.NodeOutcome) bool { return o.Node == n.name && o.Outcome == wire.Acked })
	recorded := slices.ContainsFunc(n.record(), func(e event) bool { return e.Name == "ack" && e.Index >= w.index })
	if listed && !recorded {
		s.violation("the %s at %d lists %s as acked, but that node has not acknowledged it", w.what, w.index, n.name)
	}
}

// replayedGrant gives a node that does not apply an old grant in place of each new one.
func replayedGrant(s *scenarioRun) {
	_, _, other := s.roles()
	s.replayTo(other)
}

// replayedAfterRestart is replayedGrant with a grant for the process before.
func replayedAfterRestart(s *scenarioRun) {
	_, _, other := s.roles()
	other.at(fault.LeaseTaken, fault.Keep, 0)
	s.wait(2500 * time.Millisecond)
	other.Kill()
	other.start(s.t)
	s.c.waitSigns(other)
	s.replay(other)
}

func (s *scenarioRun) replayTo(n *node) {
	n.at(fault.LeaseTaken, fault.Keep, 0)
	s.wait(2500 * time.Millisecond)
	s.replay(n)
}

func (s *scenarioRun) replay(n *node) {
	n.at(fault.ApplyBatch, fault.Sleep, 8000)
	n.order(fault.Command{Order: &fault.Order{Point: fault.LeaseTaken, Do: fault.Replay}})
	w, took := s.suspend(n)
	s.expectFenced("old grants replayed", w, took, 15*time.Second)
	s.wait(7*time.Second - took)
}

// askedAgain asks all nodes for the status of a key before and after it is withdrawn,
// and once more when all answers from before are too old.
func askedAgain(s *scenarioRun) {
	ask := func() {
		for _, n := range s.c.nodes {
			for _, level := range []string{wire.Bounded, wire.Stale} {
				s.statusAt(n, s.key, level)
			}
		}
	}
	ask()
	w, took := s.suspend()
	s.expectFenced("asked again and again", w, took, 10*time.Second)
	ask()
	s.wait(statusBound + 500*time.Millisecond)
	ask()
}

// slowRelease keeps a signature inside the release check while its key is withdrawn.
func slowRelease(s *scenarioRun) {
	_, _, other := s.roles()
	other.order(fault.Command{Order: &fault.Order{Point: fault.InRelease, Do: fault.Sleep, MS: 400}})
	s.wait(200 * time.Millisecond)
	w, took := s.suspend()
	s.expectFenced("somebody is inside the release check", w, took, 15*time.Second)
	s.wait(time.Second)
}

// strictSigning signs with a strict key on every node and revokes it.
func strictSigning(s *scenarioRun) {
	key := s.key + "-strict"
	s.r.expectStrict(key)
	s.createKey(key, `{"strict":true}`)
	for i, n := range s.c.nodes {
		k := s.c.clientWith(func(cfg *client.Config) {}, n)
		for range 3 {
			s.r.signOnce(n, k, key, "admin", true, 2*i)
		}
		k.Close()
	}
	w, took := s.suspendKey(key, wire.Fenced)
	s.expectFenced("a strict key", w, took, 10*time.Second)
	s.resumeKey(key)
}
