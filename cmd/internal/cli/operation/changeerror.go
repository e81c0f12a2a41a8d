package operation

import (
	"fmt"

	"github.com/chancery-project/chancery/transport/wire"
)

// ChangeError returns why a change has not been applied, or nil. It is for a command that makes several
// changes, and skips those of an earlier run.
func ChangeError(op *wire.Operation, err error) error {
	switch {
	case err != nil:
		return err
	case op.Error != nil:
		return op.Error
	case op.Status == wire.PendingApproval:
		return fmt.Errorf("%w; run this command again after the approval", PendingApprovalError(op))
	}
	return nil
}
