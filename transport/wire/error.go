package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Error is the body of every unsuccessful answer.
type Error struct {
	Code      Code      `json:"code"`
	Message   string    `json:"message"`
	Hint      string    `json:"hint,omitempty"` // what to do next
	Retryable bool      `json:"retryable"`
	RequestID string    `json:"request_id,omitempty"`
	Index     uint64    `json:"index,omitempty"`
	Position  *Position `json:"position,omitempty"`

	// Unrecognized is set if the server does not know the request's path or one of its fields.
	Unrecognized bool `json:"unrecognized,omitempty"`

	Signing *SigningInputs `json:"signing,omitempty"` // with signature_required

	Principals []string `json:"principals,omitempty"` // with ambiguous_principal: the values for HeaderPrincipal

	// Operation is always nil, because a refused revocation changes nothing.
	Operation *Operation `json:"operation,omitempty"`

	Status int           `json:"-"` // HTTP status as received; 0 = that of the code
	After  time.Duration `json:"-"` // for the Retry-After header; 0 = the default of the code
}

// Errorf makes an error with a code of the table.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...), Retryable: code.Info().Retryable}
}

// WithHint adds what to do next.
func (e *Error) WithHint(format string, args ...any) *Error {
	e.Hint = fmt.Sprintf(format, args...)
	return e
}

func (e *Error) Error() string {
	if e.Message == "" {
		return string(e.Code)
	}
	return e.Message
}

// Is makes errors.Is(err, &Error{Code: c}) compare codes.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// HTTPStatus returns the status of the answer.
func (e *Error) HTTPStatus() int {
	if e.Status != 0 {
		return e.Status
	}
	return e.Code.Info().Status
}

// CodeOf returns the code of an error, "" if it has none.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// maxErrorBytes limits what ReadError reads, because proxies send whole pages. It leaves room for
// SigningInputs.
const maxErrorBytes = 4 * MaxAdminBytes

// ReadError reads the body of an unsuccessful answer. If it is no error object, for instance
// a page of a proxy, the *Error describes the HTTP status. Unknown fields are ignored,
// because newer servers add some.
func ReadError(status int, body io.Reader) *Error {
	b, err := io.ReadAll(io.LimitReader(body, maxErrorBytes))
	e := new(Error)
	if err != nil || json.Unmarshal(b, e) != nil || e.Code == "" {
		e = Errorf(codeOfStatus(status), "the server answered %d %s without an error object", status, http.StatusText(status))
		if status == http.StatusRequestHeaderFieldsTooLarge { // net/http answers before any handler runs
			e.Message += ": the token is probably too large"
		}
		e.Retryable = status == http.StatusServiceUnavailable || status == http.StatusBadGateway ||
			status == http.StatusGatewayTimeout || status == http.StatusTooManyRequests
	}
	e.Status = status
	return e
}

func codeOfStatus(status int) Code {
	switch status {
	case http.StatusBadRequest:
		return Malformed
	case http.StatusUnauthorized:
		return Unauthenticated
	case http.StatusForbidden:
		return Denied
	case http.StatusNotFound:
		return NotFound
	case http.StatusMethodNotAllowed:
		return MethodNotAllowed
	case http.StatusRequestEntityTooLarge:
		return TooLarge
	case http.StatusTooManyRequests:
		return RateLimited
	case http.StatusServiceUnavailable, http.StatusBadGateway, http.StatusGatewayTimeout:
		return Busy
	case http.StatusRequestHeaderFieldsTooLarge:
		return HeaderTooLarge
	}
	return Internal
}
