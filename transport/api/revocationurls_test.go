package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRejectionStandsOnlyForTheSameURLs(t *testing.T) {
	c := newEdgeCluster(t)
	withoutURL := c.pki.IssueClient(1, "a.test")
	c.pki.OCSPURL = "http://127.0.0.1:1/ocsp"
	withURL := c.pki.IssueClient(1, "a.test")
	ofWithoutURL, ofWithURL := c.revoke(withoutURL), c.revoke(withURL)
	later := c.pki.IssueClient(1, "a.test")
	c.revoke(later)
	files := c.download(c.pki.Root.KID)
	reject := func(leaves ...*pkitest.Leaf) {
		result := wire.ProbeReport{Controls: []string{later.Issuer.KID}}
		for _, leaf := range leaves {
			result.Rejected = append(result.Rejected, sampleOf(leaf)...)
		}
		c.report(files, &wire.ProbeReport{Endpoints: []wire.EndpointReport{{Target: "tls://a:443", Result: result, AcceptedControls: sampleOf(later)}}})
	}
	trust := func() wire.ConsumerView {
		return get[wire.ConsumerView](t, c.ask("admin", "GET", wire.Path(wire.PathConsumer, "edge"), nil))
	}

	reject()
	reject(later)
	c.wantState(ofWithURL, "certificate="+withURL.Serial().String(), lifecycle.VerifierTested)
	c.wantState(ofWithoutURL, "certificate="+withoutURL.Serial().String(), lifecycle.VerifierLoaded)
	until := "may accept it until " + lifecycle.Instant(withoutURL.Cert.NotAfter.UnixMilli()).String()
	c.wantUntestable(ofWithoutURL, until)
	if got := trust(); got.Trust != wire.TrustLoaded || !strings.Contains(got.TrustDetail, until) {
		t.Errorf("the consumer is %s: %s", got.Trust, got.TrustDetail)
	}

	offered := get[wire.Samples](t, c.ask("edge", "GET", wire.Path(wire.PathSamples, "edge")+"?key=corp", nil))
	wantSamples(t, "one name", offered, []string{later.Serial().String(), withoutURL.Serial().String()}, nil)
	reject(later, withoutURL)
	c.wantState(ofWithoutURL, "certificate="+withoutURL.Serial().String(), lifecycle.VerifierTested)
	if got := trust(); got.Trust != wire.TrustTested {
		t.Errorf("after the rejection of the certificate itself, the consumer is %s: %s", got.Trust, got.TrustDetail)
	}
}

func TestRevocationThatNoTestCertificateStandsFor(t *testing.T) {
	c := newEdgeCluster(t)
	c.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "owner", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}}})
	record := command.ConsumerRecordOf(c.ledger.View().Consumer("edge"))
	record.TestIdentity = &command.TestIdentity{Name: "probe"}
	update := c.ledger.Command(&command.UpdateConsumer{Consumer: record})
	update.Header.Actor = "owner"
	if outcome, err := c.ledger.Propose(t.Context(), update); err != nil || !outcome.OK() {
		t.Fatal(outcome, err)
	}
	withoutURL := c.pki.IssueClient(1, "a.test")
	c.pki.OCSPURL = "http://127.0.0.1:1/ocsp"
	c.pki.IssueTest(1, "edge", "probe", lifecycle.TestSpare)
	for leaf, wantsWarning := range map[*pkitest.Leaf]bool{withoutURL: true, c.pki.IssueClient(1, "b.test"): false} {
		op := c.revoke(leaf)
		c.signCRLs()
		shown := get[wire.Operation](t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil))
		if strings.Contains(fmt.Sprint(shown.Warnings), "may accept it until") != wantsWarning {
			t.Errorf("%s: warnings = %q", leaf.Cert.Subject, shown.Warnings)
		}
	}
}
