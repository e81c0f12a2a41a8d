package api

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestRelayedClientAddress(t *testing.T) {
	for isNode, want := range map[bool]string{true: "192.0.2.9:7", false: "127.0.0.1:1"} {
		a := &API{Config: Config{IsNode: func([]*x509.Certificate) bool { return isNode }}}
		r := httptest.NewRequest(http.MethodPost, wire.PathKeys, nil)
		r.TLS, r.RemoteAddr = new(tls.ConnectionState), "127.0.0.1:1"
		r.Header.Set(headerClientAddr, "192.0.2.9:7")
		if got := a.withRelayedClient(r).RemoteAddr; got != want {
			t.Errorf("from a node = %t: got %s, want %s", isNode, got, want)
		}
	}
}

func TestProbesAcceptOPTIONS(t *testing.T) {
	n := start(t)
	for _, path := range []string{wire.PathLive, wire.PathReady} {
		w := httptest.NewRecorder()
		if n.api.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodOptions, path, nil)); w.Code != http.StatusOK {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}
