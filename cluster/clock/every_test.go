package clock

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEveryTicksAtMultiplesOfInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // a whole second
		time.Sleep(30 * time.Millisecond)
		var got []int64
		for range Every(t.Context(), 100*time.Millisecond) {
			if got = append(got, time.Since(start).Milliseconds()); len(got) == 3 {
				break
			}
		}
		if want := []int64{100, 200, 300}; !slices.Equal(got, want) {
			t.Errorf("ticks at %v ms, want %v", got, want)
		}
	})
}
