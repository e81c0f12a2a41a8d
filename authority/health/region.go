package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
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
