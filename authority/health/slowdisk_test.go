package health_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
)

var (
	slowDisk    = health.DiskSpeed{Sync: 300 * time.Millisecond, Slow: true, Volume: "audit"}
	failingDisk = health.DiskSpeed{Sync: 1500 * time.Millisecond, Slow: true, Failing: true, Volume: "raft", WhyLeading: "of a test"}
)

func TestSlowDiskIsNoticeUntilRequestsFail(t *testing.T) {
	for _, disk := range []health.DiskSpeed{slowDisk, failingDisk} {
		w := newWorld(t)
		w.node2.Disk = disk
		isDiskSlow := func(f health.Finding) bool { return f.Code == "disk_slow" }
		problem := slices.ContainsFunc(w.input().Findings(), isDiskSlow)
		notice := slices.ContainsFunc(w.input().Notices(), isDiskSlow)
		if problem != disk.Failing || notice == disk.Failing {
			t.Errorf("%+v: problem = %t, notice = %t", disk, problem, notice)
		}
	}
}

func TestSlowLeaderIsNamedBehindBrokenLink(t *testing.T) {
	w := newSite(t)
	w.sever([]int{w.leader}, []int{2})
	s := w.status(2)
	leader := s.Known.Nodes[w.ids[w.leader]]
	leader.Disk = failingDisk
	s.Known.Nodes[w.ids[w.leader]] = leader
	if got := lines(s); !matches(got, `^disk_slow node1: .*because it leads`) {
		t.Errorf("got %q", got)
	}
}

// TestSlowDiskExplainsMissingLeader: a former leader needs several syncs before it can follow the next one.
func TestSlowDiskExplainsMissingLeader(t *testing.T) {
	w := newSite(t)
	s := w.status(2)
	self := s.Known.Nodes[s.Self]
	s.Leader, self.Network.Leader = "", ""
	if got := lines(s); !matches(got, `^cut_off node3`) {
		t.Errorf("with a fast disk: %q", got)
	}
	self.Disk = failingDisk
	s.Known.Nodes[s.Self] = self
	if got := lines(s); matches(got, `^cut_off`) || !matches(got, `^disk_slow node3`) {
		t.Errorf("with a slow disk: %q", got)
	}
}

func TestSlowDisksExplainMissingLeaderInOneLine(t *testing.T) {
	w := newSite(t)
	s := w.status(2)
	s.Leader = ""
	for id, h := range s.Known.Nodes {
		h.Disk, h.Network = failingDisk, nil
		s.Known.Nodes[id] = h
	}
	if got := lines(s); !matches(got, `^no_leader .*next: slow disk syncs on node1, node2, node3`) {
		t.Errorf("got %q", got)
	}
	found := slices.DeleteFunc(s.Findings(), func(f health.Finding) bool { return f.Code != "disk_slow" })
	if got := slices.Compact(health.Summaries(found)); len(got) != 1 || !matches(got, `nodes have slow disks \(a sync takes 1.5s\): node1, node2`) {
		t.Errorf("got %q", got)
	}
}

func TestHintDoesNotInviteSecondTransfer(t *testing.T) {
	for _, handingOver := range []bool{false, true} {
		w := newSite(t)
		s := w.status(2)
		leader := s.Known.Nodes[w.ids[w.leader]]
		leader.Disk = failingDisk
		leader.Disk.HandingOver = handingOver
		s.Known.Nodes[w.ids[w.leader]] = leader
		if got := lines(s); matches(got, `^disk_slow .*transfer-leader`) == handingOver {
			t.Errorf("handing over = %t: %q", handingOver, got)
		}
	}
}
