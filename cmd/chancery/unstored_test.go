//go:build !clientonly && !windows

package main

import "testing"

// TestUnstored needs its own cluster, because profiles apply to all issuers.
func TestUnstored(t *testing.T) {
	liveStories(t, "testdata/unstored")
}

// TestNamesakes has its own cluster, because its unstored profile adds warnings to other scripts' output.
func TestNamesakes(t *testing.T) {
	liveStories(t, "testdata/namesakes", "--nodes", "1")
}
