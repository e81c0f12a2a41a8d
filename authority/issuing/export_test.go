package issuing

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

type Takeover = takeover

var NodeTLSTasks = nodeTLSTasks

func (o *takeover) Ready(tasks []Task, elapsed time.Duration) []Task {
	ready, _ := o.ready(tasks, elapsed)
	return ready
}

// FollowATest calls look at each stage of the first test of the CA corp, whose consumers app-0 and app-1
// have test identities. At the stage "ended", app-0 has lost its identity, but nothing is revoked for that yet.
func FollowATest(t *testing.T, look func(stage string, v *state.View)) {
	f := newFleet(t, 2)
	f.stock()
	look("stocked", f.ledger.View())
	f.report()
	f.settle()
	look("offered", f.ledger.View())
	f.start()
	look("completed", f.ledger.View())
	r := f.record("app-0")
	r.TestIdentity = nil
	f.asOwner(&command.UpdateConsumer{Consumer: r})
	look("ended", f.ledger.View())
}
