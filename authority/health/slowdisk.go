package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// DiskSpeed describes the syncs of the slower one of a node's Raft log and audit journal.
type DiskSpeed struct {
	Sync        time.Duration // typical recent time; 0 = unknown
	Slow        bool
	Failing     bool   // so slow that requests fail; Slow is set too
	Volume      string // the slow directory under data_dir
	WhyLeading  string // why a slow leader has not transferred leadership
	HandingOver bool   // it is transferring leadership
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
			effect = "so its requests are delayed and can time out"
		}
		if n.ID == p.topology().leader {
			effect = "which delays changes on all nodes, because it leads"
			if failing {
				severity, effect = critical, "so changes and certificates are delayed and can time out on all nodes, because it leads"
			}
			hint += p.slowLeaderHint(h.Disk)
		}
		p.record(Problem{Code: codeDiskSlow, Critical: severity == critical, Hint: hint, Cause: h.Disk.Sync.Round(100 * time.Millisecond).String(),
			Message: fmt.Sprintf("the disk of %s is slow: a sync takes %s, %s", n.Name, h.Disk.Sync.Round(10*time.Millisecond), effect)}, n.Name, "")
	}
}

// slowLeaderHint continues the hint about the leader's disk.
func (p *problems) slowLeaderHint(disk DiskSpeed) (hint string) {
	if disk.HandingOver {
		return "; it is handing over to a faster voter, so wait for that: chancery status --watch"
	}
	if disk.WhyLeading != "" {
		hint = "; it still leads because " + disk.WhyLeading
	}
	if len(p.Known.Reachable) > 1 {
		hint += "; if all other voters are running and one is faster: chancery node transfer-leader NODE"
	}
	return hint
}

// withSlowDisks returns the running members whose disks are slow.
func (p *problems) withSlowDisks() []*lifecycle.Node {
	return slices.DeleteFunc(p.Members(), func(n *lifecycle.Node) bool {
		h := p.Known.Nodes[n.ID]
		return h.missing() || !h.Disk.Slow
	})
}

// slowDiskHint returns a hint about the slow nodes that are relevant, or "" if none is. effect is what
// their disks cause.
func slowDiskHint(slow []*lifecycle.Node, relevant func(*lifecycle.Node) bool, effect string) string {
	var names []string
	for _, n := range slow {
		if relevant(n) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("slow disk syncs on %s %s: check data_dir there for other writers, throttling or faults: iostat -x 1", shortList(names), effect)
}

// electionHint is the hint for a cluster that has enough running voters, but no leader.
func (p *problems) electionHint() string {
	isVoter := func(n *lifecycle.Node) bool { return n.Voter }
	return cmp.Or(slowDiskHint(p.withSlowDisks(), isVoter, "delay votes, and can prevent an election"), "an election takes some seconds: chancery status --watch")
}

// diskDelaysLease reports whether disk_slow explains why a node has no lease. A lease needs both the
// leader and the node to have applied the newest entries.
func (p *problems) diskDelaysLease(n *lifecycle.Node) bool {
	leader := p.Known.Nodes[p.topology().leader]
	return p.Known.Nodes[n.ID].Disk.Failing || (leader.Disk.Failing && !leader.missing())
}
