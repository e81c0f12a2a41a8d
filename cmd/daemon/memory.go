package daemon

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"time"
)

// ballastBytes are allocated and never used, so they need address space and no memory. The
// garbage collector runs when the heap has doubled. A node uses only a few MiB, so without
// the ballast the collector would run many times a second under load.
const ballastBytes = 32 << 20

// tuneGC collects garbage sooner while thousands of connections are open, each of which has goroutines.
// Their buffers are most of the heap then, and the default would double them. GOGC takes precedence.
func tuneGC(ctx context.Context) {
	const many, defaultPercent, lowPercent = 2000, 100, 33
	if os.Getenv("GOGC") != "" {
		return
	}
	for current := defaultPercent; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(5 * time.Second):
		}
		percent := defaultPercent
		if runtime.NumGoroutine() > many {
			percent = lowPercent
		}
		if percent != current { // the call stops the world
			current = percent
			debug.SetGCPercent(percent)
		}
	}
}
