package syncmeter

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// volume is a probed Meter whose syncs take a settable time.
type volume struct {
	*Meter
	delay  atomic.Int64
	full   atomic.Bool
	probes atomic.Int64
}

func withVolume(t *testing.T, delay time.Duration, test func(*testing.T, *volume)) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		v := &volume{Meter: New(func() time.Duration { return time.Since(start) }, func(time.Duration) {})}
		v.delay.Store(int64(delay))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			v.Probe(ctx, func() error {
				v.probes.Add(1)
				if v.full.Load() {
					return errors.New("no space")
				}
				time.Sleep(time.Duration(v.delay.Load()))
				return nil
			})
		}()
		defer func() {
			cancel()
			<-done
		}()
		time.Sleep(time.Minute)
		test(t, v)
	})
}

func (v *volume) sync(took time.Duration) {
	end := v.Begin(1)
	time.Sleep(took)
	end(true)
}

// stays fails unless the verdict is want throughout a period.
func (v *volume) stays(t *testing.T, want Verdict, period time.Duration) {
	t.Helper()
	for range period / (100 * time.Millisecond) {
		if got := v.Read(); got.Verdict != want {
			t.Fatalf("got %+v, want verdict %d", got, want)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func TestHealthyVolumeIsProbedOnce(t *testing.T) {
	withVolume(t, time.Millisecond, func(t *testing.T, v *volume) {
		v.stays(t, Fine, 10*time.Minute)
		if got := v.Read(); v.probes.Load() != 1 || got.Typical != time.Millisecond {
			t.Errorf("%d probes, %+v", v.probes.Load(), got)
		}
		v.Recheck()
		time.Sleep(time.Minute)
		if got := v.probes.Load(); got != 2 {
			t.Errorf("%d probes after Recheck, want 2", got)
		}
	})
}

func TestOneStallIsNotSlow(t *testing.T) {
	withVolume(t, time.Millisecond, func(t *testing.T, v *volume) {
		for range window {
			go v.sync(8 * time.Second)
		}
		v.stays(t, Fine, time.Minute)
		if v.Read().Suspect {
			t.Error("no probe has cleared the suspicion")
		}
	})
}

func TestShortBurstIsNotSlow(t *testing.T) {
	withVolume(t, time.Millisecond, func(t *testing.T, v *volume) {
		go func() {
			for _, ms := range []time.Duration{300, 300, 300, 300, 1, 1, 1} {
				v.sync(ms * time.Millisecond)
			}
		}()
		v.stays(t, Fine, time.Minute)
	})
}

func TestVerdictFollowsIdleVolume(t *testing.T) {
	withVolume(t, time.Millisecond, func(t *testing.T, v *volume) {
		v.delay.Store(int64(2 * time.Second))
		v.sync(2 * time.Second)
		for _, step := range []struct {
			ms   time.Duration
			want Verdict
		}{{2000, Failing}, {800, Failing}, {400, Slow}, {200, Slow}, {800, Slow}, {100, Fine}} {
			v.delay.Store(int64(step.ms * time.Millisecond))
			time.Sleep(15 * time.Second)
			v.stays(t, step.want, 3*time.Minute)
		}
		before := v.probes.Load()
		time.Sleep(time.Hour)
		if after := v.probes.Load(); after != before {
			t.Errorf("%d probes after the recovery", after-before)
		}
	})
}

func TestVolumeThatStartsSlow(t *testing.T) {
	withVolume(t, 2*time.Second, func(t *testing.T, v *volume) { v.stays(t, Failing, time.Minute) })
}

func TestSyncInProgress(t *testing.T) {
	withVolume(t, time.Millisecond, func(t *testing.T, v *volume) {
		end := v.Begin(1)
		v.stays(t, Fine, hungAfter)
		v.stays(t, Failing, 2*time.Minute)
		end(true)

		v.sync(4 * time.Second)
		defer v.Begin(1)(true)
		v.stays(t, Fine, SlowAt+settle)
		time.Sleep(time.Second)
		v.stays(t, Failing, time.Second)
	})
}

func TestVerdictExpiresIfProbesFail(t *testing.T) {
	withVolume(t, 2*time.Second, func(t *testing.T, v *volume) {
		v.full.Store(true)
		time.Sleep(2 * staleAt)
		if got := v.Read(); got != (Reading{}) {
			t.Errorf("got %+v, want an unknown time", got)
		}
	})
}

func TestSyncFileLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	if err := SyncFile(dir); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}
