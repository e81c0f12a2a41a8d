package cluster

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/state"
)

// slowRaft commits an entry a fixed time after it got it, and notes when it got it.
type slowRaft struct {
	commit time.Duration
	begun  time.Time
	mu     sync.Mutex               // groups may be applied concurrently
	got    map[string]time.Duration // since begun
}

type slowFuture struct {
	raft.ApplyFuture
	at   time.Time
	code state.Code
	err  error
}

func (f slowFuture) Error() error { time.Sleep(time.Until(f.at)); return f.err }
func (f slowFuture) Response() any {
	return state.Outcome{Code: f.code}
}

func (r *slowRaft) apply(data []byte, _ time.Duration) raft.ApplyFuture {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.got[string(data)] = now.Sub(r.begun)
	f := slowFuture{at: now.Add(r.commit), code: state.Code(data)}
	if string(data) == "refused" {
		f.err = raft.ErrNotLeader
	}
	return f
}

// gathering runs fn with a gatherer whose groups take 4 ms, in simulated time.
func gathering(t *testing.T, fn func(g *gatherer, r *slowRaft, propose func(names ...string) (answered func()))) {
	synctest.Test(t, func(t *testing.T) {
		r := &slowRaft{commit: 4 * time.Millisecond, begun: time.Now(), got: map[string]time.Duration{}}
		g := newGatherer(r.apply)
		fn(g, r, func(names ...string) func() {
			done := make(chan struct{}, len(names))
			for _, name := range names {
				g.propose(&proposal{data: []byte(name), done: func(o state.Outcome, err error) {
					if refused := name == "refused"; refused != errors.Is(err, ledger.ErrNotLeader) || !refused && string(o.Code) != name {
						t.Errorf("%s got the outcome %v, %v", name, o, err)
					}
					done <- struct{}{}
				}})
			}
			synctest.Wait()
			return func() {
				for range names {
					<-done
				}
			}
		})
	})
}

// warm lets the gatherer learn how long a group takes.
func warm(propose func(...string) func()) {
	for range 40 {
		propose("warm")()
	}
}

// TestGatherThoseWhoComeBack: whoever was answered comes back, and the next group waits for all.
func TestGatherThoseWhoComeBack(t *testing.T) {
	gathering(t, func(_ *gatherer, r *slowRaft, propose func(...string) func()) {
		warm(propose)
		propose("a1", "b1", "c1")()
		a := propose("a2")
		time.Sleep(time.Millisecond)
		b := propose("b2")
		if len(r.got) != 4 { // warm, a1, b1, c1
			t.Errorf("left before the third came back: %v", r.got)
		}
		time.Sleep(time.Millisecond)
		c := propose("c2")
		if r.got["a2"] == 0 || r.got["a2"] != r.got["b2"] || r.got["b2"] != r.got["c2"] {
			t.Errorf("did not leave together: %v", r.got)
		}
		a()
		b()
		c()
	})
}

// TestGatherDoesNotWaitLong: one who does not come back delays the others by the time that a group
// takes, once.
func TestGatherDoesNotWaitLong(t *testing.T) {
	gathering(t, func(_ *gatherer, r *slowRaft, propose func(...string) func()) {
		warm(propose)
		propose("a1", "b1")()
		from := time.Since(r.begun)
		propose("a2")()
		if waited := r.got["a2"] - from; waited < 3*time.Millisecond || waited > 5*time.Millisecond {
			t.Errorf("waited %s for the other", waited)
		}
		from = time.Since(r.begun)
		propose("a3")()
		if waited := r.got["a3"] - from; waited != 0 {
			t.Errorf("waited %s for nobody", waited)
		}
		propose("a4", "b4")()
		time.Sleep(time.Second)
		from = time.Since(r.begun)
		propose("a5")()
		if waited := r.got["a5"] - from; waited != 0 {
			t.Errorf("waited %s for one who was answered long ago", waited)
		}
	})
}

// TestGatherBesideAGroup: a proposal does not wait for the answers to others.
func TestGatherBesideAGroup(t *testing.T) {
	gathering(t, func(_ *gatherer, r *slowRaft, propose func(...string) func()) {
		warm(propose)
		a := propose("a")
		b := propose("b")
		if r.got["b"] != r.got["a"] {
			t.Errorf("b waited for a: %v", r.got)
		}
		a()
		b()
	})
}

// TestGatherOutcomes: each proposal of a group has its own outcome.
func TestGatherOutcomes(t *testing.T) {
	gathering(t, func(_ *gatherer, r *slowRaft, propose func(...string) func()) {
		propose("x", "refused", "y")()
		names := make([]string, 0, len(r.got))
		for name := range r.got {
			names = append(names, name)
		}
		slices.Sort(names)
		if want := []string{"refused", "x", "y"}; !slices.Equal(names, want) {
			t.Errorf("raft got %v instead of %v", names, want)
		}
	})
}

// TestNextGroup: another group is likely while there are several callers, and until a moment after
// their answers.
func TestNextGroup(t *testing.T) {
	gathering(t, func(g *gatherer, _ *slowRaft, propose func(...string) func()) {
		expect := func(when string, soon bool) {
			t.Helper()
			if wait := g.next(); wait > 0 != soon {
				t.Errorf("%s, the next group is expected in %s", when, wait)
			}
		}
		expect("before the first", false)
		warm(propose)
		expect("after one caller", false)
		answers := propose("a", "b")
		expect("while two wait for their answers", true)
		answers()
		expect("after their answers", true)
		time.Sleep(5 * time.Millisecond)
		expect("after they left", false)
	})
}
