//go:build extended && !clientonly && !windows

package main

import "testing"

// TestAllPages runs the pages that TestPages omits, which use certbot, lego, Python and a JDK.
func TestAllPages(t *testing.T) {
	runPages(t, needsClients)
}

// TestInterop runs the scripts that need a third-party server.
func TestInterop(t *testing.T) {
	liveStories(t, "testdata/interop")
}
