package health

import (
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// DiskSpeed describes the syncs of the slower one of a node's Raft log and audit journal.
type DiskSpeed struct {
	Sync       time.Duration // typical recent time; 0 = unknown
	Slow       bool
	Failing    bool   // so slow that requests fail; Slow is set too
	Volume     string // the slow directory under data_dir
	WhyLeading string // why a slow leader has not transferred leadership
}

// slowDisks reports either the disks that make requests fail, or the other slow ones.
func (p *problems) slowDisks(failing bool) {
	for _, n := range p.Members() {
		h := p.Known.Nodes[n.ID]
		if h.missing() || !h.Disk.Slow || h.Disk.Failing != failing {
			continue
		}
		severity, effect := warning, "which delays its requests"
		hint := fmt.Sprintf("on %s, check the volume of data_dir/%s for other writers, throttling or faults: iostat -x 1", n.Name, h.Disk.Volume)
		if failing {
			effect = "so its requests fail"
		}
		if n.ID == p.topology().leader {
			effect = "which delays changes on all nodes, because it leads"
			if failing {
				severity, effect = critical, "so requests fail on all nodes, because it leads"
			}
			if h.Disk.WhyLeading != "" {
				hint += "; it still leads because " + h.Disk.WhyLeading
			}
			if len(p.Known.Reachable) > 1 {
				hint += "; if all other voters are running and one is faster: chancery node transfer-leader NODE"
			}
		}
		p.add(severity, codeDiskSlow, n.Name, hint, "the disk of %s is slow: a sync takes %s, %s", n.Name, h.Disk.Sync.Round(10*time.Millisecond), effect)
	}
}

// diskDelaysLease reports whether disk_slow explains why a node has no lease. A lease needs both the
// leader and the node to have applied the newest entries.
func (p *problems) diskDelaysLease(n *lifecycle.Node) bool {
	leader := p.Known.Nodes[p.topology().leader]
	return p.Known.Nodes[n.ID].Disk.Failing || (leader.Disk.Failing && !leader.missing())
}
