//go:build unix

package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

// identities are the errors that callers test for. The index in this list is sent, so new
// ones are added at the end.
var identities = []error{
	hsm.ErrNotFound, hsm.ErrExists, hsm.ErrAmbiguous, hsm.ErrMismatch, hsm.ErrUnsupported, hsm.ErrBusy, hsm.ErrUnavailable,
	hsm.ErrLocked, hsm.ErrInput, hsm.ErrClosed, hsm.ErrCorrupt, hsm.ErrSignature, hsm.ErrSecretFile, hsm.ErrNoDriver,
	context.Canceled, context.DeadlineExceeded, hsm.ErrNoNotes, hsm.ErrCannotWrap, hsm.ErrEnvelope, hsm.ErrNotAdoptable,
	hsm.ErrDenied, hsm.ErrNotVisible,
}

// failure is the form in which an error is sent: its text, and the errors that errors.Is
// finds in it.
type failure struct {
	Text  []byte        // unchanged, even if it is not UTF-8
	Is    []int         `json:",omitempty"`
	After time.Duration `json:",omitempty"` // of an hsm.Busy
	Busy  bool          `json:",omitempty"`
}

func describe(err error) failure {
	f := failure{Text: []byte(err.Error())}
	for i, known := range identities {
		if errors.Is(err, known) {
			f.Is = append(f.Is, i)
		}
	}
	if busy, ok := errors.AsType[*hsm.Busy](err); ok {
		f.Busy, f.After = true, busy.After
	}
	return f
}

// err returns an error with the same text and identities.
func (f failure) err() error {
	e := &remoteError{text: string(f.Text)}
	for _, i := range f.Is {
		if i >= 0 && i < len(identities) {
			e.is = append(e.is, identities[i])
		}
	}
	if f.Busy {
		e.is = append(e.is, &hsm.Busy{After: f.After})
	}
	return e
}

type remoteError struct {
	text string
	is   []error
}

func (e *remoteError) Error() string   { return e.text }
func (e *remoteError) Unwrap() []error { return e.is }

func appendFailure(to []byte, err error) []byte {
	b, jsonErr := json.Marshal(describe(err))
	if jsonErr != nil {
		panic("remote: numbers and bytes have a JSON form: " + jsonErr.Error())
	}
	return append(to, b...)
}

func parseFailure(payload []byte) error {
	var f failure
	if err := json.Unmarshal(payload, &f); err != nil {
		return fmt.Errorf("%w: %w: %w", hsm.ErrUnavailable, errFrame, err)
	}
	return f.err()
}
