package ceremonycmd

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestOnlyAPendingApprovalFailsARequest(t *testing.T) {
	var c collector
	if c.omitIf(errors.New("it is not running"), "a copy"); c.pending != nil {
		t.Errorf("a node that is down fails the request: %v", c.pending)
	}
	c.omitIf(changeError(&wire.Operation{Status: wire.PendingApproval, Proposal: "p1"}, nil), "a copy")
	if c.pending == nil || cmdutil.DescribeError(c.pending).Exit != cmdutil.ExitPending {
		t.Errorf("got %v, want a pending approval", c.pending)
	}
}
