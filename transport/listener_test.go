package transport

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
)

// onePort serves h over TLS and plain HTTP on one port until the test ends.
func onePort(t *testing.T, l net.Listener, h http.Handler, o ServerOptions) (address string, trust *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	o.TLS, o.PlainToo = cmp.Or(o.TLS, new(tls.Config)), true
	o.TLS.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- Serve(ctx, l, h, o) }()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Errorf("the end of the server: %v", err)
		}
	})
	return l.Addr().String(), &tls.Config{RootCAs: pool}
}

func TestOnePortSpeaksBoth(t *testing.T) {
	file := filepath.Join(t.TempDir(), "large")
	large := strings.Repeat("0123456789abcdef", 1<<16)
	if err := os.WriteFile(file, []byte(large), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address, trust := onePort(t, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/large" {
			http.ServeFile(w, r, file)
			return
		}
		_, _ = fmt.Fprintf(w, "%s %t", r.Proto, r.TLS != nil)
	}), ServerOptions{HeaderTimeout: time.Minute})
	transport := &http.Transport{TLSClientConfig: trust, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	web := &http.Client{Transport: transport}
	get := func(url string) string {
		resp, err := web.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for range 2 { // the second time over the same connections
		if got := get("http://" + address); got != "HTTP/1.1 false" {
			t.Errorf("over plain HTTP: %s", got)
		}
		if got := get("https://" + address); got != "HTTP/2.0 true" {
			t.Errorf("over TLS: %s", got)
		}
	}
	for _, scheme := range []string{"http://", "https://"} {
		if got := get(scheme + address + "/large"); got != large {
			t.Errorf("a file over %s: %d of %d bytes", scheme, len(got), len(large))
		}
	}
}

// TestSilentConnections: whoever connects and says nothing takes places like everybody
// else, is the first to go, and goes by itself in the end.
func TestSilentConnections(t *testing.T) { synctest.Test(t, testSilentConnections) }

func testSilentConnections(t *testing.T) {
	address, _ := onePort(t, memnet.Listen(), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") }),
		ServerOptions{MaxConnections: 2, HeaderTimeout: 2 * time.Second})
	dial := func() net.Conn {
		c, err := memnet.Dial(t.Context(), "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		return c
	}
	ended := func(c net.Conn) { // waits until the server has closed it
		t.Helper()
		if n, err := c.Read(make([]byte, 1)); n != 0 || err == nil || os.IsTimeout(err) {
			t.Errorf("%d bytes, %v: want the end of the connection", n, err)
		}
	}
	first := dial()
	second := dial()
	third := dial()
	ended(first) // made room for the third
	if _, err := io.WriteString(third, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(third), nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", resp, err)
	}
	_ = resp.Body.Close()
	ended(second) // its time for a first byte is over
}
