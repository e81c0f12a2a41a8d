package daemon

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
)

func TestConnectedNodesAreProbedOnDemand(t *testing.T) {
	l := ledgertest.New(t)
	self := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")[0]
	synctest.Test(t, func(t *testing.T) {
		var status, probes atomic.Int64
		c := newConnectedNodes(self, l.View, peerProbes(func([]string) int {
			probes.Add(1)
			return int(status.Load())
		}))
		for i, step := range []struct{ status, want int }{{http.StatusOK, 1}, {http.StatusServiceUnavailable, 0}} {
			status.Store(int64(step.status))
			for range 100 {
				c.addrs()
			}
			synctest.Wait()
			if got := c.addrs(); len(got) != step.want || probes.Load() != int64(i+1) {
				t.Errorf("status %d: got %v after %d probes", step.status, got, probes.Load())
			}
			time.Sleep(time.Second)
		}
	})
}
