package health_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// site is a cluster of the voters node1 to node5 and the read replica node6, and the truth about its network.
type site struct {
	*ledgertest.Ledger
	ids     []lifecycle.NodeID
	stopped [siteNodes]bool
	cut     [siteNodes][siteNodes]bool
	leader  int // -1 = none
}

const siteNodes, siteVoters = 6, 5

var siteRegions = [siteNodes]string{"us", "us", "eu", "eu", "ap", "eu"}

func siteName(i int) string { return fmt.Sprint("node", i+1) }

func newSite(t *testing.T) site {
	l := ledgertest.New(t)
	ids := ledgertest.GenesisIn(t, l, command.MaxFormat, "node1", "node2", "node3", "node4", "node5", "node6")
	for i, id := range ids {
		n := l.View().Node(id)
		l.Must(t, &command.UpdateNode{ID: id, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Region: siteRegions[i]})
		if i > 0 && i < siteVoters {
			l.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
		}
	}
	return site{Ledger: l, ids: ids}
}

func (w *site) sever(some, others []int) {
	for _, a := range some {
		for _, b := range others {
			if a != b {
				w.cut[a][b], w.cut[b][a] = true, true
			}
		}
	}
}

func (w *site) reaches(a, b int) bool {
	return a >= 0 && b >= 0 && !w.stopped[a] && !w.stopped[b] && !w.cut[a][b]
}

func (w *site) votersReachedBy(a int) (count int) {
	for b := range siteVoters {
		if w.reaches(a, b) {
			count++
		}
	}
	return count
}

// hears reports whether a reaches b, or reaches a node that does.
func (w *site) hears(a, b int) bool {
	for via := range siteNodes {
		if w.reaches(a, via) && w.reaches(via, b) {
			return true
		}
	}
	return false
}

// report returns what a node says about itself after the network has been stable for a minute.
func (w *site) report(i int) health.NodeHealth {
	h := running
	h.Network, h.Staleness = &health.Network{Serving: time.Hour, Term: 2}, new(time.Minute)
	h.LeaseUsable = w.reaches(i, w.leader)
	if h.LeaseUsable {
		h.Network.Leader, h.Staleness = w.ids[w.leader], new(time.Second/2)
	}
	for peer, id := range w.ids {
		l := health.Link{Peer: id, State: health.LinkUp, For: time.Hour, Checked: 10 * time.Second}
		switch {
		case peer == i:
			continue
		case w.cut[i][peer]:
			l = health.Link{Peer: id, State: health.LinkTimeout, For: time.Minute, Checked: 5 * time.Second, Confirmed: true}
		case w.stopped[peer]:
			l = health.Link{Peer: id, State: health.LinkRefused, For: time.Minute, Checked: 3 * time.Second, Confirmed: true}
		}
		h.Network.Links = append(h.Network.Links, l)
	}
	return h
}

// status returns the input of the rules on one node.
func (w *site) status(self int) health.Status {
	s := health.Status{Self: w.ids[self], SelfName: siteName(self), Dependents: &health.Dependents{},
		LateCertificates: func(lifecycle.Instant) (int, []string) { return 0, nil }}
	s.Leader = w.report(self).Network.Leader
	s.Known.Reachable, s.Known.Nodes = map[lifecycle.NodeID]bool{}, map[lifecycle.NodeID]health.NodeHealth{}
	for i, id := range w.ids {
		h := w.report(i)
		switch {
		case w.reaches(self, i):
			s.Known.Reachable[id] = true
		case w.hears(self, i):
			h.State, h.Silent, h.Relayed = "unreachable", true, true
		default:
			h = health.NodeHealth{State: "unreachable", Silent: true}
		}
		s.Known.Nodes[id] = h
	}
	s.Cluster = health.Cluster{View: w.View(), Now: w.Clock().At(), Outages: s.Known.Outages(w.View())}
	return s
}

// lines formats the problems and notices as "code subject: message; next: hint".
func lines(s health.Status) (out []string) {
	for _, f := range append(s.Findings(), s.Notices()...) {
		out = append(out, fmt.Sprintf("%s %s: %s; next: %s", f.Code, f.Subject, f.Message, f.Hint))
	}
	return out
}

func matches(lines []string, pattern string) bool {
	return slices.ContainsFunc(lines, regexp.MustCompile(pattern).MatchString)
}

