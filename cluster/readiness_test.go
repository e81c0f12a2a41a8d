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
		time.Sleep(4 * l.timeout)
		expect("restarted without a quorum", "")

		l.network.isolate(m, false)
		l.eventually("a leader", func() bool { return m.node.Load().Leadership().Leader != "" })
		expect("restarted behind the leader", "catching up")
	})
}
