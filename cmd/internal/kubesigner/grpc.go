package kubesigner

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// A statusCode is the result of a gRPC call.
type statusCode int

const (
	statusOK                 statusCode = 0
	statusInvalidArgument    statusCode = 3
	statusPermissionDenied   statusCode = 7 // the cluster refused
	statusFailedPrecondition statusCode = 9 // the cluster signed a token that Kubernetes would reject
	statusUnimplemented      statusCode = 12
	statusUnavailable        statusCode = 14
)

// A statusError is an error with its gRPC status. Any other error has statusUnavailable.
type statusError struct {
	code statusCode
	err  error
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

func statusErrorf(code statusCode, format string, args ...any) error {
	return &statusError{code, fmt.Errorf(format, args...)}
}

func statusOf(err error) statusCode {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code
	}
	return statusUnavailable
}

const (
	grpcContentType = "application/grpc"
	framePrefixSize = 5 // a compression flag, and the message's length
	maxRequestSize  = 64 << 10
)

// grpcHandler serves unary gRPC methods by their paths. A method returns its encoded response.
type grpcHandler map[string]func(context.Context, request) ([]byte, error)

func (h grpcHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", grpcContentType)
	response, err := h.call(r)
	if err != nil {
		// A response without a message has its status in the headers.
		w.Header().Set("Grpc-Status", strconv.Itoa(int(statusOf(err))))
		w.Header().Set("Grpc-Message", url.PathEscape(err.Error()))
		return
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", strconv.Itoa(int(statusOK)))
	_, _ = w.Write(frame(response)) // it fails only if the caller has gone
}

func (h grpcHandler) call(r *http.Request) ([]byte, error) {
	method := h[r.URL.Path]
	if method == nil {
		return nil, statusErrorf(statusUnimplemented, "unknown method: the agent serves v1.ExternalJWTSigner, which requires Kubernetes 1.34 or later")
	}
	if r.Method != http.MethodPost || !strings.HasPrefix(r.Header.Get("Content-Type"), grpcContentType) {
		return nil, statusErrorf(statusInvalidArgument, "the request is not a POST of %s", grpcContentType)
	}
	req, err := readRequest(r.Body)
	if err != nil {
		return nil, &statusError{statusInvalidArgument, err}
	}
	return method(r.Context(), req)
}

// frame adds the prefix of an uncompressed message.
func frame(message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

// readRequest reads a body that consists of one uncompressed message.
func readRequest(body io.Reader) (request, error) {
	var prefix [framePrefixSize]byte
	if _, err := io.ReadFull(body, prefix[:]); err != nil {
		return request{}, fmt.Errorf("the request has no message: %w", err)
	}
	if prefix[0] != 0 {
		return request{}, errors.New("compressed requests are not supported")
	}
	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	if size > maxRequestSize {
		return request{}, fmt.Errorf("the request has %d bytes, and the limit is %d", size, maxRequestSize)
	}
	message, err := io.ReadAll(io.LimitReader(body, size+1))
	if err != nil {
		return request{}, fmt.Errorf("read the request: %w", err)
	}
	if int64(len(message)) != size {
		return request{}, fmt.Errorf("the request is not one message of %d bytes, as its prefix specifies", size)
	}
	return decodeRequest(message)
}
