package ceremonycmd

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestSupersedes(t *testing.T) {
	certificate := func(domain string, from, until int) *x509.Certificate {
		day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
		return &x509.Certificate{PermittedDNSDomains: []string{domain}, NotBefore: day(from), NotAfter: day(until)}
	}
	current := certificate("pay.example.com", 10, 20)
	for _, test := range []struct {
		name   string
		signed *x509.Certificate
		want   bool
	}{
		{"the same", current, false},
		{"renewal", certificate("pay.example.com", 11, 21), true},
		{"older response", certificate("pay.example.com", 9, 19), false},
		{"new limits that expire sooner", certificate("api.pay.example.com", 11, 15), true},
		{"older limits that expire later", certificate("example.com", 9, 30), false},
	} {
		if got := supersedes(test.signed, current); got != test.want {
			t.Errorf("%s: supersedes = %t, want %t", test.name, got, test.want)
		}
	}
}
