//go:build extended && !clientonly && !windows

package main

import "testing"

// TestStatus has a cluster of its own, because status reports the keys of every script.
func TestStatus(t *testing.T) {
	liveStories(t, "testdata/status")
}
