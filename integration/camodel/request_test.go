package camodel

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// recorder accepts the deadline that a node sets before it writes a signature.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) SetWriteDeadline(time.Time) error { return nil }

// serve calls a handler in process. A refusal is an error, and an internal error breaks a rule.
func (c *cluster) serve(h http.Handler, method, path string, header http.Header, body []byte) ([]byte, error) {
	r := must(http.NewRequestWithContext(c.t.Context(), method, baseURL+path, bytes.NewReader(body)))
	r.Header = header
	r.RemoteAddr = "127.0.0.1:1"
	w := recorder{httptest.NewRecorder()}
	h.ServeHTTP(w, r)
	if w.Code < http.StatusMultipleChoices {
		return w.Body.Bytes(), nil
	}
	refusal := new(wire.Error)
	if json.Unmarshal(w.Body.Bytes(), refusal) != nil || refusal.Code == wire.Internal {
		broken("internal-error", "%s %s: %s", method, path, w.Body)
	}
	return nil, refusal
}

// download returns a file of the public listener, or nothing.
func (c *cluster) download(path string) []byte {
	body, err := c.serve(c.public, http.MethodGet, path, http.Header{}, nil)
	if wire.CodeOf(err) != wire.NotFound {
		check(err)
	}
	return body
}

// requestID returns the UUIDv7 of the next call.
func (c *cluster) requestID() string {
	at := int64(c.clock.At())
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", at>>16, at&0xffff, c.requests)
}

// call sends a request to the API of a node. Without a body, it is a GET.
func call[T any](n *node, path string, in any) (out T, err error) {
	c := n.cluster
	header := http.Header{"Authorization": {"Bearer " + c.token}}
	method := http.MethodGet
	var body []byte
	if in != nil {
		method = http.MethodPost
		body = must(json.Marshal(in))
		header.Set("Content-Type", wire.TypeJSON)
		header.Set(wire.HeaderRequestID, c.requestID())
		c.requests++
	}
	response, err := c.serve(n.api, method, path, header, body)
	if err != nil {
		return out, err
	}
	return decode[T](response), nil
}

// change commits a change of a named object.
func (c *cluster) change(pattern, name string, in any) error {
	_, err := call[struct{}](c.leader(), wire.Path(pattern, name)+"?wait=committed", in)
	return err
}

func decode[T any](text []byte) (out T) {
	check(json.Unmarshal(text, &out))
	return out
}

func encodePEM(certs ...*x509.Certificate) string {
	var text []byte
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return string(text)
}

// parsed maps DER to its one parsed form, so that pointers identify certificates and CRLs.
type parsed[T any] struct {
	parse func([]byte) (*T, error)
	byDER map[string]*T
}

func newParsed[T any](parse func([]byte) (*T, error)) parsed[T] {
	return parsed[T]{parse, map[string]*T{}}
}

func (p parsed[T]) fromDER(der []byte) *T {
	if p.byDER[string(der)] == nil {
		p.byDER[string(der)] = must(p.parse(der))
	}
	return p.byDER[string(der)]
}

func (p parsed[T]) fromPEM(text string) (all []*T) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, p.fromDER(block.Bytes))
	}
	return all
}
