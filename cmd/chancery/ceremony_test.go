//go:build extended && !clientonly && !windows

package main

import "testing"

// TestCeremony takes the production layout through its ceremonies and a restore, with good and bad input.
func TestCeremony(t *testing.T) { liveStories(t, "testdata/ceremony") }

// TestSetKit has a cluster of its own, because it replaces that cluster's kit.
func TestSetKit(t *testing.T) { liveStories(t, "testdata/setkit", "--nodes", "1") }

// TestMissedKitReplacement recovers a cluster from a node that still has the former kit.
func TestMissedKitReplacement(t *testing.T) { liveStories(t, "testdata/missedkit") }
