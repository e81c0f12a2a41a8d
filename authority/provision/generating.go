package provision

import (
	"sync/atomic"
	"time"
)

// generations tracks the calls that generate key pairs.
type generations struct {
	running atomic.Int64
	ended   atomic.Pointer[time.Time] // of the last one
}

func (g *generations) begin() { g.running.Add(1) }

func (g *generations) end() {
	g.ended.Store(new(time.Now()))
	g.running.Add(-1)
}

// GeneratingSince reports whether the key store has been generating a key pair at any time since t.
// Many devices do not sign meanwhile.
func (r *Reconciler) GeneratingSince(t time.Time) bool {
	if r.generations.running.Load() > 0 {
		return true
	}
	ended := r.generations.ended.Load()
	return ended != nil && ended.After(t)
}
