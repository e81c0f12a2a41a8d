package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pires/go-proxyproto"
)

func mustTrust(tb testing.TB, header ProxyHeader, addresses ...string) TrustedProxies {
	tb.Helper()
	p, err := ParseTrustedProxies(addresses, header)
	if err != nil {
		tb.Fatal(err)
	}
	return p
}

func TestParseTrustedProxiesRejects(t *testing.T) {
	for address, header := range map[string]ProxyHeader{"10.0.0.1": "", "10.0.0.2": "forwarded", "lb.test": ForwardedFor, "0.0.0.0/0": ForwardedFor, "::/0": ProxyProtocol, "": ForwardedFor} {
		if _, err := ParseTrustedProxies([]string{address}, header); err == nil {
			t.Errorf("%q with %q was accepted", address, header)
		}
	}
}

func TestForwardedFor(t *testing.T) {
	p := mustTrust(t, ForwardedFor, "10.0.0.0/24", "fd00::1")
	for _, c := range []struct {
		peer   string
		header []string
		want   string
	}{
		{"192.0.2.1:1", []string{"192.0.2.9"}, "192.0.2.1"},
		{"10.0.0.1:1", nil, "10.0.0.1"},
		{"10.0.0.1:1", []string{"192.0.2.9, 192.0.2.1"}, "192.0.2.1"},
		{"10.0.0.1:1", []string{"192.0.2.9", "192.0.2.1:80,10.0.0.2"}, "192.0.2.1"},
		{"10.0.0.1:1", []string{"192.0.2.9, unknown"}, "10.0.0.1"},
		{"10.0.0.1:1", []string{"192.0.2.9,"}, "10.0.0.1"},
		{"[::ffff:10.0.0.1]:1", []string{"::ffff:192.0.2.1"}, "192.0.2.1"},
		{"[fd00::1]:1", []string{"[2001:db8::1%x]"}, "2001:db8::1"},
	} {
		if got := p.client(parseIP(c.peer), c.header); got.String() != c.want {
			t.Errorf("%s with %q: got %s, want %s", c.peer, c.header, got, c.want)
		}
	}
}

func FuzzForwardedFor(f *testing.F) {
	p := mustTrust(f, ForwardedFor, "10.0.0.0/24")
	f.Add("10.0.0.2, [::1]:80")
	f.Fuzz(func(t *testing.T, fromClient string) {
		if got := p.client(parseIP("10.0.0.1"), []string{fromClient + ", 192.0.2.1"}); got.String() != "192.0.2.1" {
			t.Errorf("the client chose its address: %s", got)
		}
	})
}

// serveAddresses starts a server on loopback that responds with the client and socket addresses.
func serveAddresses(t *testing.T, o ServerOptions) (addr string, client *tls.Config) {
	t.Helper()
	certs := httptest.NewTLSServer(nil)
	certs.Close()
	o.TLS = &tls.Config{Certificates: certs.TLS.Certificates}
	client = certs.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	client.ServerName = "127.0.0.1"
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprint(w, AddressOf(r.RemoteAddr), " ", AddressOf(SocketAddr(r)))
		}), o)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String(), client
}

// askAddresses sends a request with X-Forwarded-For after the preface. It returns "" for a rejection.
func askAddresses(t *testing.T, addr, preface string, config *tls.Config) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := io.WriteString(c, preface); err != nil {
		t.Fatal(err)
	}
	if config != nil {
		c = tls.Client(c, config)
	}
	if _, err := io.WriteString(c, "GET / HTTP/1.0\r\nX-Forwarded-For: 192.0.2.2\r\n\r\n"); err != nil {
		return ""
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return ""
	}
	return string(body)
}

func TestTrustedProxies(t *testing.T) {
	const v1 = "PROXY TCP4 192.0.2.1 127.0.0.1 1234 443\r\n"
	v2, err := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2}).Format()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		proxies       TrustedProxies
		preface, want string
	}{
		"no proxies":              {TrustedProxies{}, "", "127.0.0.1 127.0.0.1"},
		"header":                  {mustTrust(t, ForwardedFor, "127.0.0.1"), "", "192.0.2.2 127.0.0.1"},
		"untrusted header":        {mustTrust(t, ForwardedFor, "127.0.0.2"), "", "127.0.0.1 127.0.0.1"},
		"PROXY instead of header": {mustTrust(t, ForwardedFor, "127.0.0.1"), v1, ""},
		"PROXY v1":                {mustTrust(t, ProxyProtocol, "127.0.0.1"), v1, "192.0.2.1 127.0.0.1"},
		"PROXY v2":                {mustTrust(t, ProxyProtocol, "127.0.0.1"), string(v2), "192.0.2.1 127.0.0.1"},
		"PROXY twice":             {mustTrust(t, ProxyProtocol, "127.0.0.1"), v1 + v1, ""},
		"PROXY missing":           {mustTrust(t, ProxyProtocol, "127.0.0.1"), "", ""},
		"untrusted PROXY":         {mustTrust(t, ProxyProtocol, "127.0.0.2"), v1, ""},
		"direct client":           {mustTrust(t, ProxyProtocol, "127.0.0.2"), "", "127.0.0.1 127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, plainToo := range []bool{false, true} {
				addr, config := serveAddresses(t, ServerOptions{Proxies: c.proxies, PlainToo: plainToo})
				if got := askAddresses(t, addr, c.preface, config); got != c.want {
					t.Errorf("TLS: got %q, want %q", got, c.want)
				}
				if got := askAddresses(t, addr, c.preface, nil); plainToo && got != c.want {
					t.Errorf("plain: got %q, want %q", got, c.want)
				}
			}
		})
	}
}

func TestTLS12RequiresAEAD(t *testing.T) {
	addr, config := serveAddresses(t, ServerOptions{})
	config.MaxVersion = tls.VersionTLS12
	for suite, want := range map[uint16]bool{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: true, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA: false, tls.TLS_RSA_WITH_AES_128_GCM_SHA256: false} {
		config.CipherSuites = []uint16{suite}
		if got := askAddresses(t, addr, "", config) != ""; got != want {
			t.Errorf("%s: accepted = %t", tls.CipherSuiteName(suite), got)
		}
	}
}
