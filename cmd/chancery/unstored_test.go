//go:build !clientonly && !windows

package main

import "testing"

// TestUnstored needs its own cluster, because profiles apply to all issuers.
func TestUnstored(t *testing.T) {
	liveStories(t, "testdata/unstored")
}
