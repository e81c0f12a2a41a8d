package cluster

import (
	"context"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ProbeVoter reports whether another node responds now, and is able to vote. Unlike Survey, it uses no
// earlier response, so it notices a failure that has just happened.
func (n *Node) ProbeVoter(ctx context.Context, id lifecycle.NodeID) (responds, canVote bool) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	resp, err := n.askPeer(ctx, id, ConfirmReq{})
	if err != nil {
		return false, false
	}
	return true, resp.Report.Probation == "" && resp.Report.Conflict == nil
}
