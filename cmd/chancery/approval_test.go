//go:build !clientonly && !windows

package main

import "testing"

// TestApprovals runs the stories of four eyes. Approval rules bind the whole cluster,
// so they have one of their own, of a single node.
func TestApprovals(t *testing.T) {
	liveStories(t, "testdata/approvals", "--nodes", "1")
}

func TestBlockedProposals(t *testing.T) {
	liveStories(t, "testdata/blocked", "--nodes", "1")
}

func TestApprovedSecrets(t *testing.T) {
	liveStories(t, "testdata/approvedsecrets", "--nodes", "1")
}

func TestApprovedKit(t *testing.T) {
	liveStories(t, "testdata/approvedkit", "--nodes", "1")
}

func TestChangeSet(t *testing.T) {
	liveStories(t, "testdata/changeset", "--nodes", "1")
}

func TestApprovedReport(t *testing.T) {
	liveStories(t, "testdata/approvedreport", "--nodes", "1")
}
