package operation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// blockedTimeout is how long a command waits by default for a CRL that no running node can sign. It
	// covers a holder that has just restarted.
	blockedTimeout = 5 * time.Second
	// crlHold is short, so that a CRL without a running holder is noticed promptly.
	crlHold = 250 * time.Millisecond
)

// CRLWaitFlag is --wait for a command that calls AwaitCRL.
func CRLWaitFlag() cmdutil.Flag {
	return WaitFlag(wire.Committed, wire.Published).Default(wire.Published)
}

// skipsCRL reports whether --wait selects a level that does not include the CRLs.
func skipsCRL(s *cmdutil.Session) bool { return s.IsSet("wait") && s.String("wait") != wire.Published }

// AwaitCRL waits until a committed change is on the CRLs of every reachable node, and updates op. It fails
// after the command's timeout. Unless --wait is set, it fails sooner if no running node can sign a CRL, and
// does not wait for one that is signed outside the cluster.
func AwaitCRL(s *cmdutil.Session, op *wire.Operation) error {
	if skipsCRL(s) {
		return nil
	}
	blocked := newBlockedTimer(s)
	isExternal := func() bool { return op.AwaitsCRL() && op.Published.External && !s.IsSet("wait") }
	loggedOut := pollCRL(s, op, func() bool { return isExternal() || blocked.hasExpired(op.Published.Blocked) })
	if loggedOut || isExternal() {
		return nil
	}
	return finishCRL(s, op)
}

// AwaitSignableCRL is like AwaitCRL, but does not wait for a CRL that no running node can sign. It is
// for a change that is complete without that CRL, such as the removal of its holder.
func AwaitSignableCRL(s *cmdutil.Session, op *wire.Operation) error {
	if skipsCRL(s) {
		return nil
	}
	isBlocked := func() bool { return op.AwaitsCRL() && op.Published.Blocked }
	if loggedOut := pollCRL(s, op, isBlocked); loggedOut || isBlocked() {
		return nil
	}
	return finishCRL(s, op)
}

// A blockedTimer ends the wait for a CRL that has been blocked for blockedTimeout, unless --wait is set.
type blockedTimer struct {
	disabled bool
	since    time.Time // zero while the CRL is not blocked
}

func newBlockedTimer(s *cmdutil.Session) *blockedTimer {
	return &blockedTimer{disabled: s.IsSet("wait")}
}

// hasExpired records the CRL's current condition, and reports whether to stop waiting.
func (t *blockedTimer) hasExpired(blocked bool) bool {
	if !blocked || t.disabled {
		t.since = time.Time{}
		return false
	}
	if t.since.IsZero() {
		t.since = time.Now()
	}
	return time.Since(t.since) >= blockedTimeout
}

// pollCRL updates op until the responding node serves its CRLs, stop returns true, or the command's timeout
// expires. It reports whether the caller can no longer check, because op has revoked its own certificate.
func pollCRL(s *cmdutil.Session, op *wire.Operation, stop func() bool) (loggedOut bool) {
	ctx, cancel := context.WithTimeout(s.Ctx, s.Timeout)
	defer cancel()
	warnings := op.Warnings
	for op.AwaitsCRL() && !stop() && ctx.Err() == nil {
		pause := time.After(crlHold)
		// An error is retried.
		latest, err := s.Conn.Operation(ctx, op.RequestID, client.Wait(wire.Published, crlHold))
		if len(op.BlockedLogins) > 0 && wire.CodeOf(err) == wire.Unauthenticated {
			op.Warnings = append(op.Warnings, "the change is committed, but your login is revoked, so the command cannot check that it is on a CRL")
			return true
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
	return false
}

// finishCRL fails if the responding node lacks a CRL of op, and otherwise waits for the other nodes.
func finishCRL(s *cmdutil.Session, op *wire.Operation) error {
	if !op.AwaitsCRL() {
		return AwaitPublication(s, op)
	}
	missing := "is not on a CRL yet"
	if op.Published.Blocked {
		missing += ", because no running node can sign it"
	}
	return notUsableYet(op, missing, "Stopped waiting for the CRL. The change continues.", waitCommand(op, wire.Published), nil)
}

// AwaitListed waits until the CRLs of every reachable node list an earlier revocation, of which only the
// time is known. kid is the CA key pair that signed the certificate. If the caller may not
// check, it only warns.
func AwaitListed(s *cmdutil.Session, issuer, kid string, revokedAt wire.Time) error {
	ctx, cancel := context.WithTimeout(s.Ctx, s.Timeout)
	defer cancel()
	var mu sync.Mutex // guards blocked, because the nodes are checked in parallel
	blocked := newBlockedTimer(s)
	err := pollNodes(ctx, s, s.Conn, "", "serve the old revocation list to verifiers", func(ctx context.Context, at ...client.Option) (string, error) {
		is, err := s.Conn.Issuer(ctx, issuer, at...)
		if err != nil {
			return "", err
		}
		i := slices.IndexFunc(is.CAs, func(ca wire.CAHealth) bool { return ca.KID == kid })
		if i < 0 || !mayLackRevocation(&is.CAs[i], revokedAt) {
			return "", nil
		}
		crl := is.CAs[i].CRL
		mu.Lock()
		defer mu.Unlock()
		if blocked.hasExpired(crl.Blocked) {
			defer cancel()
		}
		if crl.Blocked {
			return "no running node can sign the CRL of " + issuer, nil
		}
		return "the next CRL of " + issuer + " has not arrived", nil
	})
	if err == nil {
		return nil
	}
	if !isTimeout(err) {
		s.Notef("warning: cannot check that the CRL of %s lists the revocation: %v", issuer, err)
		return nil
	}
	return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Message: "the revocation was committed earlier, but is not on a CRL yet; " + err.Error(),
		Hint: "check the nodes with chancery status, and then run this command again"}}
}

// mayLackRevocation reports whether the CRL of ca is older than a revocation. A later revocation also
// makes a CRL outdated. Verifiers reject everything below a revoked CA, so its CRL does not matter.
func mayLackRevocation(ca *wire.CAHealth, revokedAt wire.Time) bool {
	isOlder := ca.CRL.Missing || ca.CRL.SignedAt <= revokedAt
	return ca.CRL.Outdated && isOlder && !ca.Revoked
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
	if published || level == "" {
		level = wire.Fenced
	}
	op, err := cmdutil.Call(s, do, append(WaitOptions(s, level), client.Patience(cmdutil.LeaderTimeout))...)
	return FinishWith(s, func(op *wire.Operation) error {
		// The fence has already brought the new public keys to every reachable node, but not a CRL.
		hasNewCRL := op.Published != nil && op.Committed != nil && op.Published.At > op.Committed.At
		if !published && !op.AwaitsCRL() && !hasNewCRL {
			return s.Print(view(op))
		}
		return printAfterCRL(s, op, view)
	}, op, err, level)
}

// printAfterCRL calls AwaitCRL and prints the result.
func printAfterCRL(s *cmdutil.Session, op *wire.Operation, view func(*wire.Operation) output.View) error {
	return PrintOutcome(s, op, view, AwaitCRL(s, op))
}

// PrintOutcome prints an operation, and returns the error with which the wait for it has ended, if any.
func PrintOutcome(s *cmdutil.Session, op *wire.Operation, view func(*wire.Operation) output.View, waitErr error) error {
	if waitErr != nil && s.Format == output.FormatJSON {
		s.Warn(op.Warnings)
		return waitErr // the error object contains the operation
	}
	return errors.Join(s.Print(view(op)), waitErr)
}
