package operation

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// Levels lists every level that an operation can reach.
var Levels = []string{
	wire.Committed, wire.Approved, wire.Prepared, wire.Published, wire.Activated,
	wire.Fenced, wire.Settled, wire.AllConfirmed, wire.Destroyed, wire.Tested,
}

var levelMeanings = map[string]string{
	wire.Committed:    "a majority of the voting nodes has stored the change",
	wire.Approved:     "the change has been approved, if it needs approval, and has been applied",
	wire.Prepared:     "the new key pairs exist",
	wire.Published:    "nodes serve the updated public keys or CRLs",
	wire.Activated:    "the new version is signing, or waits only for its CA certificate",
	wire.Fenced:       "all reachable nodes enforce the change, and unreachable nodes have lost their permission to sign",
	wire.Settled:      "signing requests that were already in progress have finished or timed out",
	wire.AllConfirmed: "every machine of every required verifier has loaded the updated public keys or revocation lists",
	wire.Destroyed:    "the private keys are erased",
	wire.Tested:       "the running service on every machine of every required verifier has rejected a sample of the revocation",
}

// WaitFlag declares --wait with the levels that a command can reach.
func WaitFlag(levels ...string) cmdutil.Flag {
	return cmdutil.Enum("wait", "wait until the change reaches `LEVEL`", levels...).Explain(levelMeanings)
}

// ApprovalWaitFlag is --wait for a change that may require approval.
func ApprovalWaitFlag() cmdutil.Flag {
	return WaitFlag(wire.Committed, wire.Approved).Default(wire.Committed)
}

// FenceWaitFlag is --wait for a change that stops signing or removes a permission.
func FenceWaitFlag() cmdutil.Flag {
	return WaitFlag(wire.Committed, wire.Fenced, wire.Settled).Default(wire.Fenced)
}

// FenceOrApprovalWaitFlag is like FenceWaitFlag, for a change that may require approval.
func FenceOrApprovalWaitFlag() cmdutil.Flag {
	return WaitFlag(wire.Committed, wire.Approved, wire.Fenced, wire.Settled).Default(wire.Fenced)
}

// BreakGlassFlag bypasses approval rules.
func BreakGlassFlag() cmdutil.Flag {
	return cmdutil.Text("break-glass",
		"skip the required approvals and record `REASON`; you must be an admin listed in the break_glass setting")
}
