package acme

import (
	"maps"
	"sync"
	"time"
)

// perMinute is how many challenges an account may try: more than any client needs.
const (
	perMinute = 10
	minute    = time.Minute
)

// limiter counts what somebody has done in the last minute.
type limiter struct {
	mu    sync.Mutex
	done  map[string][]time.Time // the oldest first; guarded by mu, as is swept
	swept time.Time
}

// take reports whether somebody may do one more.
func (l *limiter) take(who string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	recent := func(list []time.Time) []time.Time {
		for len(list) > 0 && now.Sub(list[0]) >= minute {
			list = list[1:]
		}
		return list
	}
	if now.Sub(l.swept) >= minute {
		maps.DeleteFunc(l.done, func(_ string, list []time.Time) bool { return len(recent(list)) == 0 })
		l.swept = now
	}
	list := recent(l.done[who])
	if len(list) >= perMinute {
		return false
	}
	if l.done == nil {
		l.done = map[string][]time.Time{}
	}
	l.done[who] = append(list, now)
	return true
}
