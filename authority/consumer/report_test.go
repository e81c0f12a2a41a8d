package consumer

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A CA's former certificate still leads to its former root, and from there to any cross-signer.
func TestNewPathAboveFormerParentNeedsNewReport(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	kid := p.Corp[0].KID
	p.Ledger.Must(t, &command.RegisterConsumer{Consumer: command.ConsumerRecord{Name: "web", Owner: "pki", Class: lifecycle.Required,
		Expect: 1, Keys: []lifecycle.KeyID{pkitest.CorpName}, Lifetime: lifecycle.Day}})
	reportRejection := func() {
		t.Helper()
		p.Pass(time.Minute)
		report := &lifecycle.VerifierReport{Files: lifecycle.CRLFiles, CoversSiblings: true, RejectedCAs: []string{kid}}
		cmd := p.Ledger.Command(&command.RecordConfirmations{
			Sets:  []command.LoadedSet{{Key: pkitest.CorpName, Digest: "sha256:" + strings.Repeat("0", 64)}},
			Items: []command.ConfirmationItem{{Consumer: "web", Instance: "a", Report: report}}})
		cmd.Header.Actor = "system"
		if out, err := p.Ledger.Propose(t.Context(), cmd); err != nil || !out.OK() || out.Groups[0].Code != state.OK {
			t.Fatalf("the report was refused: %+v, %v", out, err)
		}
	}
	expect := func(when string, want lifecycle.VerifierState) {
		t.Helper()
		v := p.Ledger.View()
		revoked := v.RevokedKeys(pkitest.CorpName, func(*state.KeyRevocation) bool { return true })
		if got := v.Verifiers(revoked, v.Clock()); len(got) != 1 || got[0].State != want {
			t.Errorf("%s: the machines are %+v, want one that is %s", when, got, want)
		}
		outdated := predatesRevocation(v, v.Confirmation("web", pkitest.CorpName, "a"))
		if outdated != (want == lifecycle.VerifierTrusts) {
			t.Errorf("%s: the leader would record the same report again: %t", when, outdated)
		}
	}
	p.Pass(time.Minute)
	p.MoveToNewRoot("new", 0)
	p.Pass(time.Minute)
	p.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Reason: lifecycle.KeyCompromise})
	reportRejection()
	expect("without a root of the CA", lifecycle.VerifierLoaded)

	p.Pass(time.Minute)
	other := p.CrossSignByNewRoot("other", 0)
	v := p.Ledger.View()
	check := &chainCheck{TrustStore: TrustStore{Roots: []string{other.KID}}, view: v, now: v.Clock(), decided: map[string]bool{}}
	if !check.accepts(v.CACertByKID(kid)) {
		t.Fatal("a machine with the cross-signer's root rejects the CA")
	}
	expect("after its former root was cross-signed", lifecycle.VerifierTrusts)
	reportRejection()
	expect("after another report", lifecycle.VerifierLoaded)
}
