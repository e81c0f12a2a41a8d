package vault

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// innerHost is no node's address, so a node that lacks a key relays the request.
const innerHost = "vault.invalid"

// get and post call the API with the caller's credential. Parts of path that come from the caller
// must have been validated.
func (c *call) get(path string, out any) error {
	return c.callAPI(c.apiRequest(http.MethodGet, path), out)
}

func (c *call) post(path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode a request: %w", err)
	}
	r := c.apiRequest(http.MethodPost, path)
	r.Header["Content-Type"] = []string{wire.TypeJSON}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return c.callAPI(r, out)
}

// apiRequest takes only the address, the context and the User-Agent from the caller's request.
func (c *call) apiRequest(method, path string) *http.Request {
	r := http.Request{Method: method, URL: &url.URL{Path: path}, Host: innerHost, RemoteAddr: c.r.RemoteAddr, Body: http.NoBody,
		Header: http.Header{"Authorization": {wire.BearerScheme + c.credential}, "User-Agent": {c.r.UserAgent()}}}
	if c.principal != "" {
		r.Header.Set(wire.HeaderPrincipal, c.principal)
		return r.WithContext(api.WithVaultLogin(c.r.Context()))
	}
	return r.WithContext(c.r.Context())
}

func (c *call) callAPI(r *http.Request, out any) error {
	c.reachedAPI = true
	w := &recorder{outer: c.w, header: http.Header{}}
	w.certificate, _ = out.(*wire.IssuedCertificate)
	c.API.ServeHTTP(w, r)
	c.requestID = w.header.Get(wire.HeaderRequestID)
	if w.status >= http.StatusMultipleChoices {
		return w.failure()
	}
	if w.received {
		return nil
	}
	if err := json.Unmarshal(w.body.Bytes(), out); err != nil {
		return fmt.Errorf("decode the response of %s: %w", r.URL.Path, err)
	}
	return nil
}

// authorize fails unless the credential is valid, and has c.permission if that is set.
func (c *call) authorize() error {
	if c.permission.Verb == "" {
		return c.get(wire.PathWhoAmI, new(wire.WhoAmI))
	}
	var d wire.Decision
	if err := c.post(wire.PathCanI, c.permission, &d); err != nil {
		return err
	}
	if !d.Allowed {
		return wire.Errorf(wire.Denied, "%s", d.Why)
	}
	return nil
}

// servePublic streams the public listener's response for path, unless it is an error.
func (c *call) servePublic(path string) error {
	r := c.r.Clone(c.r.Context())
	r.URL = &url.URL{Path: path}
	r.Header.Del("Accept")                             // it would select another format
	r.Header.Set("Content-Type", wire.TypeOCSPRequest) // Vault requires none, and other routes have no body
	w := &recorder{outer: c.w, header: c.w.Header(), stream: true}
	c.Public.ServeHTTP(w, r)
	if w.status >= http.StatusBadRequest {
		return w.failure()
	}
	return nil
}

// A recorder buffers an inner response. Deadlines apply to the caller's connection, so a signature
// leaves within its age limit or not at all.
type recorder struct {
	outer  http.ResponseWriter
	header http.Header
	stream bool // pass a successful response on to outer
	status int
	body   bytes.Buffer

	certificate *wire.IssuedCertificate // where to store one, if the caller expects it
	received    bool
}

// ReceiveCertificate lets the API skip JSON for the chain, which would cost 7% of a request's time.
// A response that another node has sent still arrives through Write.
func (w *recorder) ReceiveCertificate(cert wire.IssuedCertificate) bool {
	if w.certificate != nil {
		*w.certificate, w.received = cert, true
	}
	return w.received
}

func (w *recorder) Header() http.Header         { return w.header }
func (w *recorder) Unwrap() http.ResponseWriter { return w.outer }

func (w *recorder) WriteHeader(status int) {
	if w.status = status; w.stream && status < http.StatusBadRequest {
		// Caches must not serve one namespace's CA or CRL to another. Older nginx reads only one line.
		w.header.Set("Vary", strings.Join(append([]string{"X-Vault-Namespace"}, w.header["Vary"]...), ", "))
		w.outer.WriteHeader(status)
	}
}

func (w *recorder) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if w.stream && w.status < http.StatusBadRequest {
		return w.outer.Write(p)
	}
	return w.body.Write(p)
}

func (w *recorder) failure() error {
	if after := w.header["Retry-After"]; after != nil {
		w.outer.Header()["Retry-After"] = after
	}
	return wire.ReadError(w.status, &w.body)
}

// An envelope is the body of Vault's successful responses.
type envelope struct {
	RequestID     string    `json:"request_id"`
	LeaseID       string    `json:"lease_id"`
	Renewable     bool      `json:"renewable"`
	LeaseDuration int       `json:"lease_duration"`
	Data          any       `json:"data"`
	WrapInfo      *struct{} `json:"wrap_info"`
	Warnings      []string  `json:"warnings"`
	Auth          *auth     `json:"auth"`
}

type object = map[string]any

func (c *call) respond(data any) error { return c.writeEnvelope(envelope{Data: data}) }

func (c *call) writeEnvelope(e envelope) error {
	e.RequestID, e.Warnings = c.requestID, c.warnings
	return c.writeJSON(http.StatusOK, e)
}

func (c *call) writeJSON(status int, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode a response: %w", err)
	}
	return c.write(status, wire.TypeJSON, body)
}

func (c *call) write(status int, contentType string, body []byte) error {
	h := c.w.Header()
	transport.JSON(h)
	h["Content-Type"], h["Content-Length"] = []string{contentType}, []string{strconv.Itoa(len(body))}
	c.w.WriteHeader(status)
	_, _ = c.w.Write(body) // it fails only if the caller has gone
	return nil
}

func (c *call) fail(err error) {
	e := transport.Failure(err)
	if e.Code == wire.Internal && e.Status == 0 { // the inner handlers log their own
		c.Logger.Error("serve a Vault client", "err", userinput.Redact(err.Error()))
	}
	status, text := c.statusOf(e), e.Error()
	if e.HTTPStatus() == http.StatusUnauthorized {
		text = "invalid token: " + text // Vault's agent logs in again only after a 403 with these words
		e.Hint = c.credentialHint()
	}
	if status == http.StatusForbidden {
		text = "permission denied: " + text // Nomad logs in again if a renewal fails with these words
	}
	if e.Hint != "" {
		text += " (" + e.Hint + ")"
	}
	_ = c.writeJSON(status, object{"errors": []string{userinput.Redact(text)}}) // strings always encode
}

// statusOf returns the status that Vault's clients expect for e.
func (c *call) statusOf(e *wire.Error) int {
	switch status := e.HTTPStatus(); {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return http.StatusForbidden
	case status == http.StatusNotFound && (c.r.Method == http.MethodGet || c.r.Method == http.MethodHead),
		status == http.StatusMethodNotAllowed, status == http.StatusTooManyRequests, status == http.StatusInternalServerError:
		return status
	case e.Retryable, status > http.StatusInternalServerError:
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}
