package client

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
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
