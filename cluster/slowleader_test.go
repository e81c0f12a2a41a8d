package cluster

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// syncDelays are the times that a member's syncs take.
type syncDelays struct {
	log, audit atomic.Int64
	stopping   atomic.Bool // Close does not wait for a slow Raft, whose goroutines would outlive the test
}

func (d *syncDelays) set(log, audit time.Duration) {
	d.log.Store(int64(log))
	d.audit.Store(int64(audit))
}

func (d *syncDelays) syncLog(times int) {
	for range times {
		if !d.stopping.Load() {
			time.Sleep(time.Duration(d.log.Load()))
		}
	}
}

func (d *syncDelays) probe(dir string) error {
	if filepath.Base(dir) == auditVolume {
		time.Sleep(time.Duration(d.audit.Load()))
	} else {
		d.syncLog(1)
	}
	return nil
}

type delayedLog struct {
	raft.LogStore
	delays *syncDelays
}

func (l delayedLog) StoreLogs(entries []*raft.Log) error {
	l.delays.syncLog(1)
	return l.LogStore.StoreLogs(entries)
}

// delayedStable takes as many syncs as LogStore does.
type delayedStable struct {
	raft.StableStore
	delays *syncDelays
}

func (s delayedStable) Set(key, value []byte) error {
	s.delays.syncLog(2)
	return s.StableStore.Set(key, value)
}

func (s delayedStable) SetUint64(key []byte, value uint64) error {
	if string(key) == string(voteTermKey) {
		s.delays.syncLog(2)
	}
	s.delays.syncLog(2)
	return s.StableStore.SetUint64(key, value)
}

// falsifyReport is the member's Config.Report.
func (m *member) falsifyReport(r *Report) {
	if lie := m.diskLie.Load(); lie != nil {
		r.Disk = *lie
	}
	if edit := m.editReport.Load(); edit != nil {
		(*edit)(r)
	}
}

// syncAudit does what the audit journal does for a request.
func (m *member) syncAudit() {
	end := m.node.Load().BeginAuditSync()
	time.Sleep(time.Duration(m.delays.audit.Load()))
	end(true)
}

const handOverLog = `msg="this leader's disk is slow: transferring leadership" at=`

// handOvers counts the attempts of a member, or of all if name is empty.
func (l *lab) handOvers(name string) int { return l.record.count(handOverLog + name) }

// noteHandOver records the time if a line of the member's log announces a handover.
func (m *member) noteHandOver(line []byte) {
	if bytes.Contains(line, []byte(handOverLog)) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.handOvers = append(m.handOvers, time.Now())
	}
}

// takeHandOvers returns the times of the member's attempts since the last call.
func (m *member) takeHandOvers() []time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.handOvers
	m.handOvers = nil
	return taken
}

// newDiskLab returns a cluster with the intervals of a real one, and its leader.
func newDiskLab(t *testing.T, voters int) (*lab, *member) {
	l := newLab(t)
	l.refresh, l.commit = defaultRefreshEvery, 4*defaultCommitTimeout
	l.grow(voters)
	time.Sleep(timingsValid)
	return l, l.leader()
}

// keepWriting proposes a write at every leader at each interval, until the test ends.
func (l *lab) keepWriting(interval time.Duration) {
	ctx := l.t.Context()
	nodes := map[*member]*Node{}
	for _, m := range l.all() {
		nodes[m] = m.node.Load()
	}
	go func() {
		for ctx.Err() == nil {
			for m, n := range nodes {
				if n != nil && n.Leadership().Ready {
					go func() { _, _ = m.proposeAt(ctx, n, l.joinToken()) }() // slow disks make some fail
				}
			}
			select {
			case <-ctx.Done():
			case <-time.After(interval):
			}
		}
	}()
}

// wantStay requires that the leader keeps its term for a minute, and reports the given reason.
func (l *lab) wantStay(leader *member, why string) {
	l.t.Helper()
	n := leader.node.Load()
	before := n.Leadership()
	time.Sleep(time.Minute)
	if after := n.Leadership(); after != before || l.handOvers("") > 0 {
		l.t.Fatalf("leadership changed from %+v to %+v, with %d handovers", before, after, l.handOvers(""))
	}
	if got := n.Disk(); got.WhyLeading != why {
		l.t.Errorf("the leader reports %+v, want the reason %q", got, why)
	}
}

