package admission

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestKeyedQueuesAreIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := NewKeyed(1, time.Second)
		acquire := func(key string) func() {
			t.Helper()
			release, err := k.Acquire(t.Context(), key)
			if err != nil {
				t.Fatalf("Acquire(%q): %v", key, err)
			}
			return release
		}
		release := acquire("a")
		acquire("b")()
		if _, err := k.Acquire(t.Context(), "a"); !errors.Is(err, ErrBusy) {
			t.Errorf("Acquire of a full queue = %v, want ErrBusy", err)
		}
		time.AfterFunc(time.Millisecond, func() {
			if n := k.Waiting("a"); n != 1 {
				t.Errorf("%d callers wait, want 1", n)
			}
			release()
		})
		acquire("a")()
		synctest.Wait()
		if len(k.queues) != 0 {
			t.Errorf("%d unused queues remain", len(k.queues))
		}
	})
}
