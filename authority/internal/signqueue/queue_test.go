package signqueue

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

const timeout = 2 * time.Second

// fakeDevice signs on a fake clock.
type fakeDevice struct {
	*Queue
	engines                chan struct{}
	signs                  atomic.Int64 // time.Duration
	roundTrip              func() time.Duration
	luckyOneIn             int64 // calls; 0 = all wait for an engine
	calls, signed, expired atomic.Int64
}

type timing struct {
	engines          int
	signs, roundTrip time.Duration
}

var timings = map[string]timing{
	"USB":       {1, 50 * time.Millisecond, 0},
	"smartcard": {1, 800 * time.Millisecond, 0},
	"network":   {4, 20 * time.Millisecond, 10 * time.Millisecond},
	"cloud":     {32, 20 * time.Millisecond, 10 * time.Millisecond},
}

func (tm timing) rate() float64 { return float64(tm.engines) / tm.signs.Seconds() }

func newFakeDevice(c hsm.Config, tm timing) *fakeDevice {
	d := &fakeDevice{Queue: New(c), engines: make(chan struct{}, tm.engines), roundTrip: func() time.Duration { return tm.roundTrip }}
	d.signs.Store(int64(tm.signs))
	return d
}

func (d *fakeDevice) call() error {
	time.Sleep(d.roundTrip())
	if d.luckyOneIn == 0 || d.calls.Add(1)%d.luckyOneIn != 0 {
		d.engines <- struct{}{}
		defer func() { <-d.engines }()
	}
	time.Sleep(time.Duration(d.signs.Load()))
	return nil
}

func (d *fakeDevice) sign(ctx context.Context, r Request) (took time.Duration, err error) {
	began := time.Now()
	r.Signatures, r.Timeout = 1, timeout
	ticket, err := d.Admit(r)
	if err != nil {
		return 0, err
	}
	defer ticket.Close()
	if err := ticket.Do(ctx, 1, d.call); err != nil {
		d.expired.Add(1)
		return 0, err
	}
	if took = time.Since(began); took < timeout {
		d.signed.Add(1)
	}
	return took, nil
}

// signWithRetries returns how long it took to get a signature.
func (d *fakeDevice) signWithRetries(ctx context.Context, r Request) time.Duration {
	began := time.Now()
	for ; time.Since(began) < time.Minute; time.Sleep(200 * time.Millisecond) {
		if took, err := d.sign(ctx, r); err == nil && took < timeout {
			break
		}
	}
	return time.Since(began)
}

// flood sends requests of one principal at a rate, until stop is called.
func (d *fakeDevice) flood(ctx context.Context, rate float64) (stop func()) {
	flooding, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; flooding.Err() == nil; time.Sleep(time.Duration(float64(time.Second) / rate)) {
			wg.Go(func() { _, _ = d.sign(ctx, Request{Principal: "bulk"}) }) // sign counts the results
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (d *fakeDevice) checkEmpty(t *testing.T) {
	t.Helper()
	if d.pending != 0 || d.waiting != 0 || d.device.running != 0 || len(d.flows) != 0 || d.turns.Len() != 0 {
		t.Errorf("left over: %d pending, %d waiting, %d running, %d flows, %d turns", d.pending, d.waiting, d.device.running, len(d.flows), d.turns.Len())
	}
}

func TestOverload(t *testing.T) {
	for name, tm := range timings {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFakeDevice(hsm.Config{}, tm)
				stop := d.flood(t.Context(), 3.07*tm.rate())
				length := max(4*time.Second, 100*tm.signs)
				time.Sleep(length)
				signed, expired, busy := d.signed.Load(), d.expired.Load(), d.Stats().Busy
				time.Sleep(length)
				signed, expired, busy = d.signed.Load()-signed, d.expired.Load()-expired, d.Stats().Busy-busy
				if share := float64(signed) / length.Seconds() / tm.rate(); share < 0.95 {
					t.Errorf("%.2f of the device's rate arrived in time, with %d slots", share, d.Stats().Slots)
				}
				if used := busy.Seconds() / length.Seconds(); used < 0.85 || used > 1.05 {
					t.Errorf("utilization %.2f, want about 1", used)
				}
				if expired > signed/10 {
					t.Errorf("%d requests were admitted and then rejected, and %d signed", expired, signed)
				}
				for range 10 {
					for _, r := range []Request{{Principal: "second"}, {Urgent: true}} {
						if took, limit := d.signWithRetries(t.Context(), r), 5*(tm.signs+tm.roundTrip); took > limit {
							t.Errorf("%+v took %v, want at most %v", r, took, limit)
						}
						time.Sleep(tm.signs * 7 / 5)
					}
				}
				stop()
				d.checkEmpty(t)
			})
		})
	}
}

