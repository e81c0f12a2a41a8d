package lifecycle

import (
	"strings"
	"testing"
)

func TestCheckTLS(t *testing.T) {
	for _, c := range []struct {
		issuer, names string
		ok            bool
	}{
		{"", "", true},
		{"tls", "pki.example.com localhost", true},
		{"tls", "", false},
		{"", "pki.example.com", false},
		{"TLS!", "pki.example.com", false},
		{"tls", "PKI.example.com", false},
		{"tls", "pki.example.com.", false},
		{"tls", "*.example.com", false},
		{"tls", "127.0.0.1", false},
		{"tls", "pki.example.com:7600", false},
		{"tls", "pki.example.com pki.example.com", false},
	} {
		if err := (Settings{TLSIssuer: c.issuer, TLSNames: strings.Fields(c.names)}).CheckTLS(); (err == nil) != c.ok {
			t.Errorf("tls_issuer=%q tls_names=%q: %v", c.issuer, c.names, err)
		}
	}
}

func TestCheckNotReserved(t *testing.T) {
	s := Settings{TLSIssuer: "tls", TLSNames: []string{"pki.example.com"}}
	for name, reserved := range map[string]bool{
		"pki.example.com": true, "PKI.Example.com.": true, "*.example.com": true, "p*.example.com": true,
		"": false, "www.example.com": false, "*.pki.example.com": false, "a.pki.example.com": false, "*.com": false,
	} {
		if err := s.CheckNotReserved(name); (err != nil) != reserved {
			t.Errorf("%q: %v", name, err)
		}
	}
}
