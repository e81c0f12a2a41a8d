package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// slowReader is a connection whose write deadline can be looked at.
type slowReader struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (s *slowReader) SetWriteDeadline(t time.Time) error { s.deadline = t; return nil }

// TestWriteDeadline: whoever reads slowly gets a signature until its request is too
// old, and not a moment longer, on each endpoint that signs.
func TestWriteDeadline(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.create(wire.CreateKey{Name: "ci-tokens", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.create(wire.CreateKey{Name: "ci-jws", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r", Policy: json.RawMessage(`{"inputs":["jws"]}`)})
	for name, c := range map[string]struct {
		path string
		body any
	}{
		"sign":  {wire.Path(wire.PathSign, "ci"), wire.SignRequest{Message: []byte("x")}},
		"batch": {wire.Path(wire.PathSign, "ci"), wire.SignRequest{Items: []wire.SignItem{{Message: []byte("x")}, {Message: []byte("y")}}}},
		"jws":   {wire.Path(wire.PathSign, "ci-jws"), wire.SignRequest{Message: []byte("x"), Format: wire.FormatJWS}},
		"jwt":   {wire.Path(wire.PathJWT, "ci-tokens"), wire.JWTRequest{Claims: json.RawMessage(`{"sub":"s"}`)}},
	} {
		t.Run(name, func(t *testing.T) {
			body, err := json.Marshal(c.body)
			if err != nil {
				t.Fatal(err)
			}
			ask := func() (*slowReader, *http.Request) {
				r := httptest.NewRequest("POST", c.path, bytes.NewReader(body))
				r.Header.Set("Content-Type", wire.TypeJSON)
				r.Header.Set("Authorization", "Bearer "+secrets["signer"])
				return &slowReader{ResponseRecorder: httptest.NewRecorder()}, r
			}
			w, r := ask()
			before := time.Now()
			n.api.Handler().ServeHTTP(w, r)
			if w.Code != http.StatusOK {
				t.Fatalf("status %d: %s", w.Code, w.Body)
			}
			if w.deadline.After(time.Now().Add(time.Minute)) || w.deadline.Before(before.Add(time.Minute-time.Since(before))) {
				t.Errorf("the write deadline is %s after the request arrived, want %s", w.deadline.Sub(before), time.Minute)
			}
		})
	}
}

func TestCallerTimeout(t *testing.T) {
	for value, want := range map[string]time.Duration{"300": 300 * time.Millisecond, "": 0, "0": 0, "-1": 0, "soon": 0, "99999999999999999999": 0} {
		got, ok := callerTimeout(&http.Request{Header: http.Header{wire.HeaderTimeoutMS: {value}}})
		if ok != (want > 0) || ok && got != want {
			t.Errorf("%q: got %v and %t, want %v", value, got, ok, want)
		}
	}
}

// stopping is a journal that lets time pass when a release is recorded, which is
// between the gate and the connection.
type stopping struct {
	signing.Journal
	stop func()
}

func (s *stopping) AppendAsync(r audit.Record) error {
	if r.Kind == audit.SignReleased {
		s.stop()
	}
	return s.Journal.AppendAsync(r)
}

// TestStoppedAfterRelease freezes the process after the release check for longer than the
// age limit: the connection breaks and no byte of the answer is sent.
func TestStoppedAfterRelease(t *testing.T) {
	var frozen time.Duration
	n := start(t, func(c *Config) { c.Signer.Audit = &stopping{c.Signer.Audit, func() { frozen = time.Hour }} })
	n.create(createCI)
	real := n.elapsed
	n.elapsed = func() time.Duration { return real() + frozen }
	body, err := json.Marshal(wire.SignRequest{Message: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequest("POST", n.server.URL+wire.Path(wire.PathSign, "ci"), io.NopCloser(bytes.NewReader(body)))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", wire.TypeJSON)
	req.Header.Set("Authorization", "Bearer "+secrets["signer"])
	resp, err := n.client().Do(req)
	if err == nil {
		t.Fatalf("answered with %d", resp.StatusCode)
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the connection broke with %v, want EOF", err)
	}
	if n.signer.Expired.Load() != 1 {
		t.Errorf("%d expired signatures counted, want 1", n.signer.Expired.Load())
	}
}

func TestJWTPayload(t *testing.T) {
	n := start(t)
	n.create(wire.CreateKey{Name: "ci-tokens", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	path, now := wire.Path(wire.PathJWT, "ci-tokens"), n.clock.Now().Unix()
	payload := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"sub":"a\u0026b","iat":%d,"exp":%d}`, now, now+60))

	for _, body := range []any{wire.JWTRequest{Payload: payload}, `{"payload":"` + payload + `"}`} {
		token := get[wire.JWT](t, n.ask("signer", "POST", path, body)).Token
		if got := strings.Split(token, ".")[1]; got != payload {
			t.Errorf("the token's payload is %s, want %s", got, payload)
		}
		if v := get[wire.Verification](t, n.ask("signer", "POST", wire.Path(wire.PathVerify, "ci-tokens"), wire.VerifyRequest{Token: token})); !v.Valid {
			t.Errorf("verify = %+v", v)
		}
	}
	_ = refused(t, n.ask("signer", "POST", path, wire.JWTRequest{Payload: payload, Claims: json.RawMessage(`{}`)}), wire.Invalid)
	_ = refused(t, n.ask("signer", "POST", path, wire.JWTRequest{Payload: payload, TTL: lifecycle.Minute}), wire.Invalid)
	_ = refused(t, n.ask("signer", "POST", path, wire.JWTRequest{Payload: payload, Type: "other"}), wire.ClaimsRefused)
	_ = refused(t, n.ask("signer", "POST", path, `{"payload":""}`), wire.Invalid)

	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci-tokens"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	_ = refused(t, n.ask("signer", "POST", path, wire.JWTRequest{Payload: payload}), wire.KeyRevoked)
}
