package requesttime

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachMomentCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := new(Timer)
		timer.Start(t.Context())
		ctx := context.WithoutCancel(timer)

		time.Sleep(time.Second)
		queued, first, second := Begin(ctx, Queue), Begin(ctx, KeyStore), Begin(ctx, KeyStore)
		time.Sleep(time.Second)
		first.End()
		time.Sleep(time.Second)
		second.End()
		time.Sleep(3 * time.Second)
		queued.End()

		wait, read := Begin(ctx, Excluded), Begin(ctx, ReadPoint)
		time.Sleep(time.Minute)
		read.End()
		wait.End()

		unfinished := Begin(ctx, Commit)
		time.Sleep(4 * time.Second)
		timer.Stop()
		time.Sleep(time.Hour)
		unfinished.End()

		want := Times{Other: time.Second, KeyStore: 2 * time.Second, Queue: 3 * time.Second, Commit: 4 * time.Second, Excluded: time.Minute}
		if got := timer.Stop(); got != want || got.Total() != 10*time.Second {
			t.Errorf("got %v with a total of %v, want %v", got, got.Total(), want)
		}
	})
}

func TestRemoteWaitIsLimitedToTheRemoteTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := new(Timer)
		timer.Start(t.Context())
		time.Sleep(2 * time.Second)
		span := Begin(timer, OtherNode)
		time.Sleep(time.Second)
		span.End()
		timer.ExcludeRemoteWait(time.Hour)
		if got, want := timer.Stop(), (Times{Other: 2 * time.Second, Excluded: time.Second}); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestWithoutTimer(t *testing.T) {
	Begin(t.Context(), Commit).End()
	timer := From(t.Context())
	timer.SetID("id")
	timer.ExcludeRemoteWait(time.Second)
	if timer.Labels() != (Labels{}) || timer.Times() != (Times{}) || timer.Stop() != (Times{}) {
		t.Error("a context without a timer recorded something")
	}
}
