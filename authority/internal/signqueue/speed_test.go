package signqueue

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var (
	ecdsaKind   = Kind{Alg: lifecycle.ES256, SPKISize: 91}
	rsa2048Kind = Kind{Alg: lifecycle.RS256, SPKISize: 294}
	rsa4096Kind = Kind{Alg: lifecycle.RS256, SPKISize: 550}
)

// timedDevice is a key store whose probe takes probeTime, or is unsupported if that is 0.
type timedDevice struct {
	*Queue
	probeTime, probes atomic.Int64
}

func newTimedDevice(t *testing.T, c hsm.Config, probeTime time.Duration) *timedDevice {
	d := &timedDevice{Queue: New(c)}
	d.probeTime.Store(int64(probeTime))
	go d.Probe(t.Context(), func(ctx context.Context) (time.Duration, error) {
		d.probes.Add(1)
		took := time.Duration(d.probeTime.Load())
		if took == 0 {
			return 0, hsm.ErrUnsupported
		}
		select {
		case <-time.After(took):
		case <-ctx.Done():
		}
		return took, nil
	}, func() time.Duration { return timeout })
	return d
}

func (d *timedDevice) do(kind Kind, call func() error) {
	ticket, err := d.Admit(Request{Kind: kind, Signatures: 1, Timeout: timeout, MaxAge: timeout})
	if err != nil {
		return
	}
	defer ticket.Close()
	_ = ticket.Do(context.Background(), 1, call) // the tests look at the verdict
}

// sign makes n calls in turn, and abandons each at the age limit.
func (d *timedDevice) sign(n int, kind Kind, takes time.Duration) {
	for range n {
		d.do(kind, func() error {
			time.Sleep(min(takes, timeout))
			if takes > timeout {
				return hsm.ErrUnavailable
			}
			return nil
		})
	}
}

func TestSpeedVerdict(t *testing.T) {
	const fast, slow, late, noProbe = time.Millisecond, time.Second, 3 * time.Second, 0
	for _, c := range []struct {
		name          string
		probe         time.Duration
		load          func(*timedDevice)
		slow, failing bool
	}{
		{"fast", fast, func(d *timedDevice) { d.sign(10, ecdsaKind, fast) }, false, false},
		{"slow", slow, func(d *timedDevice) { d.sign(3, ecdsaKind, slow) }, true, false},
		{"late", late, func(d *timedDevice) { d.sign(5, ecdsaKind, late) }, true, true},
		{"late with only a large key", late, func(d *timedDevice) { d.sign(5, rsa4096Kind, late) }, true, true},
		{"one late request, and then probes", late, func(d *timedDevice) {
			d.sign(1, ecdsaKind, late)
			time.Sleep(10 * time.Second)
		}, true, true},
		{"late without a probe", noProbe, func(d *timedDevice) { d.sign(6, ecdsaKind, late) }, true, true},
		{"a short stall without a probe", noProbe, func(d *timedDevice) { d.sign(4, ecdsaKind, late) }, false, false},
		{"a stall that delays one probe", 8 * time.Second, func(d *timedDevice) { d.sign(6, ecdsaKind, late) }, false, false},
		{"one pause delays concurrent calls", fast, func(d *timedDevice) {
			var calls sync.WaitGroup
			for range initialSlots {
				calls.Go(func() { d.sign(1, ecdsaKind, slow) })
			}
			calls.Wait()
		}, false, false},
		{"one late key type", fast, func(d *timedDevice) { d.sign(20, rsa2048Kind, late) }, false, false},
		{"a late large key without a probe", noProbe, func(d *timedDevice) { d.sign(20, rsa4096Kind, late) }, false, false},
		{"a slow large key", fast, func(d *timedDevice) { d.sign(20, rsa4096Kind, slow) }, false, false},
		{"key generation", late, func(d *timedDevice) {
			d.Generating = func(time.Time) bool { return true }
			d.sign(20, ecdsaKind, late)
		}, false, false},
		{"recovered", noProbe, func(d *timedDevice) {
			d.sign(3, ecdsaKind, slow)
			d.sign(6, ecdsaKind, late)
			d.sign(1, rsa4096Kind, fast)
		}, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newTimedDevice(t, hsm.Config{}, c.probe)
				c.load(d)
				synctest.Wait()
				if got := d.Speed(); got.Slow != c.slow || got.Failing != c.failing || d.Failing() != c.failing {
					t.Errorf("got %+v, want slow %v and failing %v", got, c.slow, c.failing)
				}
			})
		})
	}
}

func TestQueueInsideDeviceIsNotSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, takes = 16, 50 * time.Millisecond
		d := newTimedDevice(t, hsm.Config{Concurrency: callers}, takes)
		engine := make(chan struct{}, 1)
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() {
				for range 20 {
					d.do(ecdsaKind, func() error {
						engine <- struct{}{}
						time.Sleep(takes)
						<-engine
						return nil
					})
				}
			})
		}
		calls.Wait()
		if got := d.Speed(); got.Slow || got.Signature > 4*takes || d.probes.Load() != 0 {
			t.Errorf("got %+v after %d probes, want about %v and none", got, d.probes.Load(), takes)
		}
	})
}

func TestVerdictWithoutTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const late = 3 * time.Second
		probed, unprobed := newTimedDevice(t, hsm.Config{}, late), newTimedDevice(t, hsm.Config{}, 0)
		probed.sign(6, ecdsaKind, late)
		unprobed.sign(6, ecdsaKind, late)
		time.Sleep(speedTTL)
		if got := unprobed.Speed(); got != (Speed{}) {
			t.Errorf("without a probe: got %+v, want an expired verdict", got)
		}
		if got := probed.Speed(); !got.Failing || got.Signature != late {
			t.Errorf("while probes are late: got %+v", got)
		}
		probed.probeTime.Store(int64(time.Millisecond))
		time.Sleep(2 * probeInterval)
		if got := probed.Speed(); got.Slow {
			t.Errorf("after the device has recovered: got %+v", got)
		}
		before := probed.probes.Load()
		time.Sleep(time.Hour)
		if n := probed.probes.Load() - before; n != 0 {
			t.Errorf("%d probes of a fast device", n)
		}
	})
}
