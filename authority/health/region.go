package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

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
