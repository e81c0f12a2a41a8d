package health_test

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// modelNode is a node as the brute-force judge sees it.
type modelNode struct {
	region string
	voter  bool
	down   bool
	idle   bool // it responds, but does not help to commit
}

type model []modelNode

// hasQuorum reports whether more than half of the voters work after the nodes for which fails is true have failed.
func (m model) hasQuorum(fails func(i int) bool) bool {
	voters, working := 0, 0
	for i, n := range m {
		if !n.voter {
			continue
		}
		voters++
		if !n.down && !n.idle && !fails(i) {
			working++
		}
	}
	return 2*working > voters
}

// smallestFatalFailure tries every set of nodes, and returns the size of the smallest one whose
// failure leaves no quorum.
func (m model) smallestFatalFailure() int {
	smallest := len(m)
	for set := range uint(1) << len(m) {
		if !m.hasQuorum(func(i int) bool { return set>>i&1 == 1 }) {
			smallest = min(smallest, bits.OnesCount(set))
		}
	}
	return smallest
}

// afterLossOf tries every choice of the nodes without a region that are really in the given one.
func (m model) afterLossOf(region string) health.QuorumOutcome {
	var kept, lost bool
	for inside := range uint(1) << len(m) {
		fails := func(i int) bool { return m[i].region == region || (m[i].region == "" && inside>>i&1 == 1) }
		if m.hasQuorum(fails) {
			kept = true
		} else {
			lost = true
		}
	}
	switch {
	case kept && lost:
		return health.QuorumUnknown
	case lost:
		return health.QuorumLost
	}
	return health.QuorumKept
}

func (m model) regions() (regions []string) {
	for _, n := range m {
		if n.region != "" && !slices.Contains(regions, n.region) {
			regions = append(regions, n.region)
		}
	}
	slices.Sort(regions)
	return regions
}

func (m model) neededRegions() []string {
	return slices.DeleteFunc(m.regions(), func(region string) bool { return m.afterLossOf(region) == health.QuorumKept })
}

// world builds the cluster, with the nodes node1, node2 and so on.
func (m model) world(t *testing.T) *world {
	names := make([]string, len(m))
	for i := range m {
		names[i] = fmt.Sprint("node", i+1)
	}
	l := ledgertest.New(t)
	w := &world{Ledger: l, t: t, nodes: ledgertest.Genesis(t, l, names...), node2: running, others: running}
	w.status = health.Status{Self: w.nodes[0], Leader: w.nodes[0], SelfName: "node1", LateCertificates: func(lifecycle.Instant) (int, []string) { return 0, nil }}
	for i, n := range m {
		w.do(&command.SetNodeRoles{ID: w.nodes[i], Voter: n.voter, Signer: true})
		w.setRegion(i, n.region)
		if n.down {
			w.down = append(w.down, i)
		}
	}
	return w
}

func (m model) status(t *testing.T) (health.Status, []lifecycle.NodeID) {
	w := m.world(t)
	s := w.input()
	for i, n := range m {
		if n.down {
			continue
		}
		h := running
		switch {
		case !n.idle:
		case i%3 == 0:
			h.Probation = "its disk is old"
		case i%3 == 1 && n.voter:
			h.State = "nonvoter" // Raft has not given it its vote yet
		default:
			h.Storage.Lost = &health.LostEntries{}
		}
		if !n.voter { // as the daemon reports it
			h.State = "nonvoter"
			delete(s.Known.Reachable, w.nodes[i])
		}
		s.Known.Nodes[w.nodes[i]] = h
	}
	return s, w.nodes
}

func randomModel(r *rand.Rand) model {
	regions := []string{"ap", "eu", "us", "sa", ""}[r.IntN(2):]
	m := make(model, 1+r.IntN(8))
	for i := range m {
		m[i] = modelNode{region: regions[r.IntN(len(regions))], voter: r.IntN(6) > 0, down: r.IntN(9) == 0, idle: r.IntN(20) == 0}
	}
	m[0].voter, m[0].down = true, false // the node that responds
	return m
}

func TestSurvivalAgreesWithBruteForce(t *testing.T) {
	r := rand.New(rand.NewPCG(111, 4))
	seen := map[string]bool{}
	for range 400 {
		m := randomModel(r)
		s, ids := m.status(t)
		if got, want := s.Quorum().CanLose, max(0, m.smallestFatalFailure()-1); got != want {
			t.Fatalf("%+v: can lose %d, want %d", m, got, want)
		}
		var names []string
		for _, region := range s.Regions() {
			names = append(names, region.Name)
			seen[string(region.QuorumAfterLoss)] = true
			if want := m.afterLossOf(region.Name); region.QuorumAfterLoss != want {
				t.Fatalf("%+v: got %+v, want %s", m, region, want)
			}
		}
		if !slices.Equal(names, m.regions()) {
			t.Fatalf("%+v: the regions are %q", m, names)
		}
		for i, id := range ids {
			for _, change := range []health.VoterChange{health.DrainAndStop, health.Remove, health.Promote, health.Demote} {
				got, want := s.Forecast(change, s.View.Node(id)), m.expectedWarning(change, i)
				seen[want] = true
				if !strings.Contains(got.Warning, want) || (want == "") != (got.Warning == "") || got.LosesQuorum != (want == "no quorum") {
					t.Fatalf("%+v: change %d of node%d: got %+v, want %q", m, change, i+1, got, want)
				}
			}
		}
	}
	for _, outcome := range []string{"kept", "lost", "unknown", "", "no quorum", "no spare voter", "cost the quorum"} {
		if !seen[outcome] {
			t.Errorf("no cluster had the outcome %q", outcome)
		}
	}
}

