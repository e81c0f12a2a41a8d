// Package inproc calls a node's HTTP handlers in the same process, for the listeners that translate
// another protocol. The outer request is the client's, and an inner request is its translation.
package inproc

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// innerHost is no node's address, so a node that lacks a key relays the request.
const innerHost = "inproc.invalid"

// NewRequest returns an API request with a bearer token, which may be empty. It takes only the address,
// the context and the User-Agent from outer, so a TLS client certificate does not authenticate it.
func NewRequest(outer *http.Request, method, path, token string) *http.Request {
	r := http.Request{Method: method, URL: &url.URL{Path: path}, Host: innerHost, RemoteAddr: outer.RemoteAddr, Body: http.NoBody,
		Header: http.Header{"User-Agent": {outer.UserAgent()}}}
	if token != "" {
		r.Header["Authorization"] = []string{wire.BearerScheme + token}
	}
	return r.WithContext(outer.Context())
}

// SetJSON sets the body of r.
func SetJSON(r *http.Request, in any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode a request: %w", err)
	}
	r.Header["Content-Type"] = []string{wire.TypeJSON}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return nil
}

// Call passes r to the API's handler, and decodes the response into out. Only deadlines and
// Retry-After reach outer.
func Call(api http.Handler, outer http.ResponseWriter, r *http.Request, out any) (requestID string, err error) {
	w := NewRecorder(outer)
	w.certificate, _ = out.(*wire.IssuedCertificate)
	api.ServeHTTP(w, r)
	requestID = w.header.Get(wire.HeaderRequestID)
	if w.status >= http.StatusMultipleChoices {
		return requestID, w.Failure()
	}
	if w.received {
		return requestID, nil
	}
	if err := json.Unmarshal(w.body.Bytes(), out); err != nil {
		return requestID, fmt.Errorf("decode the response of %s: %w", r.URL.Path, err)
	}
	return requestID, nil
}

// Respond sends an outer response that has a Content-Length and must not be cached.
func Respond(w http.ResponseWriter, status int, contentType string, body []byte) {
	h := w.Header()
	transport.JSON(h)
	h["Content-Type"], h["Content-Length"] = []string{contentType}, []string{strconv.Itoa(len(body))}
	w.WriteHeader(status)
	_, _ = w.Write(body) // it fails only if the caller has gone
}

// A Recorder receives an inner response. Deadlines apply to the caller's connection, so a signature
// leaves within its age limit or not at all.
type Recorder struct {
	outer  http.ResponseWriter
	header http.Header
	stream bool // pass a successful response on to outer
	status int
	body   bytes.Buffer

	certificate *wire.IssuedCertificate // where to store one, if the caller expects it
	received    bool
}

// NewRecorder returns a Recorder that buffers every response.
func NewRecorder(outer http.ResponseWriter) *Recorder {
	return &Recorder{outer: outer, header: http.Header{}}
}

// NewStream returns a Recorder that buffers errors, and passes any other status and body on to outer.
// The inner handler sets its headers in header.
func NewStream(outer http.ResponseWriter, header http.Header) *Recorder {
	return &Recorder{outer: outer, header: header, stream: true}
}

// ReceiveCertificate lets the API skip JSON for the chain, which would cost 7% of a request's time.
// A response that another node has sent still arrives through Write.
func (w *Recorder) ReceiveCertificate(cert wire.IssuedCertificate) bool {
	if w.certificate != nil {
		*w.certificate, w.received = cert, true
	}
	return w.received
}

func (w *Recorder) Header() http.Header         { return w.header }
func (w *Recorder) Unwrap() http.ResponseWriter { return w.outer }

func (w *Recorder) WriteHeader(status int) {
	w.status = status
	if w.stream && status < http.StatusBadRequest {
		w.outer.WriteHeader(status)
	}
}

func (w *Recorder) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if w.stream && w.status < http.StatusBadRequest {
		return w.outer.Write(p)
	}
	return w.body.Write(p)
}

// Status returns the status of the inner response.
func (w *Recorder) Status() int { return w.status }

// Failure returns the error in the inner response, and copies its Retry-After to the outer one.
func (w *Recorder) Failure() error {
	if after := w.header["Retry-After"]; after != nil {
		w.outer.Header()["Retry-After"] = after
	}
	return wire.ReadError(w.status, &w.body)
}
