// Package cpu sizes a node's use of the machine's processors.
package cpu

import (
	"os"
	"runtime"
)

// count is GOMAXPROCS before AddSpareProcs.
var count = runtime.GOMAXPROCS(0)

// Half returns half of the processors, and at least one. It limits work that anyone may request.
func Half() int { return max(1, count/2) }

// AddSpareProcs raises GOMAXPROCS on a small machine. A goroutine in fdatasync keeps its scheduler
// slot until the runtime notices, and the audit journal and the Raft log sync almost constantly. With
// two processors, that left one idle for much of the time.
func AddSpareProcs() {
	if n := withSpares(count, runtime.NumCPU(), os.Getenv("GOMAXPROCS")); n != count {
		runtime.GOMAXPROCS(n)
	}
}

// withSpares respects the operator's setting, and a container's CPU limit, which more threads would
// exhaust in bursts.
func withSpares(procs, processors int, setting string) int {
	const syncers, enough = 2, 4
	if setting != "" || procs != processors || procs >= enough {
		return procs
	}
	return procs + syncers
}
