package cluster

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestSimulation")
	seedCount = flag.Uint64("seeds", 8, "number of seeds that TestSimulation runs")
)

const (
	simulationSteps = 50

	// settleTimeout is how long a cluster may take to recover. Raft retries a follower every 10 s.
	settleTimeout = 2 * time.Minute
)

// TestSimulation runs random faults against a cluster. After every step, all nodes must have applied
// prefixes of one history that contains every acknowledged write. Without faults, they must elect a
// leader and catch up.
//
// A seed determines the choices, but not the order of goroutines or Raft's random timeouts. To
// reproduce a failure, repeat its seed: go test ./cluster -run Simulation -seed N -seeds 1 -count 20
func TestSimulation(t *testing.T) {
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T) { newSimulation(t, seed).run() })
		})
	}
}

// simulation is one run. Only the test's goroutine uses it, except where a field says otherwise.
type simulation struct {
	*lab
	random    *rand.Rand
	signed    bool      // signed_changes=required
	active    []*member // have been started at least once
	spares    []*member // have not
	history   *simHistory
	proposals sync.WaitGroup
	trace     []string

	slowAt       map[*member]time.Time // when its disk was last slow enough for a handover
	handedOverAt map[*member]time.Time
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{lab: newLab(t), random: rand.New(rand.NewPCG(seed, 0)), history: newSimHistory(t),
		slowAt: map[*member]time.Time{}, handedOverAt: map[*member]time.Time{}}
	s.refresh, s.commit = defaultRefreshEvery, 4*defaultCommitTimeout // idle messages are most of the cost
	s.maxAppendEntries = pick(s, []int{1, 2, 4, 16, 0})
	s.grow(pick(s, []int{3, 3, 3, 4, 5}))
	s.active = s.all()
	s.spares = []*member{s.newMember(), s.newMember()}
	for _, m := range s.spares {
		m.open()
	}
	if s.signed = s.random.IntN(4) == 0; s.signed {
		for _, m := range s.spares { // afterwards, joining would need the daemon's proof of the token
			token, _ := s.write()
			s.must(&command.JoinNode{TokenID: token, Node: m.nodeRecord()})
		}
		s.setSignedChanges(lifecycle.SignaturesRequired, s.active...)
	}
	s.logf("%d voters, signed %t, %d entries per request", len(s.active), s.signed, s.maxAppendEntries)
	return s
}

func (s *simulation) run() {
	defer func() {
		s.proposals.Wait()
		if s.t.Failed() {
			s.t.Log("steps:\n" + strings.Join(s.trace, "\n"))
		}
	}()
	var weighted []func(*simulation)
	for _, step := range steps {
		weighted = append(weighted, slices.Repeat([]func(*simulation){step.run}, step.weight)...)
	}
	for range simulationSteps {
		pick(s, weighted)(s)
		s.wait(pick(s, []time.Duration{0, 0, time.Millisecond, 20 * time.Millisecond, 300 * time.Millisecond}))
	}
	s.logf("stop all faults")
	for _, m := range s.active {
		m.crashAt.Store(nil)
	}
	s.heal()
	for _, m := range s.stopped() {
		s.restart(m)
	}
	s.wantProgress(s.active)
	s.proposals.Wait()
	s.wantConvergence()
}

// wait advances the clock, completes the crashes that happened meanwhile, and checks the history.
func (s *simulation) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for _, m := range s.running() {
		switch {
		case m.crashed.Load():
			s.logf("%s crashed during an install", m.name)
			s.finishCrash(m)
		case errors.Is(m.why(), syscall.ENOSPC):
			s.logf("%s stopped: %v", m.name, m.why())
			m.stopAnchored()
		}
		synctest.Wait()
	}
	for _, m := range s.running() {
		s.history.check(m)
	}
	s.checkHandOvers()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// waitFor reports whether a condition became true within timeout.
func (s *simulation) waitFor(timeout time.Duration, ok func() bool) bool {
	for deadline := time.Now().Add(timeout); !ok(); s.wait(250 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// wantProgress requires that the members, which are a connected majority, can read and write. It reads
// first, because a write would hide a cluster that needs one in order to recover.
func (s *simulation) wantProgress(members []*member) {
	start := s.elapsed()
	if !s.waitFor(settleTimeout, func() bool { return s.readyLeader() != nil }) {
		s.t.Fatalf("no leader among %s", namesOf(members))
	}
	for _, m := range members {
		if !s.waitFor(settleTimeout, func() bool { p := m.node.Load().freshest.Load(); return p != nil && p.begun > start }) {
			s.t.Fatalf("%s does not catch up: it is at entry %d", m.name, m.node.Load().View().Position().Index)
		}
	}
	if !s.waitFor(settleTimeout, func() bool { leader := s.readyLeader(); return leader != nil && s.writeAt(leader, s.joinToken()) }) {
		s.t.Fatalf("%s commit no write", namesOf(members))
	}
}

// wantConvergence requires that all nodes reach the leader's state and membership.
func (s *simulation) wantConvergence() {
	for _, m := range s.active {
		if !s.waitFor(settleTimeout, func() bool {
			leader := s.readyLeader()
			if leader == nil {
				return false
			}
			n, want := m.node.Load(), leader.node.Load()
			return n.View().Position().Index >= s.history.lastIndex() && slices.Equal(n.voterServers(), want.voterServers())
		}) {
			s.t.Fatalf("%s differs from the leader: entry %d of %d, voters %v", m.name, m.node.Load().View().Position().Index, s.history.lastIndex(), m.node.Load().voters())
		}
	}
	s.wait(0)
}

func (s *simulation) running() []*member {
	return slices.DeleteFunc(slices.Clone(s.active), func(m *member) bool { return m.node.Load() == nil })
}

func (s *simulation) stopped() []*member {
	return slices.DeleteFunc(slices.Clone(s.active), func(m *member) bool { return m.node.Load() != nil })
}

// readyLeader returns the leader with the highest term, or nil. It may have been deposed already.
func (s *simulation) readyLeader() (leader *member) {
	var term uint64
	for _, m := range s.running() {
		if l := m.node.Load().Leadership(); l.Ready && l.Term > term {
			leader, term = m, l.Term
		}
	}
	return leader
}

func (s *simulation) logf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	s.trace = append(s.trace, fmt.Sprintf("%s %s", time.Now().UTC().Format("04:05.000"), line))
	fmt.Fprintln(&s.record, "step:", line)
}

// pick returns a random item, or the zero value if there is none.
func pick[T any](s *simulation, items []T) (item T) {
	if len(items) == 0 {
		return item
	}
	return items[s.random.IntN(len(items))]
}

func namesOf(members []*member) (names []string) {
	for _, m := range members {
		names = append(names, m.name)
	}
	return names
}