func TestSlowLeaderHandsOver(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{1500 * time.Millisecond, 4500 * time.Millisecond} {
		for _, interval := range []time.Duration{300 * time.Millisecond, time.Hour} {
			t.Run(fmt.Sprintf("sync=%s,write=%s", delay, interval), func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					l, slow := newDiskLab(t, 3)
					slow.delays.set(delay, delay)
					start := time.Now()
					l.keepWriting(interval)
					l.writeAmong(l.others(slow)...)
					if took := time.Since(start); took > 30*time.Second {
						t.Errorf("another leader committed after %s", took)
					}
					next := l.leaderOf(l.others(slow)...).node.Load()
					lead := next.Leadership()
					time.Sleep(45 * time.Second)
					if next.Leadership() != lead || l.handOvers("") != 1 {
						t.Errorf("leadership is %+v after %d handovers, want %+v", next.Leadership(), l.handOvers(""), lead)
					}
				})
			})
		}
	}
}

func TestAllSlowNeverHandOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		l.write() // the followers were fast a moment ago
		for _, m := range l.all() {
			m.delays.set(0, 700*time.Millisecond)
		}
		leader.syncAudit()
		l.wantStay(leader, leadsNoSuccessor)

		for _, m := range l.all() {
			m.delays.set(700*time.Millisecond, 0)
			if m != leader {
				m.diskLie.Store(&DiskReport{SyncUS: 1})
			}
		}
		l.keepWriting(2 * time.Second)
		l.wantStay(leader, leadsNoMajority)
	})
}

// TestCommonRecoveryCausesNoHandOver: the leader's typical time falls later than the followers' timings.
func TestCommonRecoveryCausesNoHandOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		for _, m := range l.all() {
			m.delays.set(700*time.Millisecond, 0)
		}
		l.keepWriting(900 * time.Millisecond)
		time.Sleep(15 * time.Second)
		for _, m := range l.all() {
			m.delays.set(0, 0)
		}
		l.wantStay(leader, "")
	})
}

func TestHealthyIdleLeaderAppendsNoBarrier(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		l.preferRegionOf(leader, l.others(leader)[0])
		l.wantStay(leader, "")
		timing := &leader.node.Load().slowLeader
		timing.mu.Lock()
		defer timing.mu.Unlock()
		if !timing.barrierAt.IsZero() {
			t.Errorf("it appended a barrier at %s", timing.barrierAt)
		}
	})
}

func TestReadyToLead(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		n, voter := leader.node.Load(), l.others(leader)[0]
		server := voter.node.Load().serverID
		var writes sync.WaitGroup
		for range 50 {
			writes.Go(func() {
				for range catchUpGap/50 + 1 {
					if _, err := leader.proposeAt(t.Context(), n, l.joinToken()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		writes.Wait()
		for name, edit := range map[string]func(*Report){
			"is on probation":   func(r *Report) { r.Probation = "test" },
			"has a full disk":   func(r *Report) { r.DiskFull = true },
			"lags":              func(r *Report) { r.Index = 1 },
			"is not verified":   func(r *Report) { r.Verified = false },
			"has a wrong clock": func(r *Report) { r.WallMS -= time.Minute.Milliseconds() },
			"has a slow disk":   func(r *Report) { r.Disk.Slow = true },
			"suspects its disk": func(r *Report) { r.Disk.Suspect = true },
			"omits its disk":    func(r *Report) { r.Disk = DiskReport{} },
		} {
			voter.editReport.Store(&edit)
			time.Sleep(2 * l.refresh)
			if n.readyToLead(server, true) {
				t.Errorf("a voter that %s is ready", name)
			}
			voter.editReport.Store(nil)
			time.Sleep(2 * l.refresh)
			if !n.readyToLead(server, true) {
				t.Fatalf("a voter that no longer %s is not ready", name)
			}
		}
		n.transferFailedAt.Store(new(time.Now().Add(time.Hour)))
		if n.readyToLead(server, true) {
			t.Error("a voter is ready although a failed transfer may occupy its queue")
		}
		n.transferFailedAt.Store(nil)
		voter.stop()
		time.Sleep(clockHeardFor + time.Second)
		if n.readyToLead(server, false) {
			t.Error("a stopped voter is ready")
		}
		if n.reachesElectors(t.Context(), voter.id, nil, 0) {
			t.Error("a voter that does not respond reaches the others")
		}
		voter.start()
		demoted := l.others(leader)[1]
		l.must(&command.SetNodeRoles{ID: demoted.id, Signer: true})
		if n.readyToLead(demoted.node.Load().serverID, false) {
			t.Error("a voter that is being demoted is ready")
		}
	})
}

func TestFastVoters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const ms = time.Millisecond
		l, leader := newDiskLab(t, 3)
		n, voter := leader.node.Load(), l.others(leader)[0]
		server := voter.node.Load().serverID
		entries := &raft.AppendEntriesRequest{Entries: []*raft.Log{{}}}
		record := func(request *raft.AppendEntriesRequest, took time.Duration, stored bool) {
			sent := time.Now()
			time.Sleep(took)
			n.transport.appends.record(server, request, sent, stored)
		}
		var since time.Time
		want := func(what string, own time.Duration, wantFast bool) {
			t.Helper()
			fast, _ := n.fastVoters(own, since)
			if _, got := fast[voter.id]; got != wantFast {
				t.Errorf("%s: fast = %t", what, got)
			}
		}
		since = time.Now()
		want("only earlier timings", time.Second, false)
		record(&raft.AppendEntriesRequest{}, ms, true)
		want("a request without entries", time.Second, false)
		record(entries, 180*ms, true)
		want("five times faster", 900*ms, true)
		want("less than three times faster", 500*ms, false)
		record(entries, ms, false)
		want("rejected entries", time.Second, false)
		record(entries, ms, true)
		want("rejected entries before the last", time.Second, false)
		record(entries, maxVoterSync+ms, true)
		want("too slow to vote", 4*time.Second, false)
		record(entries, ms, true)
		want("too slow before the last", 4*time.Second, false)
		record(entries, ms, true)
		want("two fast timings", time.Second, true)
		voter.editReport.Store(new(func(r *Report) { r.Probation = "test" }))
		time.Sleep(2 * l.refresh)
		want("on probation", time.Second, false)
		voter.editReport.Store(nil)
		time.Sleep(2 * l.refresh)
		voter.stop()
		time.Sleep(clockHeardFor + time.Second)
		want("stopped", time.Second, false)
	})
}

