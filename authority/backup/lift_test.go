package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestLostLiftsAreListedButNotApplied(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	issue := func() lifecycle.Serial { return p.Issue(0, "a.test").Serial() }
	released, heldAgain, revoked, heldLater := issue(), issue(), issue(), issue()
	for _, serial := range []lifecycle.Serial{released, heldAgain, revoked} {
		p.Revoke(serial, lifecycle.CertificateHold)
	}
	p.Ledger.Must(t, &command.SuspendVersion{Key: pkitest.CorpName, Version: 1})
	backup := p.Ledger.View()
	p.Ledger.Must(t, &command.ResumeVersion{Key: pkitest.CorpName, Version: 1})
	p.Revoke(heldLater, lifecycle.CertificateHold)
	for _, serial := range []lifecycle.Serial{released, heldAgain, revoked, heldLater} {
		p.Ledger.Must(t, &command.ReleaseCertificates{Serials: []lifecycle.Serial{serial}})
	}
	p.Ledger.Pass(t, time.Minute)
	p.Revoke(heldAgain, lifecycle.CertificateHold)
	p.Revoke(revoked, lifecycle.Superseded)

	for _, witness := range []lifecycle.NodeID{p.Nodes[0], ""} {
		e := historyOf(t, backup, p.Ledger.View(), witness)
		plan, v := restoreOn(t, e, backup)
		if got := certificateOf(t, v, released).State; got != lifecycle.CertHeld || len(plan.Manual) > 0 {
			t.Errorf("state %v, manual steps %+v; want a hold and no steps", got, plan.Manual)
		}
		lifts, err := e.LostLifts(v)
		if err != nil || len(lifts) != 2 {
			t.Fatalf("got %+v, %v; want 2 lifts", lifts, err)
		}
		for i, want := range []string{"chancery key resume corp --version 1", "chancery cert release " + released.String()} {
			if l := lifts[i]; l.Next != want || strings.Contains(l.Why, "cannot be authenticated") != (witness == "") {
				t.Errorf("witness %q: got %q, %q; want %q", witness, l.Why, l.Next, want)
			}
		}
	}
}

func TestRevocationHintNamesCertificateAndReason(t *testing.T) {
	got := nextCommand(&lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, Reason: lifecycle.KeyCompromise,
		Certificate: &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{Serial: "02ab"}}})
	if !strings.Contains(got, "--reason keyCompromise") || !strings.Contains(got, "02ab") {
		t.Errorf("hint = %q", got)
	}
}
