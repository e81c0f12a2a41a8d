package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
)

func TestCheckCaughtUp(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		m := l.others(leader)[0]
		expect := func(situation, want string) {
			t.Helper()
			if err := m.node.Load().CheckCaughtUp(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", situation, err, want)
			}
		}
		l.awaitFresh(m)
		expect("up to date", "")

		l.network.cut(entryPath, leader, m)
		l.writeAmong(l.others(m)...)
		time.Sleep(ledger.DefaultBound + l.timeout)
		expect("falling behind", "catching up")

		l.network.isolate(m, true)
		time.Sleep(4 * l.timeout)
		expect("without a quorum", "")

		m.stop()
		m.start()
		expect("just started", "looking for a leader")
		time.Sleep(silenceTimeout + 4*l.timeout)
		expect("restarted without a quorum", "")

		l.network.isolate(m, false)
		l.eventually("a leader", func() bool { return m.node.Load().Leadership().Leader != "" })
		expect("restarted behind the leader", "catching up")
	})
}

func TestRestartedNodeWaitsForLeaderOfItsPeers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		m, third := l.others(leader)[0], l.others(leader)[1]
		l.awaitFresh(third)
		restartBeyondReach := func() *Node {
			t.Helper()
			m.stop()
			l.network.cut(bothPaths, leader, m) // as if the leader dialed a former address
			m.start()
			n := m.node.Load()
			for range 100 {
				if n.CheckCaughtUp() == nil || n.CheckSynced() == nil {
					t.Fatal("the node is ready before the leader has reached it")
				}
				time.Sleep(ledger.DefaultBound / 20)
			}
			return n
		}

		n := restartBeyondReach()
		l.network.heal()
		<-n.Synced()
		if err := n.CheckCaughtUp(); err != nil {
			t.Errorf("after catching up: %v", err)
		}

		n = restartBeyondReach()
		time.Sleep(syncTimeout)
		if ready, synced := n.CheckCaughtUp(), n.CheckSynced(); ready == nil || synced != nil {
			t.Errorf("after minutes, the node should be unready (%v), but serve its CRLs (%v)", ready, synced)
		}
		l.network.split([]*member{third}, []*member{m})
		leader.stop()
		time.Sleep(3 * ledger.DefaultBound)
		if err := n.CheckCaughtUp(); err != nil {
			t.Errorf("without a leader: %v", err)
		}
	})
}

func TestRestartedNodeWaitsForSilentPeers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		m := l.others(l.leader())[0]
		l.awaitFresh(m)
		m.stop()
		l.network.split([]*member{m}, l.others(m))
		m.start()
		n := m.node.Load()
		time.Sleep(silenceTimeout - time.Second)
		if n.CheckCaughtUp() == nil || n.CheckSynced() == nil {
			t.Error("the node is ready, although its peers may have a leader")
		}
		time.Sleep(ledger.DefaultBound)
		if err := n.CheckCaughtUp(); err != nil {
			t.Errorf("after the timeout: %v", err)
		}
	})
}
