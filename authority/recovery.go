package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ConfirmRecovery allows signing again after a recovery. The caller confirms that no change
// that ended a right was lost with the other nodes, or that it was made again.
func (s *Service) ConfirmRecovery(ctx context.Context, req Request, comment string) (Result, error) {
	req.Comment = comment
	return s.change(ctx, req, permission.KeyResume, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		c := v.Cluster()
		return &command.ConfirmRecovery{Epoch: c.Epoch, Comment: comment}, []command.RowRef{state.RefCluster(c)}, nil
	})
}