// TestSlowLeaderStaysIfItsVoteIsNeeded: after a transfer, no election would complete in time.
func TestSlowLeaderStaysIfItsVoteIsNeeded(t *testing.T) {
	t.Parallel()
	for name, disable := range map[string]func(*member){
		"stopped": (*member).stop,
		"slow":    func(m *member) { m.delays.set(400*time.Millisecond, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l, leader := newDiskLab(t, 3)
				disable(l.others(leader)[0])
				leader.delays.set(2*time.Second, 0)
				l.keepWriting(3 * time.Second)
				l.wantStay(leader, leadsNoMajority)
			})
		})
	}
}

// TestLyingFollowersCannotDeposeLeader: they respond at once, and claim either extreme.
func TestLyingFollowersCannotDeposeLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		l.others(leader)[0].diskLie.Store(&DiskReport{SyncUS: 1})
		l.keepWriting(2 * time.Second)
		leader.delays.set(400*time.Millisecond, 400*time.Millisecond)
		l.wantStay(leader, leadsTolerably)
		leader.delays.set(100*time.Millisecond, 100*time.Millisecond)
		l.others(leader)[1].diskLie.Store(&DiskReport{SyncUS: 1 << 62, Slow: true, Failing: true})
		l.wantStay(leader, "")
	})
}

func TestOneStallCausesNoHandOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		leader.delays.set(4*time.Second, 0)
		l.keepWriting(2 * time.Second)
		time.Sleep(time.Second)
		leader.delays.set(0, 0)
		l.wantStay(leader, "")
	})
}

func TestSlowAuditVolumeCausesHandOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, slow := newDiskLab(t, 3)
		alsoSlow, fast := l.others(slow)[0], l.others(slow)[1]
		l.preferRegionOf(alsoSlow)
		slow.delays.set(0, 2*time.Second)
		alsoSlow.delays.set(0, 2*time.Second)
		slow.syncAudit()
		l.leaderOf(fast)
		if got := slow.node.Load().Disk(); !got.Failing || got.Volume != auditVolume || l.handOvers("") != 1 {
			t.Errorf("the former leader reports %+v after %d handovers", got, l.handOvers(""))
		}
		if got := slow.scrape(); got["chancery_disk_slow"] != 1 || got["chancery_disk_too_slow"] != 1 || fast.scrape()["chancery_disk_slow"] != 0 {
			t.Errorf("the slow node's metrics are %v", got)
		}
	})
}

// preferRegionOf puts each member into its own region, and prefers these in order.
func (l *lab) preferRegionOf(members ...*member) {
	l.t.Helper()
	settings := l.settings
	for _, m := range members {
		r := m.nodeRecord()
		l.must(&command.UpdateNode{ID: m.id, Addrs: r.Addrs, MaxFormat: r.MaxFormat, Region: m.name})
		settings.LeaderRegions = append(settings.LeaderRegions, m.name)
	}
	l.must(&command.SetSettings{Settings: settings})
}

