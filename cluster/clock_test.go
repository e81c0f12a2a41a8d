package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestClockOffset(t *testing.T) {
	const s = time.Second
	noon := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		voters  int
		offsets []time.Duration // of those heard, ours is zero and not among them
		want    time.Duration
	}{
		"alone":                         {1, nil, 0},
		"two that differ":               {2, []time.Duration{-10 * s}, 0},
		"two, the other way":            {2, []time.Duration{10 * s}, 0},
		"ours ahead of two":             {3, []time.Duration{-10 * s, -11 * s}, -10 * s},
		"ours behind two":               {3, []time.Duration{10 * s, 11 * s}, 10 * s},
		"one other wrong":               {3, []time.Duration{-10 * s, 0}, 0},
		"one heard, one silent":         {3, []time.Duration{-10 * s}, 0},
		"too few heard":                 {5, []time.Duration{-10 * s}, 0},
		"four, two against two":         {4, []time.Duration{-10 * s, -10 * s, 0}, 0},
		"four, three against us":        {4, []time.Duration{-10 * s, -10 * s, -10 * s}, -10 * s},
		"five, two wrong":               {5, []time.Duration{-10 * s, 10 * s, 1 * s, 0}, 0},
		"five, three of them heard":     {5, []time.Duration{9 * s, 8 * s}, 8 * s},
		"one far ahead of all the rest": {3, []time.Duration{-8760 * time.Hour, 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRegistry(nil)
			voters := []lifecycle.NodeID{"self"}
			for i := 1; i < c.voters; i++ {
				id := lifecycle.NodeID(rune('a' + i))
				voters = append(voters, id)
				if i <= len(c.offsets) {
					r.hear(Report{Node: id, WallMS: noon.Add(c.offsets[i-1]).UnixMilli()}, time.Minute)
				}
			}
			if got := r.clockOffset("self", voters, time.Minute+s, noon.Add(s)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			if got := r.clockOffset("self", voters, time.Minute+clockHeardFor, noon); got != 0 {
				t.Errorf("%s from what was said long ago", got)
			}
		})
	}
}

// TestClockOffsetAfterOursWasSet: what the others said before still tells by how much.
func TestClockOffsetAfterOursWasSet(t *testing.T) {
	noon, r := time.Unix(1_800_000_000, 0), newRegistry(nil)
	for _, id := range []lifecycle.NodeID{"a", "b"} {
		r.hear(Report{Node: id, WallMS: noon.UnixMilli()}, time.Minute)
	}
	voters := []lifecycle.NodeID{"self", "a", "b"}
	if got := r.clockOffset("self", voters, time.Minute+time.Second, noon.Add(11*time.Second)); got != -10*time.Second {
		t.Errorf("ours was set 10 s ahead a second ago, and they are said to be off by %s", got)
	}
}

// TestDated: whoever leads, a node whose clock is set wrong dates nothing from that
// moment on, and again when it is right.
func TestDated(t *testing.T) { simulate(t, testDated) }

func testDated(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	follower := l.others(leader)[0]
	checkClock := func(m *member) error { return m.node.Load().CheckClock() }
	for _, m := range []*member{leader, follower} {
		l.eventually("its clock is compared", func() bool { return checkClock(m) == nil })
	}
	for _, off := range []time.Duration{-24 * time.Hour, 10 * time.Second, 365 * 24 * time.Hour} {
		follower.offset.Store(int64(off))
		good := func() bool {
			s, err := follower.node.Load().Read(t.Context(), ledger.Freshness{Level: ledger.Bounded})
			return err == nil && s.Fresh
		}
		if err := checkClock(follower); !errors.Is(err, ErrWallClock) || good() {
			t.Errorf("set by %s: %v", off, err)
		}
		l.eventually("the leader tells so", func() bool { return follower.node.Load().freshest.Load().offset.Abs() > ledger.MaxClockOffset })
		if err := checkClock(follower); !errors.Is(err, ErrWallClock) || good() {
			t.Errorf("off by %s: %v", off, err)
		}
		if got := follower.scrape()["chancery_cluster_wall_clock_usable"]; got != 0 {
			t.Errorf("off by %s its metric says %v", off, got)
		}
		if s, err := follower.node.Load().Read(t.Context(), ledger.Freshness{Level: ledger.Bounded}); err != nil || time.Since(s.AsOf).Abs() > ledger.MaxClockOffset {
			t.Errorf("off by %s it reads as of %s: %v", off, s.AsOf, err)
		}
		follower.offset.Store(0)
		l.eventually("it dates again", func() bool { return checkClock(follower) == nil && good() })
	}
	if got := follower.scrape()["chancery_cluster_wall_clock_usable"]; got != 1 {
		t.Errorf("right again, its metric says %v", got)
	}
	if err := checkClock(leader); err != nil {
		t.Errorf("the leader, beside a follower that was wrong: %v", err)
	}
	leader.offset.Store(int64(10 * time.Second))
	if err := checkClock(leader); !errors.Is(err, ErrWallClock) {
		t.Errorf("a leader set by 10 s: %v", err)
	}
	next := l.leaderOf(l.others(leader)...)
	l.eventually("the next leader dates", func() bool { return checkClock(next) == nil })
	if err := checkClock(leader); !errors.Is(err, ErrWallClock) {
		t.Errorf("when it leads no more: %v", err)
	}
}