// A device that serves some calls out of turn must not seem to have room for more.
func TestUnfairDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{}, timings["network"])
		d.luckyOneIn = 20
		defer d.flood(t.Context(), 600)()
		time.Sleep(10 * time.Second)
		if slots := d.Stats().Slots; slots < 6 || slots > 15 {
			t.Errorf("%d slots, where 6 calls keep the device busy", slots)
		}
	})
}

func TestRejectionIsImmediate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{}, timings["USB"])
		if _, err := d.sign(t.Context(), Request{}); err != nil {
			t.Fatal(err)
		}
		admit := func(r Request) error {
			r.Signatures = 1
			_, err := d.Admit(r)
			return err
		}
		for range 21 { // the last waits for one second
			if err := admit(Request{Principal: "bulk", Timeout: time.Minute}); err != nil {
				t.Fatal(err)
			}
		}
		err := admit(Request{Principal: "bulk", Timeout: time.Minute})
		if busy, ok := errors.AsType[*hsm.Busy](err); !ok || busy.After != 1050*time.Millisecond || !errors.Is(err, ErrNotSent) {
			t.Errorf("beyond a second of work: %v", err)
		}
		if err := admit(Request{Principal: "hurried", Timeout: 80 * time.Millisecond}); !errors.Is(err, hsm.ErrBusy) {
			t.Errorf("without time for one other signature: %v", err)
		}
		if err := errors.Join(admit(Request{Principal: "second", Timeout: timeout}), admit(Request{Principal: "bulk", Urgent: true})); err != nil {
			t.Errorf("another principal, or urgent work: %v", err)
		}
	})
}

func TestDeviceChangesSpeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{}, timing{engines: 4, signs: 20 * time.Millisecond})
		defer d.flood(t.Context(), 400)()
		for _, signs := range []time.Duration{200 * time.Millisecond, 20 * time.Millisecond} {
			time.Sleep(time.Second)
			d.signs.Store(int64(signs))
			time.Sleep(15 * time.Second)
			before := d.signed.Load()
			time.Sleep(2 * time.Second)
			if got, want := d.signed.Load()-before, int64(4*2*time.Second/signs); got < want*9/10 {
				t.Errorf("at %v a signature: %d in two seconds, want %d", signs, got, want)
			}
		}
	})
}

// A round trip that grows or varies must not be mistaken for a queue inside the device.
func TestRoundTripVaries(t *testing.T) {
	for name, roundTripMS := range map[string]func(call int64) int64{
		"grows":  func(call int64) int64 { return 10 + 45*min(call/400, 1) },
		"varies": func(call int64) int64 { return call * 31 % 81 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newFakeDevice(hsm.Config{}, timings["network"])
				var calls atomic.Int64
				d.roundTrip = func() time.Duration { return time.Duration(roundTripMS(calls.Add(1)-1)) * time.Millisecond }
				defer d.flood(t.Context(), 250)()
				time.Sleep(2 * time.Minute)
				before := d.signed.Load()
				time.Sleep(10 * time.Second)
				if got := d.signed.Load() - before; got < 1700 {
					t.Errorf("%d of 2000 signatures in ten seconds, with %d slots", got, d.Stats().Slots)
				}
			})
		})
	}
}

func TestExplicitSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{Concurrency: 8, QueueMax: 2}, timings["USB"])
		var wg sync.WaitGroup
		for range 13 {
			wg.Go(func() { _, _ = d.sign(t.Context(), Request{}) }) // sign counts the results
		}
		wg.Wait()
		if d.signed.Load() != 10 || d.Stats().Rejected != 3 {
			t.Errorf("%d signed and %d rejected, want 10 and 3", d.signed.Load(), d.Stats().Rejected)
		}
		stop := d.flood(t.Context(), 100)
		time.Sleep(10 * time.Second)
		if slots := d.Stats().Slots; slots < 8 {
			t.Errorf("%d slots with concurrency 8", slots)
		}
		stop()
		d.checkEmpty(t)
	})
}

func TestFullQueueAdmitsAnotherPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{Concurrency: 1, QueueMax: 2}, timings["USB"])
		defer d.flood(t.Context(), 1000)()
		time.Sleep(time.Second + 25*time.Millisecond)
		if _, err := d.sign(t.Context(), Request{Principal: "second"}); err != nil {
			t.Error(err)
		}
	})
}

// One slow signature must not make the queue reject others, of its own kind or another.
func TestSlowSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, rsa := newFakeDevice(hsm.Config{}, timing{engines: 1, signs: 1850 * time.Millisecond}), Kind{SPKISize: 550}
		for _, kind := range []Kind{rsa, {}} {
			if _, err := d.sign(t.Context(), Request{Kind: kind}); err != nil {
				t.Fatal(err)
			}
			d.signs.Store(int64(50 * time.Millisecond))
		}
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				if _, err := d.sign(t.Context(), Request{}); err != nil {
					t.Errorf("the other kind: %v", err)
				}
			})
		}
		wg.Wait()
		defer d.flood(t.Context(), 40)()
		time.Sleep(estimateTTL)
		if _, err := d.sign(t.Context(), Request{Principal: "second", Kind: rsa}); err != nil {
			t.Errorf("the same kind, later: %v", err)
		}
	})
}

func TestCallerLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{}, timings["USB"])
		var wg sync.WaitGroup
		for range initialSlots {
			wg.Go(func() { _, _ = d.sign(t.Context(), Request{}) }) // sign counts the results
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := d.sign(ctx, Request{}); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNotSent) {
			t.Errorf("got %v", err)
		}
		wg.Wait()
		if calls := d.Stats().Calls; calls != initialSlots {
			t.Errorf("%d calls, want %d", calls, initialSlots)
		}
		d.checkEmpty(t)
	})
}

// A batch that is too large stops early, so that its finished part can still be released.
func TestBatchStopsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := newFakeDevice(hsm.Config{}, timings["USB"]), time.Now()
		ticket, err := d.Admit(Request{Signatures: 100, Timeout: timeout})
		if err != nil {
			t.Fatal(err)
		}
		signed := 0
		for range 100 {
			if ticket.Do(t.Context(), 1, d.call) == nil {
				signed++
			}
		}
		ticket.Close()
		if signed != 35 || time.Since(began) >= timeout {
			t.Errorf("%d signatures in %v, want 35", signed, time.Since(began))
		}
		d.checkEmpty(t)
	})
}

func TestSaturated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeDevice(hsm.Config{}, timings["USB"])
		for _, step := range []struct {
			rate   float64
			length time.Duration
			want   bool
		}{{15, 70 * time.Second, false}, {30, 50 * time.Second, false}, {30, 20 * time.Second, true}, {1, 10 * time.Second, false}} {
			stop := d.flood(t.Context(), step.rate)
			time.Sleep(step.length)
			if got := d.Stats().Saturated; got != step.want {
				t.Errorf("after %v at %v requests a second: saturated is %t", step.length, step.rate, got)
			}
			stop()
		}
	})
}