// expectedWarning returns a part of the warning about a change to node i, or "" if there must be none.
func (m model) expectedWarning(change health.VoterChange, i int) string {
	after, healthy := slices.Clone(m), slices.Clone(m)
	for j := range healthy {
		healthy[j].down, healthy[j].idle = false, false
	}
	if change == health.DrainAndStop {
		after[i].down = true
	} else {
		after[i].voter = change == health.Promote
	}
	affectsVoters := after[i].voter != m[i].voter || (change == health.DrainAndStop && m[i].voter)
	needed := after.neededRegions()
	switch {
	case !affectsVoters:
		return ""
	case after.smallestFatalFailure() == 0:
		return "no quorum"
	case after.smallestFatalFailure() == 1:
		return "no spare voter"
	case len(m.regions()) > 1 && len(needed) > 0 && !slices.Equal(needed, healthy.neededRegions()):
		return "cost the quorum"
	}
	return ""
}

// votersIn returns a healthy cluster with a voter for each argument.
func votersIn(regions ...string) (m model) {
	for _, region := range regions {
		m = append(m, modelNode{region: region, voter: true})
	}
	return m
}

func (m model) without(nodes ...int) model {
	for _, i := range nodes {
		m[i].down = true
	}
	return m
}

func TestRegionNotices(t *testing.T) {
	for _, tt := range []struct {
		name    string
		cluster model
		want    []string // for each notice, a part of "MESSAGE: HINT"
	}{
		{"spread evenly", votersIn("us", "us", "eu", "eu", "ap"), nil},
		{"a majority in one of three", votersIn("us", "us", "us", "eu", "ap"),
			[]string{"us has 3 of 5 voters, so losing that region would cost the quorum: add a voter in another region: chancery node token --voter, and then take one from us: chancery node demote node3 --plan"}},
		{"a replica could vote", append(votersIn("us", "us", "eu"), modelNode{region: "ap"}), []string{"chancery node promote node4 --voter --plan"}},
		{"the replica is down", append(votersIn("us", "us", "eu"), modelNode{region: "ap", down: true}), []string{"add a voter in another region"}},
		{"one more voter is enough", votersIn("us", "us", "eu", "ap"), []string{"chancery node token --voter (see "}},
		{"two equal regions", votersIn("us", "us", "eu", "eu"), []string{"eu has 2 of 4 voters", "us has 2 of 4 voters"}},
		{"a voter without a region", votersIn("us", "eu", ""), []string{"losing eu or us may cost the quorum, because no region is set for node3"}},
		{"a region is down", votersIn("us", "us", "eu", "eu", "ap").without(2, 3), []string{"without node3, node4, losing ap or us would cost the quorum"}},
		{"a node is down", votersIn("us", "us", "eu", "eu", "ap").without(2), []string{"without node3, losing us would cost the quorum"}},
		{"an outage adds nothing", votersIn("us", "us", "eu").without(2), []string{"us has 2 of 3 voters"}},
		{"no quorum", votersIn("us", "eu", "ap").without(1, 2), nil},
	} {
		found := tt.cluster.world(t).findings("region_holds_quorum")
		matches := func(f health.Finding, want string) bool { return strings.Contains(f.Message+": "+f.Hint, want) }
		if !slices.EqualFunc(found, tt.want, matches) {
			t.Errorf("%s: got %+v, want %q", tt.name, found, tt.want)
		}
	}
}

func TestRoutineDrain(t *testing.T) {
	for _, tt := range []struct {
		name    string
		cluster model
		change  health.VoterChange
		want    bool
	}{
		{"three voters", votersIn("us", "us", "us"), health.DrainAndStop, true},
		{"three regions", votersIn("us", "us", "eu", "eu", "ap"), health.DrainAndStop, true},
		{"two voters", votersIn("us", "us"), health.DrainAndStop, false},
		{"another voter is down", votersIn("us", "us", "us", "us", "us").without(2), health.DrainAndStop, false},
		{"a demotion", votersIn("us", "us", "us"), health.Demote, false},
	} {
		w := tt.cluster.world(t)
		if got := w.input().Forecast(tt.change, w.View().Node(w.nodes[0])); got.Routine != tt.want || got.Warning == "" {
			t.Errorf("%s: got %+v", tt.name, got)
		}
	}
	w := newSite(t)
	w.sever([]int{2}, []int{4})
	if got := w.status(0).Forecast(health.DrainAndStop, w.View().Node(w.ids[1])); got.Routine || got.Warning == "" {
		t.Errorf("with a broken link: got %+v", got)
	}
}

