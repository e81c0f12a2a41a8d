package idp_test

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// startProxy runs a proxy that tunnels only to target, for the user node with the password secret.
func startProxy(t *testing.T, target string) (address string, tunnels *atomic.Int32) {
	tunnels = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != target || r.Header.Get("Proxy-Authorization") != "Basic bm9kZTpzZWNyZXQ=" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		upstream, err := new(net.Dialer).DialContext(r.Context(), "tcp", target)
		if err != nil {
			t.Error(err)
			return
		}
		defer upstream.Close()
		tunnels.Add(1)
		// Hijack before responding: until then, net/http may consume the start of the ClientHello.
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n"); err != nil {
			t.Error(err)
			return
		}
		go func() { _, _ = io.Copy(conn, upstream) }() // the client reports a broken tunnel
		_, _ = io.Copy(upstream, buffered.Reader)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), tunnels
}

func TestFetchThroughProxy(t *testing.T) {
	provider := idptest.New(t)
	for _, c := range []struct {
		user    string
		direct  []string
		tunnels int32
		wantErr string
	}{
		{user: "node:secret", tunnels: 1},
		{user: "node:secret", direct: []string{"127.0.0.2"}, tunnels: 1},
		{user: "node:secret", direct: []string{"127.0.0.1"}},
		{user: "node:hunter2", wantErr: "refused the connection with status 407"},
	} {
		address, tunnels := startProxy(t, strings.TrimPrefix(provider.URL, "https://"))
		proxy, err := idp.ParseProxy("http://"+c.user+"@"+address, c.direct)
		if err != nil {
			t.Fatal(err)
		}
		set, err := proxy.Fetch(t.Context(), &lifecycle.IDP{Issuer: provider.URL, CA: provider.CA, Source: provider.URL + "/keys"})
		if c.wantErr == "" && (err != nil || len(set.Keys) != 1) || tunnels.Load() != c.tunnels {
			t.Errorf("%+v: %d keys, %d tunnels, error %v", c, len(set.Keys), tunnels.Load(), err)
		}
		if c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%+v: error = %v", c, err)
		}
	}
}

func TestParseProxyErrors(t *testing.T) {
	for _, address := range []string{"127.0.0.1:3128", "ftp://node:hunter2@127.0.0.1", "http://node:hunter2@127.0.0.1:x", "http://127.0.0.1/proxy.pac"} {
		if _, err := idp.ParseProxy(address, nil); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseProxy(%q) error = %v", address, err)
		}
	}
	for _, host := range []string{"", "*", "127.0.0.0/8", "localhost:443"} {
		if _, err := idp.ParseProxy("http://127.0.0.1:3128", []string{host}); err == nil {
			t.Errorf("no_proxy entry %q was accepted", host)
		}
	}
}
