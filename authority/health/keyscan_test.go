package health_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestManyWarningsHideNoOtherCode(t *testing.T) {
	w := newWorld(t)
	for i := range 2000 {
		w.planKey(lifecycle.KeyID(fmt.Sprint("a", i)))
	}
	w.activeKey(0, 1, 2)
	w.loseKeyPair(1)
	if found := w.findings("instance_lost"); len(found) != 1 {
		t.Errorf("got %+v, want the lost key pair of ci", found)
	}
}
