//go:build extended && !clientonly && !windows

package main

import "testing"

// TestDefaultCustody has its own cluster, because it stops a node.
func TestDefaultCustody(t *testing.T) { liveStories(t, "testdata/defaultcustody") }

// TestUnsharedFormerVersion has its own cluster, because it judges the cluster's status.
func TestUnsharedFormerVersion(t *testing.T) { liveStories(t, "testdata/formerversion") }
