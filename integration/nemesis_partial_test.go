//go:build extended

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/integration/netlab"
	"github.com/chancery-project/chancery/transport/wire"
)

// Delays of a slow disk or key store. The longest is below the watchdog's limit.
const (
	minDelayMS = 300
	maxDelayMS = 3000
)

// A lasting fault is long enough for the nodes to detect it, and for a leader to hand over.
const (
	minLasting = 20 * time.Second
	maxLasting = 35 * time.Second
)

// partialCodes are the codes with which the status reports partial faults.
var partialCodes = []string{"disk_slow", "keystore_slow", "link_down"}

// A partialFault leaves every node running and in contact with some other node.
type partialFault struct {
	name string

	// choose draws the details of a fault of n. Its result may be started again while it is in effect.
	choose func(random *rand.Rand, n *node) nodeFault
}

var (
	slowDiskFault     = partialFault{"slow disk", delayed("syncs", fault.DiskSync)}
	slowKeyStoreFault = partialFault{"slow key store", delayed("signatures", fault.SignInHSM)}

	partialFaults = []partialFault{slowDiskFault, slowKeyStoreFault, {"pair cut", cutPair}, {"pair cut one way", cutOneWay}, {"bridge", bridge}}
)

func delayed(what, point string) func(*rand.Rand, *node) nodeFault {
	return func(random *rand.Rand, _ *node) nodeFault {
		ms := minDelayMS + random.Int64N(maxDelayMS-minDelayMS+1)
		return nodeFault{fmt.Sprintf("%s take %d ms", what, ms), sleeps(point, ms)}
	}
}

func shuffledPeers(random *rand.Rand, n *node) []*node {
	peers := n.c.others(n)
	random.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	return peers
}

func cutPair(random *rand.Rand, n *node) nodeFault {
	peer := shuffledPeers(random, n)[0]
	return nodeFault{"is cut from " + peer.name, cutLinks(direction{n, peer}, direction{peer, n})}
}

func cutOneWay(random *rand.Rand, n *node) nodeFault {
	peer := shuffledPeers(random, n)[0]
	if random.IntN(2) == 0 {
		return nodeFault{"cannot send to " + peer.name, cutLinks(direction{n, peer})}
	}
	return nodeFault{"receives nothing from " + peer.name, cutLinks(direction{peer, n})}
}

// bridge splits the other nodes into two sides, both of which only n reaches.
func bridge(random *rand.Rand, n *node) nodeFault {
	peers := shuffledPeers(random, n)
	alone := peers[0]
	var cut []direction
	for _, other := range peers[1:] {
		cut = append(cut, direction{alone, other}, direction{other, alone})
	}
	return nodeFault{"is the only bridge to " + alone.name, cutLinks(cut...)}
}

// direction is one half of a link.
type direction struct{ from, to *node }

func cutLinks(cut ...direction) func(*scenarioRun, *node) func() {
	return func(s *scenarioRun, _ *node) func() {
		set := func(link netlab.Link) {
			for _, d := range cut {
				s.c.net.Set(d.from.host, d.to.host, link)
			}
		}
		set(netlab.Link{Cut: true})
		return func() { set(netlab.Link{}) }
	}
}

// chooseFault draws a fault for n, and returns it with the name of its kind.
func chooseFault(random *rand.Rand, n *node) (kind string, f nodeFault) {
	i := random.IntN(len(partialFaults) + len(nodeFaults))
	if i < len(partialFaults) {
		return partialFaults[i].name, partialFaults[i].choose(random, n)
	}
	f = nodeFaults[i-len(partialFaults)]
	return f.name, f
}

// A lastingFault is a partial fault that lasts for a whole round.
type lastingFault struct {
	partialFault
	onLeader bool // otherwise on any node
}

func (f lastingFault) kind() string {
	if f.onLeader {
		return "lasting " + f.name + " on the leader"
	}
	return "lasting " + f.name
}

