//go:build linux

package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestRelayGetsNodeCertificate(t *testing.T) {
	wildcard := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{{Leaf: &x509.Certificate{DNSNames: []string{"*.example.com"}}}}}
	b := &browserCert{config: wildcard, read: time.Now().Add(time.Hour)}
	hello := &tls.ClientHelloInfo{ServerName: "n1.example.com", SupportedProtos: []string{"http/1.1"}}
	if must(b.forClient(hello))(t) != wildcard {
		t.Error("a browser got the node's certificate")
	}
	hello.SupportedProtos = newRelayTransport(&tls.Config{MinVersion: tls.VersionTLS13}, nil).TLSClientConfig.NextProtos
	if must(b.forClient(hello))(t) != nil {
		t.Error("a node got the certificate for browsers, which it cannot verify")
	}
}

func TestRelayClosesConnectionToFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, frozen := net.Pipe()
		relay := newRelayTransport(&tls.Config{MinVersion: tls.VersionTLS13}, nil)
		relay.DialContext = func(context.Context, string, string) (net.Conn, error) { return near, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if resp, err := relay.RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodHead, "https://n1.test", nil))(t)); err == nil {
			t.Error("the request succeeded", resp.Body.Close())
		}
		noError(t, frozen.SetReadDeadline(time.Now().Add(time.Minute)))
		if _, err := io.Copy(io.Discard, frozen); err != nil {
			t.Errorf("the connection is still open: %v", err)
		}
		noError(t, frozen.Close())
	})
}
