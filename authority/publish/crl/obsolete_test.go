package crl_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestObsolete(t *testing.T) {
	p := pkitest.NewPKI(t, 2)
	leafEnd := lifecycle.Instant(p.Issue(0, "a.test").Cert.NotAfter.UnixMilli())
	p.CurrentCRL(p.Corp[1])
	crlEnd := p.Ledger.View().CRLState(p.Corp[1].KID, 0).NextUpdate
	check := func(step string, node int, now lifecycle.Instant, revoked, want bool) {
		t.Helper()
		v := p.Ledger.View()
		ca := *v.CACert(pkitest.CorpName, 1, p.Nodes[node])
		ca.Revocation = nil
		if revoked {
			ca.Revocation = new(lifecycle.CertRevocation)
		}
		if got := crl.Obsolete(v, &ca, now); got != want {
			t.Errorf("%s: Obsolete = %t, want %t", step, got, want)
		}
	}
	p.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Reason: lifecycle.Superseded, Distrust: true})
	check("not destroyed", 0, leafEnd+1, true, false)

	const wait = 100 * lifecycle.Day // outlasts the certificate and destroy_wait
	p.Ledger.Must(t, &command.ScheduleDestroy{Key: pkitest.CorpName, Version: 1, DestroyAt: p.Ledger.Clock().At().Add(wait)})
	p.Ledger.Pass(t, time.Duration(wait)*time.Millisecond)
	p.Ledger.Must(t, &command.BeginErasure{Key: pkitest.CorpName, Version: 1})
	for _, node := range p.Nodes {
		p.Ledger.Must(t, &command.ConfirmErased{Key: pkitest.CorpName, Version: 1, Node: node, Evidence: "gone"})
	}
	check("not revoked", 0, leafEnd+1, false, false)
	check("valid certificate", 0, leafEnd, true, false)
	check("expired certificate", 0, leafEnd+1, true, true)
	check("valid CRL", 1, crlEnd, true, false)
	check("expired CRL", 1, crlEnd+1, true, true)
}
