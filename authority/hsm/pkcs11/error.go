//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// deviceError is an error after which no session or handle can be trusted. The store recovers
// before the next call. It is an hsm.ErrUnavailable.
type deviceError struct {
	doing string
	err   error
}

func (e *deviceError) Error() string {
	return fmt.Sprintf("%s: %v: %v", e.doing, hsm.ErrUnavailable, e.err)
}

func (e *deviceError) Unwrap() []error { return []error{hsm.ErrUnavailable, e.err} }

// broken reports whether err requires a recovery.
func broken(err error) bool {
	_, device := errors.AsType[*deviceError](err)
	return device
}

// refusals are errors of a working token: the call would fail again, and the session is still
// usable. All other errors count as a broken device, because crypto11 reuses sessions after
// any error.
var refusals = map[pkcs11.Error]error{
	pkcs11.CKR_MECHANISM_INVALID:            hsm.ErrUnsupported,
	pkcs11.CKR_MECHANISM_PARAM_INVALID:      hsm.ErrUnsupported,
	pkcs11.CKR_KEY_SIZE_RANGE:               hsm.ErrUnsupported,
	pkcs11.CKR_KEY_TYPE_INCONSISTENT:        hsm.ErrUnsupported,
	pkcs11.CKR_KEY_FUNCTION_NOT_PERMITTED:   hsm.ErrUnsupported,
	pkcs11.CKR_CURVE_NOT_SUPPORTED:          hsm.ErrUnsupported,
	pkcs11.CKR_DOMAIN_PARAMS_INVALID:        hsm.ErrUnsupported,
	ckrParameterSetNotSupported:             hsm.ErrUnsupported,
	pkcs11.CKR_FUNCTION_NOT_SUPPORTED:       hsm.ErrUnsupported,
	pkcs11.CKR_TEMPLATE_INCONSISTENT:        hsm.ErrUnsupported,
	pkcs11.CKR_TEMPLATE_INCOMPLETE:          hsm.ErrUnsupported,
	pkcs11.CKR_ATTRIBUTE_TYPE_INVALID:       hsm.ErrUnsupported,
	pkcs11.CKR_ATTRIBUTE_VALUE_INVALID:      hsm.ErrUnsupported,
	pkcs11.CKR_ATTRIBUTE_READ_ONLY:          hsm.ErrUnsupported,
	pkcs11.CKR_TOKEN_WRITE_PROTECTED:        hsm.ErrUnsupported,
	pkcs11.CKR_DATA_LEN_RANGE:               hsm.ErrInput,
	pkcs11.CKR_DATA_INVALID:                 hsm.ErrInput,
	pkcs11.CKR_FUNCTION_REJECTED:            hsm.ErrDenied,
	pkcs11.CKR_CRYPTOKI_ALREADY_INITIALIZED: hsm.ErrUnavailable,
}

// pinRefusals are the errors after which no further login may be attempted.
var pinRefusals = map[pkcs11.Error]bool{
	pkcs11.CKR_PIN_INCORRECT: true,
	pkcs11.CKR_PIN_INVALID:   true,
	pkcs11.CKR_PIN_LEN_RANGE: true,
	pkcs11.CKR_PIN_EXPIRED:   true,
	pkcs11.CKR_PIN_LOCKED:    true,
}

// fail wraps an error of the library.
func fail(doing string, err error) error {
	if err == nil || broken(err) {
		return err
	}
	if code, ok := errors.AsType[pkcs11.Error](err); ok {
		if sentinel, ok := refusals[code]; ok {
			return fmt.Errorf("%s: %w: %w", doing, sentinel, err)
		}
	}
	return &deviceError{doing: doing, err: readable(err)}
}

// isCode reports whether err is an error code of the module.
func isCode(err error) bool {
	_, ok := errors.AsType[pkcs11.Error](err)
	return ok
}

// readable adds a name to vendor-specific error codes, which the binding prints as plain
// numbers.
func readable(err error) error {
	if code, ok := errors.AsType[pkcs11.Error](err); ok && code >= pkcs11.CKR_VENDOR_DEFINED {
		return &vendorError{code}
	}
	return err
}

type vendorError struct{ code pkcs11.Error }

func (e *vendorError) Error() string {
	return fmt.Sprintf("code %#x of the device's maker (CKR_VENDOR_DEFINED + %#x; its manual explains it)", uint(e.code), uint(e.code-pkcs11.CKR_VENDOR_DEFINED))
}

func (e *vendorError) Unwrap() error { return e.code }
