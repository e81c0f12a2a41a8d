package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Region says what the loss of all nodes in a region would mean, in addition to the nodes that are
// down already.
type Region struct {
	Name            string
	Voters          []string
	Counting        int // those of Voters that count toward the quorum now
	QuorumAfterLoss QuorumOutcome
	OnlyCopies      string // the keys and CAs that may have no signer in another region
}

// Regions returns the regions of the members, sorted by name. It names only Readable keys.
func (s Status) Regions() (regions []Region) {
	names := s.regionNames()
	if len(names) == 0 {
		return nil
	}
	all, placed := s.voters(), s.signerPlacements()
	for _, name := range names {
		local := all.in(name)
		regions = append(regions, Region{Name: name, Voters: local.names(), Counting: local.counting(),
			QuorumAfterLoss: all.afterLossOf(name), OnlyCopies: s.onlyCopiesIn(name, placed)})
	}
	return regions
}

// regionNames returns the distinct regions of the members, sorted.
func (s Status) regionNames() (names []string) {
	for _, n := range s.Members() {
		if n.Region != "" {
			names = append(names, n.Region)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// regionLosses reports the regions that the cluster cannot afford to lose. A cluster in one region
// has chosen that risk.
func (p *problems) regionLosses() {
	regions := p.regionNames()
	if len(regions) < 2 {
		return
	}
	p.regionsHoldingQuorum(regions)
	// A key with one signer depends on that node, which Redundancy reports.
	copied := slices.DeleteFunc(p.signerPlacements(), func(pl placement) bool { return len(pl.holders) < 2 })
	for _, region := range regions {
		local := slices.DeleteFunc(slices.Clone(copied), func(pl placement) bool {
			return !slices.ContainsFunc(pl.holders, func(h Holder) bool { return h.Node.Region == region })
		})
		if keys := p.onlyCopiesIn(region, local); keys != "" {
			p.add(warning, codeRegionHoldsKey, region, "to see the holders: chancery key show KEY; to add one elsewhere: chancery key share --help",
				"no node that is known to be outside %s has a live copy of %s", region, keys)
		}
	}
}

// regionsHoldingQuorum reports each region that has too many of the voters. One more notice lists
// the regions that are needed only because of an outage.
func (p *problems) regionsHoldingQuorum(regions []string) {
	now := p.voters()
	healthy := now.allCounting()
	always := healthy.dependsOn(regions)
	var uncertain []string
	for _, region := range always {
		if healthy.afterLossOf(region) == QuorumUnknown {
			uncertain = append(uncertain, region)
			continue
		}
		p.add(warning, codeRegionHoldsQuorum, region, p.spreadVotersHint(healthy, region, regions),
			"%s has %d of %d voters, so losing that region would cost the quorum", region, len(healthy.in(region)), len(healthy))
	}
	if len(uncertain) > 0 {
		p.add(warning, codeRegionHoldsQuorum, "", "set region in chancery.toml on "+shortList(healthy.in("").names())+", and restart one node at a time",
			"%s", healthy.describeDependence(uncertain))
	}
	meanwhile := slices.DeleteFunc(now.dependsOn(regions), func(region string) bool { return slices.Contains(always, region) })
	t := p.topology()
	hasLeader := p.Leader != "" || t.running[t.leader]
	if len(meanwhile) > 0 && now.spare() >= 0 && hasLeader { // otherwise no_quorum or no_leader is reported
		hint := "postpone maintenance on other voters"
		var causes []string
		if absent := now.filter(func(v voter) bool { return !v.counts }).names(); len(absent) > 0 {
			hint += "; chancery node wait " + absent[0]
			causes = append(causes, "without "+shortList(absent))
		}
		if links := now.describeBrokenLinks(); links != "" {
			causes = append(causes, "while "+links)
		}
		p.add(warning, codeRegionHoldsQuorum, "", hint, "%s, %s", strings.Join(causes, " and "), now.describeDependence(meanwhile))
	}
}

// spreadVotersHint returns how to make the quorum of a healthy set less dependent on a region.
func (p *problems) spreadVotersHint(healthy voterSet, region string, regions []string) string {
	const guide = "docs/operations/regions.md#place-the-voters"
	if len(regions) == 2 {
		return "with two regions that is inevitable, so a third region is needed: add a voter there with chancery node token --voter, and see " + guide
	}
	hint := "add a voter in another region: chancery node token --voter"
	candidates := slices.DeleteFunc(p.Members(), func(n *lifecycle.Node) bool {
		return n.Voter || n.Status != lifecycle.Member || mayBeIn(n.Region, region) || p.Outages[n.ID] == Unreachable
	})
	if len(candidates) > 0 {
		best := slices.MinFunc(candidates, func(a, b *lifecycle.Node) int { return len(healthy.in(a.Region)) - len(healthy.in(b.Region)) })
		hint = "give a vote to another region: chancery node promote " + best.Name + " --voter --plan"
	}
	elsewhere := voter{node: &lifecycle.Node{Region: "not " + region}, counts: true}
	if local := healthy.in(region); len(local) > 1 && append(slices.Clone(healthy), elsewhere).afterLossOf(region) == QuorumLost {
		hint += ", and then take one from " + region + ": chancery node demote " + local[len(local)-1].node.Name + " --plan"
	}
	return hint + " (see " + guide + ")"
}

// LeaderRegionWarnings returns a warning, with its hint, for each of the preferred regions that has no
// voter in v.
func LeaderRegionWarnings(v *state.View, preferred []string) (warnings []string) {
	p := &problems{Status: Status{Cluster: Cluster{View: v}}}
	p.leaderRegionsWithoutVoter(preferred)
	for _, f := range p.found {
		warnings = append(warnings, f.Message+": "+f.Hint)
	}
	return warnings
}

func (p *problems) leaderRegions() {
	p.leaderRegionsWithoutVoter(p.View.Cluster().Settings.LeaderRegions)
}

func (p *problems) leaderRegionsWithoutVoter(preferred []string) {
	var withVoters []string
	for _, n := range p.View.Voters() {
		if n.Region != "" {
			withVoters = append(withVoters, n.Region)
		}
	}
	slices.Sort(withVoters)
	withVoters = slices.Compact(withVoters)
	for _, region := range preferred {
		if slices.Contains(withVoters, region) {
			continue
		}
		hint := "set region in each voter's chancery.toml"
		if len(withVoters) > 0 {
			hint = "choose among " + strings.Join(withVoters, ", ") + " with chancery cluster set leader_regions=REGION"
		}
		members := p.Members()
		if i := slices.IndexFunc(members, func(n *lifecycle.Node) bool { return n.Region == region }); i >= 0 {
			hint = "chancery node promote " + members[i].Name + " --voter --plan, or " + hint
		}
		p.add(warning, codeLeaderRegionEmpty, region, hint, "leader_regions lists %s, which has no voter and cannot lead", region)
	}
}

// missingRegions reports the members without a region, if another member or a predecessor of the same
// name has one. A region is part of a node's own configuration, so a replacement does not inherit it.
func (p *problems) missingRegions() {
	located := slices.DeleteFunc(p.View.Nodes(), func(n *lifecycle.Node) bool { return n.Region == "" })
	slices.SortFunc(located, func(a, b *lifecycle.Node) int { return cmp.Compare(b.RemovedAt, a.RemovedAt) })
	for _, n := range p.Members() {
		region, why := "REGION", "other nodes have one"
		switch i := slices.IndexFunc(located, func(old *lifecycle.Node) bool { return old.Name == n.Name }); {
		case n.Region != "":
			continue
		case i >= 0:
			region, why = located[i].Region, "its predecessor was in "+located[i].Region
		case !slices.ContainsFunc(located, func(other *lifecycle.Node) bool { return other.Status != lifecycle.Removed }):
			continue
		}
		p.add(warning, codeRegionMissing, n.Name, fmt.Sprintf("on %s, run setup-node again with --region %s, or set region in chancery.toml and restart the node", n.Name, region),
			"%s has no region, but %s: leader_regions and region_urls do not apply to it", n.Name, why)
	}
}
