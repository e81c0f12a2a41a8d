package cmdutil

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Exit codes. They are part of the public interface.
const (
	ExitOK          = 0
	ExitRefused     = 1 // the request was refused or is invalid
	ExitUsage       = 2
	ExitUnavailable = 3 // the cluster is unavailable, or a wait timed out while the operation continues
	ExitUnknown     = 4 // the outcome is unknown: repeat with the printed request id
	ExitCheckFailed = 5 // a check such as verify or log verify failed
	ExitPending     = 6 // the change waits for approval
)

// ExitLocked ends a server whose token refused the PIN (EX_NOPERM of sysexits.h). A service
// manager must not restart it, because each start uses up one more PIN attempt.
const ExitLocked = 77

// ErrorInfo is an error as -o json prints it.
type ErrorInfo struct {
	Code      string          `json:"code"`
	Message   string          `json:"message"`
	Hint      string          `json:"hint,omitempty"`
	Retryable bool            `json:"retryable"`
	RequestID string          `json:"request_id,omitempty"`
	Index     uint64          `json:"index,omitempty"`
	Operation *wire.Operation `json:"operation,omitempty"`
	Warnings  []string        `json:"warnings,omitempty"`
	Exit      int             `json:"exit"`
}

// Error is an error with its own code, hint or exit code. Empty fields are taken from Cause.
type Error struct {
	ErrorInfo
	Cause error // nil = none
	// Unfinished is set if the change continues. The summary of the change then reports the error.
	Unfinished *Unfinished
}

func (f *Error) Error() string {
	if f.Message == "" {
		return f.Cause.Error()
	}
	return f.Message
}

func (f *Error) Unwrap() error { return f.Cause }

// Usagef reports a command line that cannot be carried out.
func Usagef(format string, args ...any) error {
	return &Error{ErrorInfo: ErrorInfo{Code: "usage", Message: fmt.Sprintf(format, args...), Exit: ExitUsage}}
}

// CheckFailedf reports a check that was completed with a bad result.
func CheckFailedf(format string, args ...any) error {
	return &Error{ErrorInfo: ErrorInfo{Code: "check_failed", Message: fmt.Sprintf(format, args...), Exit: ExitCheckFailed}}
}

// DescribeError finds the code, the message and the hint of an error.
func DescribeError(err error) ErrorInfo {
	e := describeError(err)
	e.Message, e.Hint = userinput.Redact(e.Message), userinput.Redact(e.Hint) // errors quote arguments and files
	return e
}

func describeError(err error) ErrorInfo {
	own, ok := errors.AsType[*Error](err)
	if !ok {
		return describeRefusal(err)
	}
	out := ErrorInfo{Code: "failed", Exit: ExitRefused}
	if own.Cause != nil {
		out = describeError(own.Cause)
	}
	out.Code, out.Message, out.Hint, out.Exit = cmp.Or(own.Code, out.Code), err.Error(), cmp.Or(own.Hint, out.Hint), cmp.Or(own.Exit, out.Exit)
	out.RequestID, out.Operation = cmp.Or(own.RequestID, out.RequestID), cmp.Or(own.Operation, out.Operation)
	out.Warnings = MergeWarnings(out.Warnings, own.Warnings)
	out.Retryable = out.Retryable || own.Retryable
	return out
}

