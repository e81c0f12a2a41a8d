package provision

import (
	"slices"
	"sync"
	"time"
)

const (
	// generationsKept is how long a finished generation is retained. It exceeds any call that is timed.
	generationsKept = time.Minute
	// generationGap is the pause below which two generations count as one, which bounds their number.
	generationGap = 10 * time.Millisecond
)

// generations tracks the calls that generate key pairs.
type generations struct {
	mu      sync.Mutex // protects the fields below
	running int
	periods []busyPeriod // oldest first; the last has not ended while running > 0
}

// busyPeriod is a time during which at least one generation was running.
type busyPeriod struct{ began, ended time.Time }

func (g *generations) begin() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running++
	now := time.Now()
	if g.running > 1 || (len(g.periods) > 0 && now.Sub(g.periods[len(g.periods)-1].ended) < generationGap) {
		return
	}
	g.periods = slices.DeleteFunc(g.periods, func(p busyPeriod) bool { return now.Sub(p.ended) > generationsKept })
	g.periods = append(g.periods, busyPeriod{began: now})
}

func (g *generations) end() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	g.periods[len(g.periods)-1].ended = time.Now()
}

// busySince returns how much of the time from t to now was spent generating.
func (g *generations) busySince(t, now time.Time) (busy time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, p := range g.periods {
		if g.running > 0 && i == len(g.periods)-1 {
			p.ended = now
		}
		busy += max(0, min(p.ended.Sub(p.began), p.ended.Sub(t)))
	}
	return busy
}

// GeneratingSince reports whether the key store has spent a quarter or more of the time since t on
// generating key pairs. Many devices do not sign meanwhile. Shorter generations do not explain a slow
// signature, and would hide a slow device for as long as keys are being created.
func (r *Reconciler) GeneratingSince(t time.Time) bool {
	now := time.Now()
	busy := r.generations.busySince(t, now)
	return busy > 0 && busy >= now.Sub(t)/4
}
