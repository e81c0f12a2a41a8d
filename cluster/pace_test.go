package cluster

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestTimingProfile: the profile is changed on a running cluster, there and back, while rights end.
func TestTimingProfile(t *testing.T) { simulate(t, testTimingProfile) }

func testTimingProfile(t *testing.T) {
	l := newCluster(t, 3)
	l.noReleaseBehindAFence()
	l.awaitLease(l.all()...)
	gone := []string{l.principal(), l.principal()}
	for i, c := range []struct {
		profile string
		far     bool
		longest lifecycle.Milliseconds
	}{{lifecycle.TimingWAN, true, lifecycle.DefaultLeaseWAN}, {lifecycle.TimingLocal, false, lifecycle.DefaultLease}} {
		s := l.settings
		s.Timing = c.profile
		l.must(&command.SetSettings{Settings: s})
		l.leader().fenced(l.withdraw(gone[i]))
		for _, m := range l.all() {
			n := m.node.Load()
			l.eventually(m.name+" has the timeouts of "+c.profile, func() bool { return (n.raft.ReloadableConfig().ElectionTimeout > l.timeout) == c.far })
			l.eventually(m.name+" has a lease of "+c.profile, func() bool {
				left := lifecycle.Milliseconds(n.leaseReport(n.applied(n.View())).ExpiresInMS)
				return left > c.longest/2 && left <= c.longest
			})
		}
	}
}

// TestWarmConnections: every node knows the round trips to the voters, and nobody takes the
// sender of a message that keeps a connection open for the leader.
func TestWarmConnections(t *testing.T) { simulate(t, testWarmConnections) }

func testWarmConnections(t *testing.T) {
	l := newCluster(t, 3)
	for _, m := range l.all() {
		n := m.node.Load()
		l.eventually(m.name+" has measured the others", func() bool { return len(n.RoundTrips()) == 2 })
		for _, o := range l.others(m) {
			if err := n.transport.warm(o.node.Load().serverID); err != nil {
				t.Errorf("from %s to %s: %v", m.name, o.name, err)
			}
		}
	}
	l.eventually("all follow one leader", func() bool {
		leader := l.leader()
		for _, m := range l.all() {
			if m.node.Load().Leadership().Leader != leader.id {
				return false
			}
		}
		return true
	})
}