// lastingFaults returns each lasting fault once, in random order.
func lastingFaults(random *rand.Rand) []lastingFault {
	all := []lastingFault{{slowDiskFault, true}, {slowKeyStoreFault, true}}
	for _, f := range partialFaults {
		all = append(all, lastingFault{partialFault: f})
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// sustain keeps a fault in effect for d, although other faults restart its node and heal its links.
// It returns the partialCodes that the status reported meanwhile.
func (s *scenarioRun) sustain(f nodeFault, n *node, d time.Duration) (codes []string) {
	undo := f.do(s, n)
	defer undo()
	for end, i := time.Now().Add(d), 0; time.Now().Before(end); i++ {
		s.wait(time.Second)
		f.do(s, n)
		problems, _ := s.partialProblems(s.c.nodes[i%len(s.c.nodes)], time.Second) // the node may be down
		for _, p := range problems {
			codes = append(codes, p.Code)
		}
	}
	slices.Sort(codes)
	return slices.Compact(codes)
}

// partialProblems returns the problems and notices with partialCodes in the status of n.
func (s *scenarioRun) partialProblems(n *node, timeout time.Duration) ([]wire.Problem, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	status, err := s.c.admin.Status(ctx, client.At(n.api), client.Consistency(wire.Stale))
	if err != nil {
		return nil, err
	}
	all := append(status.Problems, status.Notices...)
	return slices.DeleteFunc(all, func(p wire.Problem) bool { return !slices.Contains(partialCodes, p.Code) }), nil
}

// awaitNoPartialProblems waits until no node reports a slow disk, a slow key store or a broken
// link, and every node passes for=healthy. It returns how long that took.
//
// for=traffic would also fail while a key pair that was created after its node's fault waits for its
// pre-publication period, which is correct and can outlast the test.
func (s *scenarioRun) awaitNoPartialProblems() time.Duration {
	s.t.Helper()
	began := time.Now()
	for _, n := range s.c.nodes {
		logged := time.Now()
		eventually(s.t, 3*time.Minute, n.name+" reports the end of the faults", func() string {
			why := s.whyStillImpaired(n)
			if why != "" && time.Since(logged) > 10*time.Second {
				logged = time.Now()
				s.t.Logf("%s is still impaired after %s: %s", n.name, time.Since(began).Round(time.Second), why)
			}
			return why
		})
	}
	return time.Since(began)
}

// whyStillImpaired returns "" if a node reports no slow part or broken link, and passes for=healthy.
func (s *scenarioRun) whyStillImpaired(n *node) string {
	problems, err := s.partialProblems(n, patience)
	if err == nil && len(problems) == 0 {
		return s.c.probe(n, "?for=healthy")
	}
	s.wait(500 * time.Millisecond) // each status makes the node call all others
	return fmt.Sprint(problems, err)
}

// checkDelays reports a violation unless the nodes have recorded delayed syncs and signatures.
func (s *scenarioRun) checkDelays() {
	delays := map[string]int{}
	for _, e := range s.c.events() {
		if e.Name == "reached" && e.Do == fault.Sleep {
			delays[e.Point]++
		}
	}
	s.t.Logf("delayed: %d syncs, %d signatures", delays[fault.DiskSync], delays[fault.SignInHSM])
	for _, point := range []string{fault.DiskSync, fault.SignInHSM} {
		if delays[point] == 0 {
			s.violation("no node was delayed at %s", point)
		}
	}
}

var failedHandover = regexp.MustCompile(`msg="transfer leadership" .* retry_in=`)

// logHandovers logs how often a leader with a slow disk has tried to hand over.
func (c *lab) logHandovers() {
	begun, failed := 0, 0
	for _, n := range c.nodes {
		log := n.Text()
		begun += strings.Count(log, `msg="this leader's disk is slow: transferring leadership"`)
		failed += len(failedHandover.FindAllString(log, -1))
	}
	c.t.Logf("handovers by a leader with a slow disk: %d begun, %d of them failed", begun, failed)
}
