//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestExpectedTime: a device that works one after the other, one that does four at a time,
// and what was not seen yet.
func TestExpectedTime(t *testing.T) {
	const s = int64(time.Second)
	for name, test := range map[string]struct {
		seen map[int64]int64 // calls inside -> seconds
		want map[int64]int64 // calls ahead -> seconds
	}{
		"serial":      {map[int64]int64{1: 1, 2: 2, 3: 3, 4: 4}, map[int64]int64{0: 1, 1: 2, 3: 4, 4: 5, 11: 12}},
		"parallel":    {map[int64]int64{1: 1, 2: 1, 3: 1, 4: 1}, map[int64]int64{0: 1, 3: 1, 7: 2, 11: 3}},
		"barely seen": {map[int64]int64{1: 1}, map[int64]int64{0: 1, 3: 1}},
		"a bad time":  {map[int64]int64{1: 1, 2: 100}, map[int64]int64{1: 2}},
		"nothing":     {nil, map[int64]int64{0: 0, 50: 0}},
	} {
		p := newPaces(4)[lifecycle.ES256]
		for inside, took := range test.seen {
			p.seen(inside, 0, took*s)
		}
		for ahead, want := range test.want {
			if got := p.expected(ahead); got != time.Duration(want*s) {
				t.Errorf("%s: %d ahead: %v, want %d s", name, ahead, got, want)
			}
		}
	}
}

// TestSlowDevice: what the device has no time for is refused at once, with the time when a
// call has a chance again, and nobody leaves with his answer on the way.
func TestSlowDevice(t *testing.T) {
	tokens := newFaulty(t, "a")
	cfg := tokens.Config("a")
	cfg.Concurrency = 2
	s := open(t, cfg)
	ref := hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
	tokens.set(t, "slow.C_Sign", 50)
	hsmtest.SignAndVerify(t, s, ref, "m")
	p := s.signers.paces[ref.Alg]
	if got := p.expected(0); got < 50*time.Millisecond {
		t.Fatalf("measured %v for a call of at least 50ms", got)
	}

	// At an hour for each call, two slots finish six calls before the deadline.
	p.average[0].Store(int64(time.Hour))
	p.seenAt.Store(stamp() + int64(time.Hour)) // the measurement does not expire during the test
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour+30*time.Minute)
	defer cancel()
	const callers, admitted = 12, 6
	tokens.set(t, "hang.C_Sign", 0)
	results := make(chan error, callers)
	for range callers {
		go func() {
			_, err := s.Sign(ctx, ref, hsmtest.InputFor(ref.Alg, "m"))
			results <- err
		}()
	}
	eventually(t, "the excess calls are refused", func() bool { return len(results) >= callers-admitted })
	for range callers - admitted {
		err := <-results
		if busy, ok := errors.AsType[*hsm.Busy](err); !ok || !errors.Is(err, hsm.ErrBusy) || busy.After < 3*time.Hour || busy.After > 5*time.Hour {
			t.Errorf("excess call: %v, want Busy for 3 to 5 hours", err)
		}
	}
	tokens.clear(t, "hang.C_Sign")
	for range admitted {
		if err := <-results; err != nil {
			t.Errorf("admitted call: %v", err)
		}
	}
}
