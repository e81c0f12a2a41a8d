// Package stall distinguishes a hung key store from a goroutine that is waiting for a CPU.
package stall

import "runtime"

// passes is how often Confirm goes through the run queue. A signature takes several calls into
// the library, and its goroutine may queue after each.
const passes = 10

// Confirm reports whether stalled is true, and stays true while other goroutines get to run.
//
// Go runs a goroutine that a timer wakes ahead of the run queue. Under load, a watchdog can
// therefore see a timeout although the response has arrived and only its receiver has yet to run.
// In an idle process, Confirm returns at once.
func Confirm(stalled func() bool) bool {
	for range passes {
		if !stalled() {
			return false
		}
		runtime.Gosched()
	}
	return stalled()
}