// judge compares the status on one node with the truth.
func (w *site) judge(self int) (wrong []string) {
	s := w.status(self)
	got := lines(s)
	expect := func(want bool, pattern string) {
		if matches(got, pattern) != want {
			wrong = append(wrong, fmt.Sprintf("match of %q should be %t", pattern, want))
		}
	}
	for a := range siteNodes {
		name := siteName(a)
		if w.hears(self, a) {
			expect(false, `^node_unreachable `+name+`|start [^;]*`+name+`|^no_lease `+name)
		}
		if w.stopped[a] {
			expect(true, `^node_unreachable `+name+`: `+name+` does not answer`)
			expect(w.cut[self][a], `^node_unreachable `+name+`.*partition`)
			expect(false, `^link_down .*`+name)
		}
		for b := a + 1; b < siteNodes; b++ {
			if w.cut[a][b] && w.hears(self, a) && w.hears(self, b) {
				expect(true, `^link_down [^ ]*`+name+`[^ ]*`+siteName(b))
			}
			broken := s.Topology().Broken(w.ids[a], w.ids[b]) || s.Topology().Broken(w.ids[b], w.ids[a])
			if broken && !w.cut[a][b] {
				wrong = append(wrong, "the link from "+name+" to "+siteName(b)+" works")
			}
		}
		if a < siteVoters && w.hears(self, a) && !w.reaches(self, a) {
			expect(false, `chancery recover`)
		}
		if a < siteVoters && w.cut[self][a] && matches(got, `chancery recover`) {
			expect(true, `partition.*chancery recover.*make sure that they are stopped`)
		}
	}
	if !w.hears(self, w.leader) {
		expect(true, `^no_leader`)
		return wrong
	}
	expect(false, `^no_leader|^no_quorum|^cut_off|election|chancery recover`)
	expect(!w.reaches(self, w.leader), `cut off from the leader.*until then, use n`)
	q, want := s.Quorum(), w.votersReachedBy(w.leader)
	if q.Reachable != want || q.CanLose > want-3 || (q.CanLose < want-3 && w.followersReachEachOther()) {
		wrong = append(wrong, fmt.Sprintf("quorum %+v, but the leader reaches %d voters", q, want))
	}
	if w.reaches(self, w.leader) { // otherwise it may lack the reports of both ends of a link
		wrong = append(wrong, w.judgeSurvival(s)...)
	}
	return wrong
}

func TestStatusInRandomPartitions(t *testing.T) {
	whole := newSite(t)
	for seed := range uint64(150) {
		r, w := rand.New(rand.NewPCG(seed, 0)), whole
		for range r.IntN(3) {
			w.stopped[r.IntN(siteNodes)] = true
		}
		for range r.IntN(4) {
			order := r.Perm(siteNodes)
			w.sever(order[:1+r.IntN(2)], order[2:3+r.IntN(4)])
		}
		w.leader = -1
		for _, i := range r.Perm(siteVoters) {
			if w.votersReachedBy(i) > siteVoters/2 {
				w.leader = i
			}
		}
		for self := range siteNodes {
			if w.stopped[self] {
				continue
			}
			if wrong := w.judge(self); len(wrong) > 0 {
				t.Fatalf("seed %d, on %s, leader %d, stopped %v, cut %v:\n%s\ngot:\n%s", seed, siteName(self), w.leader+1, w.stopped, w.cut,
					strings.Join(wrong, "\n"), strings.Join(lines(w.status(self)), "\n"))
			}
		}
	}
}

