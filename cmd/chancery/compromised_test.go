//go:build extended && !clientonly && !windows

package main

import "testing"

func TestRemoveCompromisedNode(t *testing.T) {
	liveStories(t, "testdata/compromised")
}

// The scripts of one directory share a cluster, and this one removes a node too.
func TestRemoveCompromisedNodeKeepsOwnToken(t *testing.T) {
	liveStories(t, "testdata/owntoken")
}

func TestCompromisedHolderOfExternalCA(t *testing.T) {
	liveStories(t, "testdata/externalshared", "--nodes", "4")
}