// describeRefusal is DescribeError for the errors of other packages.
func describeRefusal(err error) ErrorInfo {
	var (
		unknown *client.OutcomeUnknown
		gone    *client.Unavailable
		epoch   *client.EpochChanged
		refused *wire.Error
	)
	out := ErrorInfo{Code: "failed", Message: err.Error(), Exit: ExitRefused, RequestID: client.RequestIDOf(err)}
	switch {
	case errors.As(err, &unknown):
		out.Code, out.Exit, out.Retryable = string(wire.OutcomeUnknown), ExitUnknown, true
		out.Hint = "retry the command with --request-id " + unknown.RequestID + "; the change is applied at most once"
	case errors.As(err, &epoch):
		out.Code = string(wire.EpochChanged)
		out.Hint = "later commands will use the restored cluster; review it first: chancery status"
		if epoch.Now < epoch.Was {
			out.Hint = "connect to the recovered node with --addr; if you abandoned that recovery, delete the seen-*.json files next to contexts.json"
		}
	case errors.As(err, &gone):
		out.Code, out.Exit, out.Retryable = "unavailable", ExitUnavailable, true
		out.Hint = "check --addr and that the nodes are running: chancery status"
		if errors.Is(gone.Err, client.ErrLate) {
			out.Hint += "; a signature must arrive within request_age, and the CLI waits at most 2s, so if the HSM is too slow for a large ML-DSA message, sign a file that contains its checksum"
		}
		if gone.OutsideValidity {
			out.Hint = "check this host's clock; if it is right, check the node's clock and the dates in your CA file"
		}
		if gone.UntrustedCertificate { // at one node; others may be down
			out.Hint = "this client cannot verify the cluster's current nodes; export a new CA bundle on a node: chancery cluster ca --config FILE --out ca.pem"
		}
		if gone.DifferentCluster {
			out.Hint = "a node belongs to a different cluster than your CA file; check the address and --ca. If the nodes lost their data and formed a new, empty cluster, " +
				"keep your CA file, stop all nodes, move their data directories aside, and run chancery restore. To use the new cluster instead, run on a node: chancery cluster ca --config FILE --out FILE"
		}
		if errors.As(gone.Err, &refused) {
			out.Code = string(refused.Code)
			if refused.Hint != "" {
				out.Hint = refused.Hint
			}
			if refused.Code == wire.IsStale {
				out.Hint = staleReadHint
			}
		}
	case errors.As(err, &refused):
		out.Code, out.Hint, out.Retryable, out.Index = string(refused.Code), refused.Hint, refused.Retryable, refused.Index
		switch {
		case refused.Code == wire.OutcomeUnknown:
			out.Exit = ExitUnknown
		case refused.HTTPStatus() == http.StatusServiceUnavailable:
			out.Exit = ExitUnavailable
		}
		if refused.Unrecognized {
			out.Hint = "a node may run an older release than this client; check the versions with chancery status, and upgrade every node"
		}
		if refused.Code == wire.StaleRequestID {
			out.Hint = "a request ID contains its creation time: check this host's clock, unless you passed an old --request-id"
		}
		if refused.Code == wire.Unauthenticated && out.Hint == "" {
			out.Hint = "log in with chancery login --ssh-key FILE or chancery login --sso NAME, or pass --token-file"
		}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		out.Code, out.Exit, out.Retryable = "timed_out", ExitUnavailable, true
		if err == context.Canceled {
			out.Message = "interrupted before the cluster responded"
		}
		if err == context.DeadlineExceeded {
			out.Message, out.Hint = "timed out before the cluster responded", "increase --timeout, or check the nodes: chancery status"
		}
	}
	return out
}

// PrintError prints an error and returns the exit code.
func PrintError(w io.Writer, asJSON bool, err error) int {
	e := DescribeError(err)
	if asJSON {
		b, merr := json.Marshal(e)
		if merr != nil {
			b = []byte(`{"code":"internal"}`)
		}
		fmt.Fprintf(w, "%s\n", b)
		return e.Exit
	}
	fmt.Fprintf(w, "chancery: %s\n", output.Sanitize(e.Message))
	if e.Hint != "" {
		fmt.Fprintf(w, "hint: %s\n", output.Sanitize(e.Hint))
	}
	if e.Exit == ExitUnavailable && e.omitsRequestID() {
		fmt.Fprintf(w, "request ID: %s\n", output.Sanitize(e.RequestID))
	}
	return e.Exit
}

// omitsRequestID reports whether there is a request ID that the message and the hint do not show.
func (e ErrorInfo) omitsRequestID() bool {
	return e.RequestID != "" && !strings.Contains(e.Message+e.Hint, e.RequestID)
}

// WantsJSON looks for -o json in arguments that may not be parseable.
func WantsJSON(args []string) bool { return FormatIn(args) == output.FormatJSON }

// FormatIn is ChosenFormat for arguments that may not be parseable.
func FormatIn(args []string) string {
	for i, a := range args {
		if a == "--" {
			break
		}
		name, value, found := strings.Cut(strings.TrimLeft(a, "-"), "=")
		if !strings.HasPrefix(a, "-") || name != "o" && name != "output" {
			continue
		}
		if !found && i+1 < len(args) {
			value = args[i+1]
		}
		return value
	}
	return os.Getenv("CHANCERY_OUTPUT")
}

// VerificationError turns an error into a failed check if the answer cannot be trusted. An
// unreachable node or a restored cluster keeps its own error.
func VerificationError(err error) error {
	for _, bad := range []error{client.ErrForged, client.ErrExpired, client.ErrOtherQuestion, client.ErrUnsigned} {
		if errors.Is(err, bad) {
			failed := CheckFailedf("no answer can be believed, so nothing is known about the key: %v", err)
			if errors.Is(err, client.ErrExpired) {
				return &Error{ErrorInfo: ErrorInfo{Hint: "check this host's clock"}, Cause: failed}
			}
			return failed
		}
	}
	return err
}

// SilentError is an exit code whose reason has been printed.
type SilentError struct{ Exit int }

func (e *SilentError) Error() string { return fmt.Sprintf("exit %d", e.Exit) }
