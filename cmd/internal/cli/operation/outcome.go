package operation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

const codeWaitTimedOut = "wait_timed_out"

// outcomeTimeout is how long an interrupted command tries to find out what became of its change.
const outcomeTimeout = 3 * time.Second

// findOutcome looks up a change whose answer was lost because the command was interrupted or a
// node failed. It returns nil if the outcome cannot be found out, or if the error contains it
// already.
func findOutcome(s *cmdutil.Session, err error) *wire.Operation {
	var unknown *client.OutcomeUnknown
	if !errors.As(err, &unknown) || s.Conn == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.Ctx), outcomeTimeout)
	defer cancel()
	op, err := s.Conn.Operation(ctx, unknown.RequestID, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil
	}
	return op
}

// unfinishedAt returns the error of a command that was interrupted before it reached a level,
// nil if all levels were reached.
func unfinishedAt(op *wire.Operation, levels []string) error {
	for _, level := range levels {
		if level != "" && !op.Has(level) && !op.Complete && op.Error == nil && op.Status != wire.PendingApproval {
			return waitTimedOut(op, level, nil)
		}
	}
	return nil
}

// waitTimedOut reports a level that was not reached in time, or that no node can confirm: gone is
// the last error of the nodes.
func waitTimedOut(op *wire.Operation, level string, gone error) error {
	message := fmt.Sprintf("%s is %s, not %s yet; the operation continues", op.RequestID, output.OrDash(op.Reached), level)
	if why := missing(op); why != "" {
		message += ". " + why
	}
	hint := waitCommand(op, level)
	unfinished := &cmdutil.Unfinished{
		Warning: "Stopped waiting for " + waitingFor(op, level, true) + ". The change continues.",
		Next:    output.Step{Label: waitLabel, Command: hint},
	}
	if gone != nil {
		message += ". Last error: " + gone.Error()
		unfinished.Warning += " Last error: " + gone.Error()
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: codeWaitTimedOut, Message: message, Hint: hint,
		RequestID: op.RequestID, Operation: op, Exit: cmdutil.ExitUnavailable}, Unfinished: unfinished}
}

func waitCommand(op *wire.Operation, level string) string {
	return fmt.Sprintf("chancery wait %s --for %s", op.RequestID, level)
}

// notUsableYet reports a committed change whose result cannot be used yet. missing completes "the change is
// committed, but", warning replaces the error in a summary, and next continues the wait. cause may be nil.
func notUsableYet(op *wire.Operation, missing, warning, next string, cause error) error {
	message := "the change is committed, but " + missing
	if op.Reason != "" {
		message = "the revocation is committed, but " + missing
	}
	if cause != nil {
		message += "; " + cause.Error()
	}
	return &cmdutil.Error{
		ErrorInfo: cmdutil.ErrorInfo{Code: codeWaitTimedOut, Message: message + "; it may still complete", Hint: next,
			RequestID: op.RequestID, Operation: op, Exit: cmdutil.ExitUnavailable},
		Unfinished: &cmdutil.Unfinished{Warning: warning, Next: output.Step{Label: waitLabel, Command: next}},
	}
}

// isTimeout reports whether err means that a wait has ended too early.
func isTimeout(err error) bool {
	return err != nil && cmdutil.DescribeError(err).Code == codeWaitTimedOut
}

// PendingApprovalError reports an operation that waits for approval.
func PendingApprovalError(op *wire.Operation) error {
	if op.Blocked != nil {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: wire.PendingApproval, Message: op.Blocked.Message,
			Hint: op.Blocked.Hint, RequestID: op.RequestID, Operation: op, Exit: cmdutil.ExitPending}}
	}
	unfinished := &cmdutil.Unfinished{Next: approvalStep(op)}
	return &cmdutil.Error{Unfinished: unfinished, ErrorInfo: cmdutil.ErrorInfo{Code: wire.PendingApproval, Message: fmt.Sprintf("waiting for approval: proposal %s has %d of %d", op.Proposal, op.Standing(), op.Needs),
		Hint: "chancery proposal show " + op.Proposal, RequestID: op.RequestID, Operation: op, Exit: cmdutil.ExitPending}}
}

// approvedButBlocked reports that the last required approval did not apply the change.
func approvedButBlocked(op *wire.Operation) error {
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: string(op.Blocked.Code), Message: "the approval was recorded, but " + op.Blocked.Message,
		Hint: op.Blocked.Hint, RequestID: op.RequestID, Operation: op, Exit: cmdutil.ExitRefused}}
}

// neverReached reports an operation that ended before the expected level.
func neverReached(op *wire.Operation, level string) error {
	hint := "chancery operations show " + op.RequestID
	if op.Key != "" {
		hint = "chancery key show " + op.Key
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "level_not_reached", Message: fmt.Sprintf("%s finished as %s and will never be %s", op.RequestID, output.OrDash(op.Reached), level),
		Hint: hint, RequestID: op.RequestID, Operation: op}}
}

// checkReached returns an error if a finished operation has not reached all requested levels. A
// change that takes no right away has no fence; that is a note and no error.
func checkReached(s *cmdutil.Session, op *wire.Operation, levels []string) error {
	for _, level := range levels {
		if level == "" || !op.Complete || op.Plan || op.Error != nil || op.Has(level) {
			continue
		}
		if op.Fenced == nil && (level == wire.Fenced || level == wire.Settled) {
			if s.IsSet("wait") || s.IsSet("for") {
				s.Notef("%s did not restrict signing, so there is nothing to wait for", op.RequestID)
			}
			continue
		}
		return neverReached(op, level)
	}
	return nil
}
