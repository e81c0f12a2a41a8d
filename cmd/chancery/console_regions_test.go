//go:build extended && !clientonly && !windows

package main

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// statusInRegions returns a status with one voter in each region. n1 leads, and the round trip
// between two nodes is 10 ms times the sum of their numbers.
func statusInRegions(regions ...string) wire.Status {
	s := wire.Status{Leader: "n1", AnsweredBy: "n1"}
	for i, region := range regions {
		n := wire.NodeStatus{Node: fmt.Sprintf("n%d", i+1), Region: region, Roles: []string{"voter"}, State: "follower", Leader: "n1"}
		for j := range regions {
			if j != i {
				n.Links = append(n.Links, wire.Link{Peer: fmt.Sprintf("n%d", j+1), State: wire.LinkUp, RoundTripMS: new(int64(10 * (i + j + 2)))})
			}
		}
		s.Nodes = append(s.Nodes, n)
		s.Regions = append(s.Regions, wire.RegionStatus{Region: region, Voters: []string{n.Node}, Reachable: 1, QuorumAfterLoss: wire.QuorumKept})
	}
	return s
}

// drawRegions returns the text of the regions of s, and checks that no box covers another or leaves the page.
func (b *browser) drawRegions(s wire.Status) string {
	b.t.Helper()
	text, faults, _ := strings.Cut(b.run(`const drawing = h('div', {}, regionDiagram(arguments[0]), brokenLinks(arguments[0]));
		document.querySelector('main').append(drawing);
		const boxes = [...drawing.querySelectorAll('.region, .trip')].map(e => ({ text: e.textContent, at: e.getBoundingClientRect() }));
		const covers = (x, y) => x.left < y.right && y.left < x.right && x.top < y.bottom && y.top < x.bottom;
		const faults = boxes.filter(x => x.at.left < 0 || x.at.right > innerWidth || boxes.some(y => x !== y && covers(x.at, y.at)));
		const text = [...drawing.querySelectorAll('.region, .trip, tbody tr')].map(e => e.textContent.replaceAll('\u00a0', ' ')).join('\n');
		drawing.remove();
		return text + '\0' + faults.map(x => x.text).join('; ')`, s), "\x00")
	if faults != "" {
		b.t.Errorf("with %d regions, these overlap or leave the page: %s", len(s.Regions), faults)
	}
	return text
}

// checkRegions draws clusters that a development cluster cannot become.
func (b *browser) checkRegions() {
	b.t.Helper()
	names := []string{"ap", "eu", "us", "v", "w", "x", hostile[:60]}
	for _, width := range []int{400, 1280} {
		b.width(width)
		for count := range names {
			b.drawRegions(statusInRegions(names[:count+1]...))
		}
	}

	s := statusInRegions("us", "eu", "ap")
	s.Nodes[0].Links[0] = wire.Link{Peer: "n2", State: wire.LinkTimeout, Broken: true}
	s.Nodes[1].State = "unreachable"
	s.Nodes[1].Links = nil
	s.Nodes[1].CutOff = true
	s.Nodes[2].Disk = &wire.Disk{SyncMS: 1500, Slow: true}
	s.Regions[0].QuorumAfterLoss = wire.QuorumLost
	s.Regions[2].QuorumAfterLoss = wire.QuorumUnknown
	want := strings.Join([]string{
		"apn3 voter, slow diskThe effect of its loss is unknown.",
		"eun2 voter, cut offThe cluster survives its loss.",
		"usn1 leaderWithout it, there is no quorum.",
		"ap to eu: 50 ms",
		"ap to us: 40 ms",
		"eu to us: broken",
		"n1 usn2 eutimeoutnot known",
	}, "\n")
	if got := b.drawRegions(s); got != want {
		b.t.Errorf("the regions in a partition:\n%s\nwant:\n%s", got, want)
	}

	s.Nodes[0].Links[0].Broken = false
	s.Nodes[1].CutOff = false
	if got := b.drawRegions(s); !strings.Contains(got, "n2 voter, unreachable") || !strings.HasSuffix(got, "eu to us: no response") {
		b.t.Errorf("the link to a stopped node is drawn as broken or as up:\n%s", got)
	}
}
