package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestWindow: a longer link has more requests on their way, and the end of a pipeline ends the wait.
func TestWindow(t *testing.T) { synctest.Test(t, testWindow) }

func testWindow(t *testing.T) {
	w := newWindow()
	fill := func(want int) chan error {
		t.Helper()
		for w.open < want {
			if err := w.enter(); err != nil {
				t.Fatal(err)
			}
		}
		next := make(chan error, 1)
		go func() { next <- w.enter() }()
		select {
		case err := <-next:
			t.Fatalf("request %d does not wait: %v", want+1, err)
		case <-time.After(20 * time.Millisecond): // it would have gone through by now
		}
		return next
	}
	next := fill(inFlight)
	w.leave(time.Now().Add(-100 * time.Millisecond)) // sent so long ago
	if err := <-next; err != nil {
		t.Fatal(err)
	}
	next = fill(11 * inFlight)
	w.close()
	if err := <-next; !errors.Is(err, raft.ErrPipelineShutdown) {
		t.Errorf("after the end: %v", err)
	}
}
