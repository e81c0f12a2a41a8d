package stall

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestQueuedGoroutineIsNotStalled(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the receiver has to wait for this goroutine
	var received atomic.Bool
	go received.Store(true)
	if Confirm(func() bool { return !received.Load() }) {
		t.Error("a goroutine that was waiting for a CPU counts as stalled")
	}
}

func TestStallIsConfirmedUnderLoad(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for range 100 {
		go func() {
			for t.Context().Err() == nil {
				runtime.Gosched()
			}
		}()
	}
	if !Confirm(func() bool { return true }) {
		t.Error("load hid a stall")
	}
}
