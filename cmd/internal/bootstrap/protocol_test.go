package bootstrap

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/tlsmux"
)

func newSecret(t *testing.T) Secret {
	t.Helper()
	s, err := ParseSecret("secret", NewSecretFile())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// serve serves h on the join protocol, with the certificate of package httptest.
func serve(t *testing.T, h http.Handler) Peers {
	t.Helper()
	donor := httptest.NewTLSServer(nil)
	defer donor.Close()
	srv := httptest.NewUnstartedServer(h)
	mux := tlsmux.New(tlsmux.Config{})
	mux.SetCertificate(&tls.Certificate{Certificate: donor.TLS.Certificates[0].Certificate, PrivateKey: donor.TLS.Certificates[0].PrivateKey})
	if err := mux.Start(srv.Listener); err != nil {
		t.Fatal(err)
	}
	srv.Listener, srv.Config.ConnContext = mux.Listener(tlsmux.Join), ConnContext
	srv.Start()
	t.Cleanup(func() {
		srv.Close()
		if err := mux.Close(); err != nil {
			t.Error(err)
		}
	})
	return Peers{Address(srv.Listener.Addr().String())}
}

func TestQuery(t *testing.T) {
	secret := newSecret(t)
	honest := Handler{Log: slog.New(slog.DiscardHandler), Secret: func() (Secret, error) { return secret, nil },
		Status: func(r Request) Status { return Status{State: Blank, Reason: string(r.From)} }}
	peer := serve(t, honest)
	if r := Query(t.Context(), secret, peer, Request{From: "a:1"})[0]; r.Err != nil || r.Status.State != Blank || r.Status.Reason != "a:1" {
		t.Errorf("the right secret: %+v", r)
	}
	if r := Query(t.Context(), newSecret(t), peer, Request{})[0]; !errors.Is(r.Err, ErrWrongSecret) {
		t.Errorf("the wrong secret: %+v", r)
	}

	// A server without the secret can neither reflect the request nor replay an earlier response.
	reflector := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(macHeader, r.Header.Get(macHeader))
		if _, err := io.Copy(w, r.Body); err != nil {
			t.Error(err)
		}
	}))
	if r := Query(t.Context(), secret, reflector, Request{})[0]; !errors.Is(r.Err, ErrWrongSecret) {
		t.Errorf("a reflected request: %+v", r)
	}
	recorded := make(chan *httptest.ResponseRecorder, 1)
	replayer := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rec := httptest.NewRecorder()
		select {
		case rec = <-recorded:
		default:
			honest.ServeHTTP(rec, r)
			recorded <- rec
		}
		w.Header().Set(macHeader, rec.Header().Get(macHeader))
		if _, err := w.Write(bytes.Clone(rec.Body.Bytes())); err != nil {
			t.Error(err)
		}
	}))
	for _, want := range []error{nil, ErrWrongSecret} {
		if r := Query(t.Context(), secret, replayer, Request{})[0]; !errors.Is(r.Err, want) {
			t.Errorf("a recorded response: got %+v, want %v", r, want)
		}
	}
}

func TestSecret(t *testing.T) {
	const text = "correct-horse-battery-staple-0123456789"
	for _, content := range []string{"", text[:MinSecretBytes-1], text + "\n" + text, text + "\xff\x00"} {
		if _, err := ParseSecret("file", []byte(content)); err == nil || strings.Contains(err.Error(), "horse") {
			t.Errorf("%q: %v", content, err)
		}
	}
	s, err := ParseSecret("file", []byte(text))
	if printed := fmt.Sprintf("%v %+v %#v", s, s, s); err != nil || strings.Contains(printed, "horse") {
		t.Fatalf("printed as %s, %v", printed, err)
	}
	token := s.JoinSecret("x", "a:1")
	if token == s.JoinSecret("y", "a:1") || token == s.JoinSecret("x", "b:1") || token == newSecret(t).JoinSecret("x", "a:1") {
		t.Error("a join token does not depend on the cluster, the peer and the secret")
	}
}
