package authority

import (
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Sentinels that callers test with errors.Is.
var (
	// ErrUnauthenticated is returned if the caller is not authenticated.
	ErrUnauthenticated = errors.New("no valid credential")
	// ErrAudit is returned when the audit record could not be written: nothing was done.
	ErrAudit = errors.New("the audit record could not be written, so nothing was done")
	// ErrFull is returned while the leader's disk is full, except for changes that end
	// rights.
	ErrFull = errors.New("the leader's disk is full, and its reserve is for changes that take rights away")
)

// Denied is returned when the caller may not do what was asked.
type Denied struct{ Why string }

func (d *Denied) Error() string { return d.Why }

// Expired is returned for an expired client certificate.
type Expired struct{ At lifecycle.Instant }

func (e *Expired) Error() string {
	return fmt.Sprintf("%v: the client certificate expired at %s", ErrUnauthenticated, e.At)
}

func (e *Expired) Unwrap() error { return ErrUnauthenticated }

// Refusal is returned for a valid request that cannot be carried out. Hint says what to do
// next.
type Refusal struct {
	Code    state.Code
	Message string
	Hint    string

	// RetryAfter is set if an earlier retry is unlikely to succeed.
	RetryAfter time.Duration
}

func (r *Refusal) Error() string { return r.Message }

// CodeOf returns the code with which this package or the log refused something, "" for any other
// error.
func CodeOf(err error) state.Code {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Code
	}
	if r, ok := errors.AsType[*state.Rejection](err); ok {
		return r.Outcome.Code
	}
	return ""
}

// Refuse makes a Refusal.
func Refuse(code state.Code, hint, format string, args ...any) error {
	return &Refusal{Code: code, Hint: hint, Message: fmt.Sprintf(format, args...)}
}
