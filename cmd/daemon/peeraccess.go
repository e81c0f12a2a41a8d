package daemon

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/transport/peer"
)

// quarantineVerbs are the RPCs that a quarantined node may send. It may be compromised, so any
// RPC that is not listed here is denied.
var quarantineVerbs = []string{
	// It keeps replicating, and can lead while most voters are quarantined.
	verbConfirm, verbReadIndex, verbMembers, verbFence, verbUpdateBase, verbUpdateNode,
	// It reports what it has signed, lost or erased.
	"report-condition", "confirm-erased", "confirm-cleanup", "report-seal", "report-tally", "revoke-unrecorded",
	// Requests that were in flight. Apply rejects them, and revokes what was already signed.
	"issue-intents", "record-issued", "issue-certificates",
	// An anonymous client can cause these too.
	verbACME, verbRefreshIDP,
}

// authorizePeer runs before every peer RPC. Membership is checked again because a connection can
// outlive it. The handlers check whose objects a request refers to.
func (d *Daemon) authorizePeer(from peer.From, verb string) error {
	if !d.node.Member(from.Node) {
		return fmt.Errorf("node %s is not a member", from.Node.Short())
	}
	if n := d.node.View().Node(from.Node); n.Distrusted() && !slices.Contains(quarantineVerbs, verb) {
		return fmt.Errorf("node %s is quarantined; if it can be trusted again: chancery node quarantine %s --release", n.Name, n.Name)
	}
	return nil
}
