package issuing

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *fixture) wantExpiry(is *Issued, want lifecycle.Instant) {
	f.t.Helper()
	cert, err := x509.ParseCertificate(is.DER)
	if err != nil {
		f.t.Fatal(err)
	}
	if want := time.UnixMilli(int64(want)).Truncate(time.Second); !cert.NotAfter.Equal(want) {
		f.t.Errorf("the certificate expires at %s, want %s", cert.NotAfter, want.UTC())
	}
}

func TestRenewalKeepsLifetime(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	var cert *Issued
	renew := func(want lifecycle.Milliseconds) {
		t.Helper()
		f.ledger.Clock().Advance(1700 * time.Millisecond)
		var err error
		if cert, err = f.renewWithKey(t, cert, key); err != nil {
			t.Fatal(err)
		}
		f.wantExpiry(cert, f.service.now().Add(want))
	}
	for _, ttl := range []lifecycle.Milliseconds{5 * lifecycle.Minute, 90 * lifecycle.Day} {
		order := f.order(key, "a.test")
		order.TTL = ttl
		cert = f.mustIssue(order)
		for range 3 {
			renew(ttl)
		}
	}
	terms := pki.Builtin("server").Terms
	terms.MaxValidity = 45 * lifecycle.Day
	f.ledger.Must(t, &command.SetProfile{Name: "server", Terms: terms})
	renew(45 * lifecycle.Day)
}

func TestRenewalRecoversLifetimeAfterCAExpiry(t *testing.T) {
	f, key := build(t), newKey(t)
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.CAValidity = 100 * lifecycle.Day
	f.ledger.Must(t, &command.SetIssuer{Issuer: "corp", Terms: terms})
	f.keep()
	order := f.order(key, "a.test")
	order.TTL = 60 * lifecycle.Day
	cert, caExpiry := f.mustIssue(order), f.ledger.View().CACerts("corp")[0].NotAfter
	renew := func(old *Issued, want lifecycle.Instant) *Issued {
		t.Helper()
		is, err := f.renewWithKey(t, old, key)
		if err != nil {
			t.Fatal(err)
		}
		f.wantExpiry(is, want)
		return is
	}
	for _, days := range []time.Duration{50, 40} {
		f.ledger.Pass(t, days*24*time.Hour)
		cert = renew(cert, caExpiry)
	}
	first := f.mustIssue(f.order(key, "b.test"))
	f.wantExpiry(first, caExpiry)

	f.ledger.Clock().Advance(time.Hour)
	f.keep() // renews the CA certificate
	renew(cert, f.service.now().Add(60*lifecycle.Day))
	renew(first, f.service.now().Add(30*lifecycle.Day))
}