func TestForecastNamesAbsentVoters(t *testing.T) {
	w := votersIn("us", "us", "eu", "eu", "ap").without(2).world(t)
	w.drain(3)
	got := w.input().Forecast(health.DrainAndStop, w.View().Node(w.nodes[4])).Warning
	const want = "while node5 is stopped, the cluster has no quorum, which stops all changes and signing (2 of 5 voters available, 3 needed; node3 is down, node4 is drained)"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// hasQuorumWithout reports whether some voter reaches a majority after more nodes have stopped.
func (w site) hasQuorumWithout(fails func(i int) bool) bool {
	for i := range siteNodes {
		w.stopped[i] = w.stopped[i] || fails(i)
	}
	for i := range siteVoters {
		if w.votersReachedBy(i) > siteVoters/2 {
			return true
		}
	}
	return false
}

func (w *site) followersReachEachOther() bool {
	for a := range siteVoters {
		for b := range siteVoters {
			if w.reaches(w.leader, a) && w.reaches(w.leader, b) && !w.reaches(a, b) {
				return false
			}
		}
	}
	return true
}

// judgeSurvival returns the failures that s calls survivable, and that leave no quorum.
func (w *site) judgeSurvival(s health.Status) (wrong []string) {
	canLose := s.Quorum().CanLose
	for set := range uint(1) << siteVoters {
		if bits.OnesCount(set) <= canLose && !w.hasQuorumWithout(func(i int) bool { return set>>i&1 == 1 }) {
			wrong = append(wrong, fmt.Sprintf("it can lose %d voters, but not the set %05b", canLose, set))
		}
	}
	for _, region := range s.Regions() {
		if region.QuorumAfterLoss == health.QuorumKept && !w.hasQuorumWithout(func(i int) bool { return siteRegions[i] == region.Name }) {
			wrong = append(wrong, "it does not survive the loss of "+region.Name)
		}
	}
	return wrong
}

// The leader in us reaches everyone, but eu and ap could elect no successor.
func TestSurvivorsMustReachEachOther(t *testing.T) {
	w := newSite(t)
	w.sever([]int{2, 3}, []int{4})
	s := w.status(0)
	if q := s.Quorum(); q.Reachable != 5 || q.CanLose != 1 {
		t.Errorf("the quorum is %+v", q)
	}
	const notice = `^region_holds_quorum : while the link is down between node3 and node5, node4 and node5, losing us would cost the quorum`
	if got := lines(s); !matches(got, notice) {
		t.Errorf("no match of %q in %q", notice, got)
	}
	w.stopped[1] = true
	for _, change := range []health.VoterChange{health.DrainAndStop, health.Remove, health.Demote} {
		got := w.status(0).Forecast(change, w.View().Node(w.ids[0]))
		if !got.LosesQuorum || !strings.Contains(got.Warning, "node2 is down; the link is down between node3 and node5") {
			t.Errorf("change %d: got %+v", change, got)
		}
	}
}

func TestCutOffNodeReportsRegionHoldingQuorum(t *testing.T) {
	w := newSite(t)
	w.sever([]int{0}, []int{2})
	for self := range siteVoters {
		if got := lines(w.status(self)); !matches(got, `^region_holds_quorum : without node3, losing us`) {
			t.Errorf("%s reports %q", siteName(self), got)
		}
	}
}

// A link to a node that has just started does not count as broken yet.
func TestLeaderCountsOnlyVotersThatRespond(t *testing.T) {
	w := newSite(t)
	w.stopped[1] = true
	w.sever([]int{0}, []int{2})
	s := w.status(0)
	s.Known.Nodes[w.ids[2]].Network.Serving = time.Second
	s.Known.Nodes[w.ids[2]].Network.Links = nil
	if got := s.Forecast(health.Demote, w.View().Node(w.ids[4])); !got.LosesQuorum {
		t.Errorf("got %+v", got)
	}
}

func TestOnlyCopiesInRegion(t *testing.T) {
	w := newWorld(t)
	expect := func(when string, want ...string) {
		t.Helper()
		var got []string
		for _, region := range w.input().Regions() {
			got = append(got, region.OnlyCopies)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the only copies in eu and us are %q, want %q", when, got, want)
		}
	}
	shareKeyInOneRegion(w)
	expect("the key store in eu has failed", "", "rel")
	w.node2 = running
	expect("both regions sign", "", "")
	w.node2.LeaseUsable = false
	expect("eu has no lease", "", "rel")
	w.node2 = running
	w.setRegion(0, "eu")
	w.setRegion(1, "")
	w.quarantine(0)
	expect("the other holder has no region", "", "rel")
	w.status.Readable = nil
	expect("another tenant", "", "a key that you may not read")
}