func TestLeaderWithWrongClockHandsOver(t *testing.T) { simulate(t, testLeaderWithWrongClockHandsOver) }

func testLeaderWithWrongClockHandsOver(t *testing.T) {
	l := newCluster(t, 3)
	wrong := l.leader()
	wrong.offset.Store(int64(10 * time.Second))
	next := l.leaderOf(l.others(wrong)...)
	l.write()
	if _, off := next.node.Load().clockOff(); off {
		t.Error("one wrong clock among three puts the leader in the wrong")
	}
	for _, asked := range []*member{l.leader(), wrong} {
		l.eventually("the offset shows in the status of "+asked.name, func() bool {
			return slices.ContainsFunc(asked.node.Load().Status().Reports, func(r Report) bool { return r.Node == wrong.id && r.OffsetMS > 9000 && r.OffsetMS < 11000 })
		})
	}
}

// TestClockSetWhileItAsks: a proof has one time, though the clock is set between two readings.
func TestClockSetWhileItAsks(t *testing.T) { simulate(t, testClockSetWhileItAsks) }

func testClockSetWhileItAsks(t *testing.T) {
	l := newCluster(t, 2)
	leader := l.leader()
	follower := l.others(leader)[0]
	l.awaitFresh(follower)
	follower.step.Store(int64(time.Hour))
	defer follower.step.Store(0)
	from := follower.elapsed()
	l.eventually("a proof that began since", func() bool { return follower.node.Load().freshest.Load().begun > from })
	if p := follower.node.Load().freshest.Load(); time.Since(p.asOf()).Abs() > ledger.MaxClockOffset {
		t.Errorf("it reads as of %s", p.asOf())
	}
}

// TestLeaderWithWrongClockProposesNothing, not even before it has handed leadership
// over. Long leases make that rare, and when it has come to it the next leader is tried.
func TestLeaderWithWrongClockProposesNothing(t *testing.T) {
	simulate(t, testLeaderWithWrongClockProposesNothing)
}

func testLeaderWithWrongClockProposesNothing(t *testing.T) {
	l := newLab(t)
	l.settings.Lease = 60 * lifecycle.Second
	l.refresh = time.Hour
	l.grow(3)
	l.restart()
	goesOn := func() bool {
		leader := l.leader()
		if _, err := leader.read(linearizable); err != nil { // hears the voters
			return false
		}
		_, err := leader.propose(t.Context(), l.joinToken())
		return err == nil
	}
	l.eventually("it refuses", func() bool {
		wrong := l.leader()
		wrong.offset.Store(int64(-10 * time.Second))
		defer wrong.offset.Store(0)
		if _, err := wrong.read(linearizable); err != nil {
			return false
		}
		_, err := wrong.propose(t.Context(), l.joinToken())
		return errors.Is(err, ledger.ErrClock)
	})
	l.eventually("it goes on", goesOn)
}

// TestLongStop: after two days without a cluster every command would lie too far
// ahead of the state's clock.
func TestLongStop(t *testing.T) { simulate(t, testLongStop) }

func testLongStop(t *testing.T) {
	l := newCluster(t, 2)
	before := l.leader().node.Load().View().Clock()
	for _, m := range l.all() {
		m.stop()
		m.offset.Store(int64(48 * time.Hour))
	}
	for _, m := range l.all() {
		m.start()
	}
	l.eventually("the clock has caught up", func() bool {
		return l.leader().node.Load().View().Clock() > before.Add(47*lifecycle.Hour)
	})
	l.write()
}
