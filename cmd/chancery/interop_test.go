//go:build extended && !clientonly && !windows

package main

import "testing"

// TestAllPages runs every page of the manual, including those that use certbot, lego and a JDK.
func TestAllPages(t *testing.T) {
	runPages(t)
}

// TestInterop runs the scripts that need a third-party server.
func TestInterop(t *testing.T) {
	liveStories(t, "testdata/interop")
}