func TestLinkMessages(t *testing.T) {
	whole := newSite(t)
	// setLink changes what one node reports about a link.
	setLink := func(s *health.Status, from, to int, l health.Link) {
		links := s.Known.Nodes[whole.ids[from]].Network.Links
		l.Peer = whole.ids[to]
		links[slices.IndexFunc(links, func(old health.Link) bool { return old.Peer == l.Peer })] = l
	}
	beforeFormat9 := func(s *health.Status) {
		for id, h := range s.Known.Nodes {
			if h.Relayed {
				h = health.NodeHealth{State: "unreachable", Silent: true}
			}
			if id != s.Self {
				h.Network = nil
			}
			s.Known.Nodes[id] = h
		}
	}
	down := health.Link{State: health.LinkTimeout, For: time.Minute, Checked: 5 * time.Second, Confirmed: true}
	for _, c := range []struct {
		name         string
		self         int
		some, others []int // the sides of a cut
		change       func(*health.Status)
		want, not    string
	}{
		{name: "regions", self: 4, some: []int{0, 1}, others: []int{2, 3, 5}, not: `no_spare_voter|no_lease`,
			want: `^link_down node1,node2,node3,node4,node6: the links between node3, node4, node6 \(eu\) and node1, node2 \(us\) are down.*node3, node4, node6 are cut off from the leader node1.*MTU`},
		{name: "one direction", want: `down for connections from node3,`, not: `cut off`, change: func(s *health.Status) { setLink(s, 2, 4, down) }},
		{name: "one direction to the leader", self: 4, want: `cut off from the leader node1.*until then, use node3`, change: func(s *health.Status) {
			setLink(s, 4, 0, down)
			setLink(s, 4, 1, down)
		}},
		{name: "one failure", not: `link_down`, change: func(s *health.Status) {
			setLink(s, 2, 4, health.Link{State: health.LinkTimeout, For: 2 * time.Second, Checked: 2 * time.Second})
		}},
		{name: "just started", not: `link_down`, change: func(s *health.Status) {
			setLink(s, 2, 4, down)
			s.Known.Nodes[whole.ids[4]].Network.Serving = 2 * time.Second
		}},
		{name: "just stopped", want: `^node_unreachable node5`, not: `link_down`, change: func(s *health.Status) {
			s.Known.Nodes[whole.ids[4]] = health.NodeHealth{State: "unreachable", Silent: true}
			setLink(s, 0, 4, health.Link{State: health.LinkRefused, For: 4 * time.Second, Checked: 2 * time.Second, Confirmed: true})
			setLink(s, 1, 4, health.Link{State: health.LinkUp, Checked: time.Second})
		}},
		{name: "accepts no connections", some: []int{4}, others: []int{0, 1, 2, 3, 5}, want: `^link_down node1,node2,node5`, not: `node_unreachable`, change: func(s *health.Status) {
			calling := down
			calling.Incoming = true
			setLink(s, 0, 4, calling)
			setLink(s, 1, 4, calling)
		}},
		{name: "flapping", want: `^link_flapping node3,node5: .* 3 outages`, not: `link_down`, change: func(s *health.Status) {
			setLink(s, 2, 4, health.Link{State: health.LinkUp, Flaps: 3})
		}},
		{name: "one outage", not: `link_`, change: func(s *health.Status) { setLink(s, 2, 4, health.Link{State: health.LinkUp, Flaps: 1}) }},
		{name: "isolated replica", self: 5, some: []int{5}, others: []int{0, 1, 2, 3, 4}, want: `^no_leader .*partition`, not: `chancery recover`},
		{name: "minority region", self: 0, some: []int{0, 1}, others: []int{2, 3, 4, 5},
			want: `of node3, node4, node5; .*stop every remaining node, and run on node1: chancery recover --gone node2,node3,node4,node5,node6 --plan`, not: `region_holds_quorum`},
		{name: "replica beside a voter", self: 5, some: []int{2, 5}, others: []int{0, 1, 3, 4}, want: `on node3: chancery recover --gone node1,node2,node4,node5,node6 `},
		{name: "no leader yet", self: 2, want: `^cut_off node3: node3 is cut off from the leader node1`, not: `no_leader|link_down`, change: func(s *health.Status) {
			s.Leader, s.Known.Nodes[s.Self].Network.Leader = "", ""
		}},
		{name: "cut off before format 9", self: 2, some: []int{2}, others: []int{0, 1, 3}, change: beforeFormat9,
			want: `^cut_off node3: .*use node5`, not: `no_leader|systemctl start|chancery recover`},
		{name: "cut off from the leader alone before format 9", self: 2, some: []int{2}, others: []int{0, 1}, change: beforeFormat9,
			want: `^cut_off node3`, not: `no_spare_voter`},
		{name: "the leader hears it before format 9", self: 1, want: `^link_down node2,node5`, change: func(s *health.Status) {
			beforeFormat9(s)
			setLink(s, 1, 4, down)
			h := s.Known.Nodes[whole.ids[4]]
			h.SigningAge = new(time.Second)
			s.Known.Nodes[whole.ids[4]] = h
		}},
		{name: "the leader has lost two before format 9", self: 4, some: []int{0}, others: []int{2, 3},
			want: `^no_spare_voter : 3 of 5.*check the network between the leader and node3, node4`, change: func(s *health.Status) {
				beforeFormat9(s)
				for _, id := range whole.ids[2:4] {
					h := s.Known.Nodes[id]
					h.LeaderLost = true
					s.Known.Nodes[id] = h
				}
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := whole
			w.sever(c.some, c.others)
			s := w.status(c.self)
			if c.change != nil {
				c.change(&s)
			}
			got := lines(s)
			if (c.want != "" && !matches(got, c.want)) || (c.not != "" && matches(got, c.not)) {
				t.Errorf("want %q and not %q, got:\n%s", c.want, c.not, strings.Join(got, "\n"))
			}
		})
	}
}
