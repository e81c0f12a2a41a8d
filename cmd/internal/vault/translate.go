package vault

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// get and post call the API with the caller's credential. Parts of path that come from the caller
// must have been validated.
func (c *call) get(path string, out any) error {
	return c.callAPI(c.apiRequest(http.MethodGet, path), out)
}

func (c *call) post(path string, in, out any) error {
	r := c.apiRequest(http.MethodPost, path)
	if err := inproc.SetJSON(r, in); err != nil {
		return err
	}
	return c.callAPI(r, out)
}

// postOrder is post for a request for a certificate. Its ID tells the renewal report that the client
// may renew as late as Vault's agent does.
func (c *call) postOrder(path string, in, out any) error {
	id, err := uuid.NewV7()
	if err != nil {
		return fmt.Errorf("generate a request ID: %w", err)
	}
	r := c.apiRequest(http.MethodPost, path)
	r.Header[wire.HeaderRequestID] = []string{command.VaultRequestID(id.String())}
	if err := inproc.SetJSON(r, in); err != nil {
		return err
	}
	return c.callAPI(r, out)
}

func (c *call) apiRequest(method, path string) *http.Request {
	r := inproc.NewRequest(c.r, method, path, c.credential)
	if c.principal != "" {
		r.Header.Set(wire.HeaderPrincipal, c.principal)
		return r.WithContext(api.WithVaultLogin(r.Context()))
	}
	return r
}

func (c *call) callAPI(r *http.Request, out any) (err error) {
	c.reachedAPI = true
	c.requestID, err = inproc.Call(c.API, c.w, r, out)
	if err == nil && c.verified != nil {
		// A signature must not leave the node if the login was revoked meanwhile.
		_, err = c.Logins.Expiry(c.verified)
	}
	return err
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
	w := inproc.NewStream(namespaceWriter{c.w}, c.w.Header())
	c.Public.ServeHTTP(w, r)
	if w.Status() >= http.StatusBadRequest {
		return w.Failure()
	}
	return nil
}

// A namespaceWriter keeps caches from serving one namespace's CA or CRL to another.
type namespaceWriter struct{ http.ResponseWriter }

func (w namespaceWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w namespaceWriter) WriteHeader(status int) {
	h := w.Header()
	h.Set("Vary", strings.Join(append([]string{"X-Vault-Namespace"}, h["Vary"]...), ", ")) // older nginx reads only one line
	w.ResponseWriter.WriteHeader(status)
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
	inproc.Respond(c.w, status, contentType, body)
	return nil
}

func (c *call) fail(err error) {
	e := transport.Failure(loginFailure(err))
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
