package acme

import (
	"maps"
	"sync"
	"time"
)

// Limits on challenge validations per account and minute. Clients answer all challenges of an order
// at once, so the total has room for several orders of the largest size.
const (
	maxFailedValidations = 10
	maxValidations       = 300
)

// limiter counts events per account over the last minute.
type limiter struct {
	mu    sync.Mutex
	done  map[string][]time.Time // oldest first; guarded by mu, as is swept
	swept time.Time
}

func lastMinute(list []time.Time, now time.Time) []time.Time {
	for len(list) > 0 && now.Sub(list[0]) >= time.Minute {
		list = list[1:]
	}
	return list
}

// take records an event and reports true, unless the account has reached the limit.
func (l *limiter) take(account string, now time.Time, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.swept) >= time.Minute {
		maps.DeleteFunc(l.done, func(_ string, list []time.Time) bool { return len(lastMinute(list, now)) == 0 })
		l.swept = now
	}
	list := lastMinute(l.done[account], now)
	if len(list) >= limit {
		return false
	}
	if l.done == nil {
		l.done = map[string][]time.Time{}
	}
	l.done[account] = append(list, now)
	return true
}

func (l *limiter) count(account string, now time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(lastMinute(l.done[account], now))
}
