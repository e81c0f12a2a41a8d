package provision

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyLongGenerationsExplainASlowSignature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reconciler
		generate := func(times int, each, pause time.Duration) {
			for range times {
				r.generations.begin()
				time.Sleep(each)
				r.generations.end()
				time.Sleep(pause)
			}
		}
		check := func(what string, want bool, during func()) {
			t.Helper()
			began := time.Now()
			during()
			if got := r.GeneratingSince(began); got != want {
				t.Errorf("%s: got %v, want %v", what, got, want)
			}
		}
		check("one long generation", true, func() { generate(1, 2*time.Second, time.Second) })
		check("none, after a long one", false, func() { time.Sleep(time.Second) })
		check("a few short ones", false, func() { generate(3, 5*time.Millisecond, time.Second) })
		check("many short ones", true, func() { generate(40, 50*time.Millisecond, 20*time.Millisecond) })

		check("one that has just begun", false, func() {
			time.Sleep(3 * time.Second)
			r.generations.begin()
			time.Sleep(time.Millisecond)
		})
		time.Sleep(2 * generationsKept)
		check("one that outlasts another", true, func() { generate(1, time.Millisecond, time.Second) })
		r.generations.end()
	})
}
