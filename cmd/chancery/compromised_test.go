//go:build extended && !clientonly && !windows

package main

import "testing"

func TestRemoveCompromisedNode(t *testing.T) {
	liveStories(t, "testdata/compromised")
}
