package operation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// crlTimeout covers a large CRL and the takeover by another holder.
	crlTimeout = 30 * time.Second
	// crlHold is short, so that a CRL without a running holder is reported promptly.
	crlHold = 250 * time.Millisecond
)

// CRLWaitFlag is --wait for a command that calls AwaitCRL.
func CRLWaitFlag() cmdutil.Flag {
	return WaitFlag(wire.Committed, wire.Published).DefaultText("published, or committed if no node can sign the CRL")
}

// AwaitCRL waits until a committed change is on the CRLs of every reachable node, and updates op.
// Without --wait it gives up with a warning when no node can sign the CRL, because the change
// itself succeeded. With --wait published it waits for the command's timeout and then fails.
func AwaitCRL(s *cmdutil.Session, op *wire.Operation) error {
	required := s.IsSet("wait")
	if required && s.String("wait") != wire.Published {
		return nil
	}
	timeout := s.Timeout
	if !required {
		timeout = min(timeout, crlTimeout)
	}
	ctx, cancel := context.WithTimeout(s.Ctx, timeout)
	defer cancel()
	warnings := op.Warnings
	for op.AwaitsCRL() && (required || !op.Published.Blocked) && ctx.Err() == nil {
		pause := time.After(crlHold)
		// An error is retried. A node of an older release rejects this level, for example.
		latest, err := s.Conn.Operation(ctx, op.RequestID, client.Wait(wire.Published, crlHold))
		if len(op.BlockedLogins) > 0 && wire.CodeOf(err) == wire.Unauthenticated {
			break // the caller has reported its own certificate
		}
		if err == nil {
			op.Published, op.Next, op.Position = latest.Published, latest.Next, latest.Position
			op.Confirmed, op.Verifiers, op.StillTrusting = latest.Confirmed, latest.Verifiers, latest.StillTrusting
			op.Warnings = cmdutil.MergeWarnings(slices.Clone(warnings), latest.Warnings)
		}
		if op.AwaitsCRL() {
			<-pause
		}
	}
	switch {
	case !op.AwaitsCRL():
		AwaitPublication(s, op)
	case required:
		return waitTimedOut(op, wire.Published, nil)
	case !op.Published.Blocked:
		op.Warnings = append(op.Warnings, "the change is committed, but is not on a CRL yet")
	}
	return nil
}

// ReadVerifiers adds to op who still accepts the certificates that it revoked. The response to the
// revocation omits that, and AwaitCRL reads it only if there is a CRL to wait for.
func ReadVerifiers(s *cmdutil.Session, op *wire.Operation) {
	latest, err := s.Conn.Operation(s.Ctx, op.RequestID)
	if err != nil {
		op.Warnings = append(op.Warnings, fmt.Sprintf("cannot tell which verifiers still accept it (%v): chancery consumer list", err))
		return
	}
	op.Confirmed, op.Verifiers, op.StillTrusting = latest.Confirmed, latest.Verifiers, latest.StillTrusting
	op.Next = latest.Next
	op.Warnings = cmdutil.MergeWarnings(op.Warnings, latest.Warnings)
}

// RunRevocation is RunFenced for the revocation of a key. If that revokes a CA certificate, it
// also waits for the parent's CRL.
// amend adds to the summary, as in ResultWith.
func RunRevocation(s *cmdutil.Session, do cmdutil.Request[*wire.Operation], amend func(*output.Summary, *wire.Operation)) error {
	view := func(op *wire.Operation) output.View { return ResultWith(s, op, amend) }
	level := s.String("wait")
	published := level == wire.Published
	if published {
		level = wire.Fenced
	}
	op, err := cmdutil.Call(s, do, append(WaitOptions(s, level), client.Patience(cmdutil.LeaderTimeout))...)
	return FinishWith(s, func(op *wire.Operation) error {
		if !published && !op.AwaitsCRL() {
			return s.Print(view(op))
		}
		return PrintAfterCRL(s, op, view)
	}, op, err, level)
}

// PrintAfterCRL calls AwaitCRL and prints the result.
func PrintAfterCRL(s *cmdutil.Session, op *wire.Operation, view func(*wire.Operation) output.View) error {
	err := AwaitCRL(s, op)
	if err != nil && s.Format == output.FormatJSON {
		return err // the error object contains the operation
	}
	return errors.Join(s.Print(view(op)), err)
}