// TestSlowLeaderChoosesSuccessor: the first choice by region is unfit, so the second one leads.
func TestSlowLeaderChoosesSuccessor(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(l *lab, m *member, rest []*member){
		"drained": func(l *lab, m *member, _ []*member) {
			until := lifecycle.Instant(time.Now().Add(time.Hour).UnixMilli())
			l.must(&command.SetNodeStatus{ID: m.id, Status: lifecycle.Quarantined, Reason: "test", Until: until})
		},
		"quarantined": func(l *lab, m *member, _ []*member) {
			l.must(&command.SetNodeStatus{ID: m.id, Status: lifecycle.Quarantined, Reason: "test"})
		},
		"reports a slow disk": func(_ *lab, m *member, _ []*member) { m.diskLie.Store(&DiskReport{SyncUS: 1, Slow: true}) },
		"hides a slow disk": func(_ *lab, m *member, _ []*member) {
			m.delays.set(700*time.Millisecond, 0)
			m.diskLie.Store(&DiskReport{SyncUS: 1})
		},
		"wrong clock": func(_ *lab, m *member, _ []*member) { m.offset.Store(int64(time.Minute)) },
		"reaches no majority": func(l *lab, m *member, rest []*member) {
			l.network.split([]*member{m}, rest)
			time.Sleep(2 * warmEvery)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l, slow := newDiskLab(t, 5)
				first, second := l.others(slow)[0], l.others(slow)[2]
				l.preferRegionOf(first, second)
				spoil(l, first, l.others(slow, first))
				slow.delays.set(2*time.Second, 0)
				l.keepWriting(time.Second)
				if next := l.leaderOf(l.others(slow)...); next != second || l.handOvers("") != 1 {
					t.Errorf("%s leads after %d handovers, want %s", next.name, l.handOvers(""), second.name)
				}
				if l.record.count("to="+second.name+" volume=raft") != 1 {
					t.Errorf("%s was not chosen", second.name)
				}
			})
		})
	}
}

// TestHandOversBackOff: whichever node leads becomes slow, which is the worst case for flapping.
func TestHandOversBackOff(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, _ := newDiskLab(t, 3)
		l.keepWriting(5 * time.Second)
		for range 7 * 60 {
			for _, m := range l.all() {
				var delay time.Duration
				if m.node.Load().Leadership().Ready {
					delay = time.Second
				}
				m.delays.set(delay, 0)
			}
			time.Sleep(time.Second)
		}
		for _, m := range l.all() { // pauses of 1, 2 and 4 minutes
			if got := l.handOvers(m.name); got > 3 {
				t.Errorf("%s handed over %d times in 7 minutes", m.name, got)
			}
		}
		if got := l.handOvers(""); got < 4 {
			t.Errorf("only %d handovers", got)
		}
	})
}

// TestLeaderKnowsSlowFollower covers what the preferred region depends on, in an idle cluster.
func TestLeaderKnowsSlowFollower(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		n, slow, fast := leader.node.Load(), l.others(leader)[0], l.others(leader)[1]
		slow.delays.set(1500*time.Millisecond, 0)
		l.preferRegionOf(slow)
		wantSlow := func(when string) {
			time.Sleep(30 * time.Second)
			for range 70 {
				if !n.Heard(slow.id).SlowDisk || n.Heard(fast.id).SlowDisk {
					t.Fatalf("%s: the leader heard %+v of the slow node and %+v of the other", when, n.Heard(slow.id), n.Heard(fast.id))
				}
				time.Sleep(time.Second)
			}
		}
		wantSlow("at first")
		slow.stop()
		time.Sleep(slowVoterKept)
		slow.start()
		wantSlow("after a restart")

		slow.delays.set(0, 0)
		time.Sleep(slowVoterKept + 20*time.Second)
		if n.Heard(slow.id).SlowDisk {
			t.Error("the node still counts as slow after its recovery")
		}
	})
}

func TestTransferPrefersFastVoter(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		slow := l.others(leader)[0]
		transfer := func(from *member) *member {
			time.Sleep(2 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if err := from.node.Load().TransferLeadership(ctx, ""); err != nil {
				t.Fatal(err)
			}
			return l.leaderOf(l.others(from)...)
		}
		slow.diskLie.Store(&DiskReport{Slow: true})
		for range 6 {
			if leader = transfer(leader); leader == slow {
				t.Fatal("the slow voter leads")
			}
		}
		for _, m := range l.all() {
			m.diskLie.Store(&DiskReport{Slow: true})
		}
		transfer(leader) // it must still succeed
	})
}
