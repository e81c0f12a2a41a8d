//go:build !clientonly && !windows

package main

import "testing"

// TestPrincipalNames has its own cluster, because it requires signed changes and approvals.
func TestPrincipalNames(t *testing.T) {
	liveStories(t, "testdata/principalnames", "--nodes", "1")
}

// TestNameHints has its own cluster, because the approval rules of TestPrincipalNames would block it.
func TestNameHints(t *testing.T) {
	liveStories(t, "testdata/namehints", "--nodes", "1")
}
