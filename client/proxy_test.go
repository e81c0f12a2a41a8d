package client

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// startProxy returns the address of a proxy for the user "ann" with the password "s3/cret". It
// connects to in-memory servers, which a direct connection cannot reach.
func startProxy(t *testing.T) string {
	t.Helper()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic YW5uOnMzL2NyZXQ=" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		node, err := memnet.Dial(r.Context(), "tcp", r.Host)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer node.Close()
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		// The client reports any failure.
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(conn, node) }()
		_, _ = io.Copy(node, conn)
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

// statusFrom is one call of a client with the default dialer.
func statusFrom(t *testing.T, addr string, ca *x509.Certificate) error {
	t.Helper()
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	c, err := New(Config{Addrs: []string{addr}, CA: pool, Token: "chy_test", Patience: time.Millisecond})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Status(t.Context())
	return err
}

func TestProxy(t *testing.T) {
	node := quietTLS(t, nil, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Status{}) })
	proxy, ca := startProxy(t), node.Certificate()
	login := "ann:" + url.QueryEscape("s3/cret") + "@"
	for _, c := range []struct {
		proxy, addr string
		ca          *x509.Certificate
		want        string // "" = success
	}{
		{"http://" + login + proxy, node.URL, ca, ""},
		{login + proxy + "/", node.URL, ca, ""},
		{"http://" + login + proxy, node.URL, newMember(t, "other", 1).ca, "not by the cluster's CA"},
		{"http://ann:wrong-cret@" + proxy, node.URL, ca, "proxy " + proxy + ": CONNECT failed with status 407"},
		{"https://" + login + proxy, node.URL, ca, "does not look like a TLS handshake"},
		{"http://ann:s3/cret@" + proxy, node.URL, ca, "must be a URL"},
		{"http://ann:3#cret@" + proxy, node.URL, ca, "must be a URL"},
		{"socks5://" + login + proxy, node.URL, ca, "must be a URL"},
		{"http://" + login + proxy, "HTTP://" + proxy, ca, "would reveal credentials"},
	} {
		t.Setenv("CHANCERY_PROXY", c.proxy)
		err := statusFrom(t, c.addr, c.ca)
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "cret")) {
			t.Errorf("proxy %s: got %v, want %q without the password", c.proxy, err, c.want)
		}
	}
}

func TestSilentProxyDoesNotBlockCancellation(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	defer proxy.Close()
	t.Setenv("CHANCERY_PROXY", proxy.URL)
	var cfg Config
	if _, err := cfg.setDefaultDial(); err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.Dial(ctx, "tcp", "127.0.0.1:1"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want a cancellation", err)
	}
}

func TestIgnoredProxyIsMentioned(t *testing.T) {
	// This server is reached directly, but drops the connection as a firewall might.
	node := httptest.NewUnstartedServer(nil)
	node.Config.ConnState = func(conn net.Conn, _ http.ConnState) { _ = conn.Close() }
	node.Start()
	defer node.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the client used https_proxy") }))
	defer proxy.Close()
	t.Setenv("CHANCERY_PROXY", "")
	t.Setenv("HTTPS_PROXY", "")
	for value, want := range map[string]bool{"": false, proxy.URL: true} {
		t.Setenv("https_proxy", value)
		err := statusFrom(t, node.URL, newMember(t, "n1", 1).ca)
		if err == nil || strings.Contains(err.Error(), "set CHANCERY_PROXY") != want {
			t.Errorf("https_proxy=%s: got %v, want a mention: %t", value, err, want)
		}
	}
}
