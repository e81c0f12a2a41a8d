package authcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// omittedLines returns the intent of a change set that is too large for its statement, and "" for any other
// proposal. It fails unless the statement's digest covers exactly these lines.
func omittedLines(s *cmdutil.Session, c *client.Client, statement []byte) (string, error) {
	const digestLine = 4 // the intent follows it
	lines := strings.Split(string(statement), "\n")
	if len(lines) <= digestLine+1 || !strings.HasPrefix(lines[digestLine+1], command.OmittedLinesPrefix) {
		return "", nil
	}
	p, err := c.Proposal(s.Ctx, s.Arg(0))
	if err != nil {
		return "", err
	}
	if lines[digestLine] != "intent: "+command.IntentDigest(p.Intent) {
		return "", wire.Errorf(wire.IntentMismatch, "the statement of proposal %s is for other changes than the node shows, so nothing was signed", s.Arg(0)).
			WithHint("check that node for a compromise")
	}
	return strings.Join(p.Intent, "\n") + "\n", nil
}

// partsPollInterval is how often awaitParts reads the proposal.
const partsPollInterval = 250 * time.Millisecond

// awaitParts waits until the leader has applied the parts of an approved change set, or is blocked. It
// adds the result to op.
func awaitParts(s *cmdutil.Session, c *client.Client, op *wire.Operation) error {
	for remaining := 0; op.Blocked == nil && op.Standing() >= op.Needs; {
		p, err := c.Proposal(s.Ctx, s.Arg(0))
		if err != nil {
			return fmt.Errorf("the approval was recorded, but its result is unknown: %w", err)
		}
		if p.Status != lifecycle.ProposalApproved {
			return nil
		}
		op.Blocked = p.Blocked
		if p.WaitingParts == 0 {
			if p.LaterChanges > 0 {
				op.Warnings = append(op.Warnings, fmt.Sprintf("%d changes depend on the others: %s applies them by running chancery apply again, without another approval", p.LaterChanges, p.RequestedBy))
			}
			return nil
		}
		if p.WaitingParts != remaining {
			remaining = p.WaitingParts
			s.SetTimeout(s.Timeout)
		}
		time.Sleep(partsPollInterval)
	}
	return nil
}
