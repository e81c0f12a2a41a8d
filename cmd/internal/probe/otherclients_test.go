package probe

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestServiceThatAdmitsOneClient(t *testing.T) {
	ca := newCA()
	named := func(name string) wire.Sample {
		return ca.issue(newKey(), func(c *x509.Certificate) { c.Subject.CommonName = name })
	}
	web, db, mail := named("web"), named("db"), named("mail")
	var isBroken atomic.Bool
	url := "tls://" + serveTLS(t, &tls.Config{ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert, VerifyConnection: func(c tls.ConnectionState) error {
		if c.PeerCertificates[0].Subject.CommonName != "web" || isBroken.Load() {
			return errors.New("unknown client")
		}
		return nil
	}}, nil)
	offering := func(hasOtherClients bool, controls ...wire.Sample) *wire.Samples {
		return &wire.Samples{Purpose: lifecycle.ForCertificate, Controls: controls[:1], OtherControls: controls[1:], HasOtherClients: hasOtherClients}
	}
	const alarm = "refuses every valid certificate"

	p := newProber(t, Config{URL: url})
	check(t, p.Run(t.Context(), offering(true, db, mail)), "nothing")
	check(t, p.Run(t.Context(), offering(false, db, mail)), alarm)
	check(t, p.Run(t.Context(), offering(false, db, mail, web)), "controls")
	check(t, p.Run(t.Context(), offering(true, db, mail)), "nothing")

	testCertificate := named("probe")
	testCertificate.Test = true
	check(t, p.Run(t.Context(), offering(true, testCertificate)), "refuses the test identity")

	isBroken.Store(true)
	check(t, p.Run(t.Context(), offering(true, db, web)), alarm)

	lacksCA := newProber(t, Config{URL: "tls://" + serveTLS(t, newCA().verifying(wire.Sample{}, 0), nil)})
	check(t, lacksCA.Run(t.Context(), offering(true, db, mail)), alarm)
}
