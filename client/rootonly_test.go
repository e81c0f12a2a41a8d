package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"testing"
)

// A profile can give any caller a URI, so only a node CA may identify a node by one.
func TestNodeURIFromAnotherCA(t *testing.T) {
	m := newMember(t, "root", 1)
	m.ca = m.issue(&x509.Certificate{Subject: pkix.Name{CommonName: "Example Root CA"}, IsCA: true, BasicConstraintsValid: true})
	leaf := m.issue(&x509.Certificate{DNSNames: []string{"www.example.com"}, URIs: []*url.URL{{Scheme: "chancery", Host: "test", Path: "/node/n1"}}})
	view, conn := viewOfFile(casOf(m)), tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}
	if err := verifyServer(conn, view, "www.example.com"); err != nil {
		t.Errorf("for its own name: %v", err)
	}
	if verifyServer(conn, view, "pki.example.com") == nil {
		t.Error("the certificate was accepted for another name")
	}
}

// Only tls_names are reserved, so a tenant may have a certificate for a member's own host name.
func TestRootOnlyClientRequiresReservedName(t *testing.T) {
	for commonName, ownName := range map[string]bool{"node n1": false, "a browser certificate": true} {
		m := newMember(t, "root", 1)
		m.ca = m.issue(&x509.Certificate{Subject: pkix.Name{CommonName: "Example Root CA"}, IsCA: true, BasicConstraintsValid: true})
		leaves := map[string]*x509.Certificate{
			"pki.test:7600": m.issue(&x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: []string{"pki.test"}}),
			"n2.test:7600":  m.issue(&x509.Certificate{DNSNames: []string{"n2.test"}}),
		}
		listeners := map[string]net.Listener{}
		for addr, leaf := range leaves {
			l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: m.key}}})
			if err != nil {
				t.Fatal(err)
			}
			listeners[addr] = l
			server := &http.Server{ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
			go server.Serve(l) //nolint:errcheck // it ends when the test closes it
			defer server.Close()
		}
		c, err := New(Config{Addrs: []string{"pki.test:7600"}, CA: poolOf([]*x509.Certificate{m.ca}), Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, listeners[addr].Addr().String())
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, step := range []struct {
			addr string
			ok   bool
		}{{"pki.test:7600", true}, {"n2.test:7600", ownName}} {
			conn, err := c.dialTLS(t.Context(), "tcp", step.addr)
			if err == nil {
				defer conn.Close()
			}
			if _, wrongName := errors.AsType[x509.HostnameError](err); step.ok && err != nil || !step.ok && !wrongName {
				t.Errorf("after %q, dial %s = %v, want success: %t", commonName, step.addr, err, step.ok)
			}
		}
	}
}
