package awskms

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/smithy-go"

	"github.com/chancery-project/chancery/authority/hsm"
)

// Error codes of KMS that the driver acts on.
const (
	codeAccessDenied  = "AccessDeniedException"
	codeAlreadyExists = "AlreadyExistsException"
	codeDisabled      = "DisabledException"
	codeDryRun        = "DryRunOperationException"
	codeInvalidState  = "KMSInvalidStateException"
	codeLimitExceeded = "LimitExceededException"
	codeNotFound      = "NotFoundException"
	codeValidation    = "ValidationException"
	codeUnsupported   = "UnsupportedOperationException"

	codeExpiredImportToken   = "ExpiredImportTokenException"
	codeIncorrectKeyMaterial = "IncorrectKeyMaterialException"
	codeInvalidCiphertext    = "InvalidCiphertextException"
	codeInvalidImportToken   = "InvalidImportTokenException"
)

// requestError is a failed request. It wraps one of the errors of package hsm.
type requestError struct {
	code string // "" if KMS did not respond
	text string
	kind error
}

func (e *requestError) Error() string { return e.text }
func (e *requestError) Unwrap() error { return e.kind }

// errorCode returns the KMS error code in err, or "".
func errorCode(err error) string {
	if e, ok := errors.AsType[*requestError](err); ok {
		return e.code
	}
	return ""
}

// send calls an operation of the SDK and translates its error. It never returns hsm.ErrNotFound,
// because one response does not prove that a key is missing.
func send[In, Out any](ctx context.Context, s *Store, operation func(context.Context, *In, ...func(*kms.Options)) (*Out, error), in *In, options ...func(*kms.Options)) (*Out, error) {
	bounded, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out, err := operation(bounded, in, options...)
	if err == nil {
		return out, nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, ctx.Err()
	}
	e := s.translate(err)
	if (e.kind == hsm.ErrUnavailable || e.kind == hsm.ErrDenied) && e.code != codeDisabled && e.code != codeInvalidState {
		s.requestHealthCheck()
	}
	return nil, e
}

func (s *Store) translate(err error) *requestError {
	response, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return &requestError{text: "AWS KMS request failed: " + err.Error(), kind: hsm.ErrUnavailable}
	}
	e := &requestError{code: response.ErrorCode(), kind: hsm.ErrUnavailable}
	operation, message := "request", response.ErrorMessage()
	if op, ok := errors.AsType[*smithy.OperationError](err); ok {
		operation = op.Operation()
		if _, nested := errors.AsType[*smithy.OperationError](op.Err); nested {
			// The response is that of STS or another source of credentials, and not about a key.
			return &requestError{text: fmt.Sprintf("cannot get AWS credentials: %s: %s", e.code, message), kind: hsm.ErrUnavailable}
		}
	}
	_, throttled := retry.DefaultThrottleErrorCodes[e.code]
	switch e.code {
	case codeNotFound:
		e.kind = hsm.ErrNotVisible
	case codeAccessDenied:
		e.kind = hsm.ErrDenied
	case codeLimitExceeded:
		throttled = false // in KMS, this is a resource quota
	case "ExpiredTokenException", "UnrecognizedClientException", "InvalidSignatureException", "IncompleteSignatureException":
		// The original message can quote the signed request, including its session token.
		message = "check the node's AWS credentials and its clock"
		if cache, ok := s.client.Options().Credentials.(*aws.CredentialsCache); ok {
			cache.Invalidate()
		}
	}
	if throttled {
		e.kind = &hsm.Busy{After: time.Second} // request quotas are per second
	}
	e.text = fmt.Sprintf("AWS KMS %s: %s: %s", operation, e.code, message)
	return e
}

// inRegionOf sends a request to the region of a key. It has no effect for an alias name.
func inRegionOf(name string) func(*kms.Options) {
	return func(o *kms.Options) {
		if arn, err := hsm.Locator(name).KeyARN(); err == nil {
			o.Region = arn.Region
		}
	}
}
