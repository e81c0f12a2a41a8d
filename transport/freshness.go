package transport

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// Reader reads the ledger for callers who may ask for any position. It limits the number of
// requests that wait.
type Reader struct {
	Ledger  ledger.Ledger
	waiting atomic.Int64
}

const maxWaiting = 1024 // requests that wait for a position at the same time

// ParseFreshness reads the request headers that select a consistency level. linearizable says
// whether this listener offers it.
func ParseFreshness(h http.Header, linearizable bool) (f ledger.Freshness, err error) {
	if v := h[wire.HeaderConsistency]; len(v) > 0 {
		if len(v) > 1 {
			return f, wire.Errorf(wire.Invalid, "%s is given twice", wire.HeaderConsistency)
		}
		if err := parseLevel(&f, v[0]); err != nil {
			return f, err
		}
		if f.Level == ledger.Linearizable && !linearizable {
			return f, wire.Errorf(wire.Invalid, "%s: linearizable reads are for callers with an identity", wire.HeaderConsistency).
				WithHint("ask the API listener (port 7600 by default), or for bounded")
		}
	}
	if f.MinIndex, err = number(h, wire.HeaderMinIndex); err != nil {
		return f, err
	}
	f.MinEpoch, err = number(h, wire.HeaderMinEpoch)
	return f, err
}

// CheckEpoch returns ledger.ErrEpoch if the request's position belongs to another epoch than v,
// unless the recovery kept that position. With allowLost, only a later epoch is an error.
func CheckEpoch(h http.Header, v *state.View, allowLost bool) error {
	epoch, err := number(h, wire.HeaderMinEpoch)
	if err != nil || epoch == 0 || epoch == v.Position().Epoch || allowLost && epoch < v.Position().Epoch {
		return err
	}
	index, err := number(h, wire.HeaderMinIndex)
	if c := v.Cluster(); err != nil || c != nil && c.Recovery.Includes(epoch, index) {
		return err
	}
	return ledger.ErrEpoch
}

// parseLevel reads stale, bounded, bounded=2s or linearizable.
func parseLevel(f *ledger.Freshness, s string) (err error) {
	level, bound, given := strings.Cut(s, "=")
	switch level {
	case wire.Bounded:
		if given {
			f.Within, err = parseBound(bound)
		}
		return err
	case wire.Stale:
		f.Level = ledger.Stale
	case wire.Linearizable:
		f.Level = ledger.Linearizable
	case "at_least":
		return wire.Errorf(wire.Invalid, "%s: at_least is asked for with %s", wire.HeaderConsistency, wire.HeaderMinIndex).
			WithHint("send %s, and %s with the epoch it belongs to", wire.HeaderMinIndex, wire.HeaderMinEpoch)
	default:
		return wire.Errorf(wire.Invalid, "%s %.40q: choose stale, bounded, bounded=2s or linearizable", wire.HeaderConsistency, s)
	}
	if given {
		return wire.Errorf(wire.Invalid, "%s %.40q: only bounded takes a length of time", wire.HeaderConsistency, s)
	}
	return nil
}

func parseBound(s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	why := ""
	switch {
	case err != nil:
		why = "it is no length of time"
	case d < 0:
		why = "it is negative"
	case d < time.Millisecond:
		why = "no state is that new: the least is 1ms, and linearizable sees everything that was acknowledged"
	case d > wire.MaxBound:
		why = fmt.Sprintf("nothing older than %s is called good: ask for stale, which never says good", wire.MaxBound)
	default:
		return d, nil
	}
	return 0, wire.Errorf(wire.Invalid, "%s: bounded=%.40s: %s", wire.HeaderConsistency, s, why).WithHint("write it like bounded=2s")
}

func number(h http.Header, name string) (uint64, error) {
	v := h[name]
	if len(v) == 0 {
		return 0, nil
	}
	n, err := strconv.ParseUint(v[0], 10, 64)
	if err != nil || len(v) > 1 {
		return 0, wire.Errorf(wire.Invalid, "%s is one whole number, not %q", name, v)
	}
	return n, nil
}

// Read returns a snapshot that is as fresh as requested. It fails if too many requests wait
// already.
func (r *Reader) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	if f.MinIndex > r.Ledger.View().Position().Index {
		defer admission.Resume(ctx)
		defer r.waiting.Add(-1)
		if r.waiting.Add(1) > maxWaiting {
			return ledger.Snapshot{}, ledger.ErrBusy
		}
	}
	return r.Ledger.Read(ctx, f)
}
