package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func (n *node) trustNodes(as string) map[string]wire.TrustNode {
	n.t.Helper()
	nodes := map[string]wire.TrustNode{}
	for _, item := range allPages[wire.TrustNode](n, as, wire.PathTrustMap+"?limit=1") {
		nodes[item.Name] = item
	}
	return nodes
}

func TestTrustMapIncludesFormerChains(t *testing.T) {
	c, _, _ := newMovedCluster(t)
	c.pki.Revoke(c.pki.Issue(0, "revoked.test").Serial(), lifecycle.Superseded)
	corp := c.trustNodes("admin")["corp"]
	slices.Sort(corp.Above)
	if corp.Parent != "root2" || !slices.Equal(corp.Above, []string{"root", "root2"}) {
		t.Errorf("parent %q, above %q", corp.Parent, corp.Above)
	}
	if corp.Certificates != 2 || corp.ExpiresAt == 0 {
		t.Errorf("corp = %+v", corp)
	}
}

func TestTrustMapVerifiers(t *testing.T) { simulate(t, testTrustMapVerifiers) }

func testTrustMapVerifiers(t *testing.T) {
	n := enrolled(t)
	check := func(when string, want wire.TrustState) {
		t.Helper()
		if got := n.trustNodes("admin")["ci"].Verifiers; len(got) != 1 || got[0].State != want {
			t.Errorf("%s: %+v, want %s", when, got, want)
		}
	}
	confirm := func(machine string) {
		digest, spki := n.loadKeys()
		c := get[wire.CanaryChallenge](t, n.ask("deploy-eu", "GET", wire.Path(wire.PathCanaryChallenge, "deploy-eu")+"?key=ci&instance="+machine, nil))
		get[wire.Confirmed](t, n.ask("deploy-eu", "POST", wire.Path(wire.PathConfirmations, "deploy-eu"),
			wire.ConfirmTrustSet{Key: "ci", Instance: machine, Digest: digest, Challenge: c.Challenge, Verified: verifiedItems(c, spki)}))
	}
	check("without a report", wire.TrustUnknown)
	confirm("a")
	check("after a report", wire.TrustLoaded)
	n.clock.Advance(time.Hour)
	confirm("b")
	check("with one expired report of two", wire.TrustUnknown)
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci"), `{"reason": "keyCompromise"}`))
	check("after a revocation", wire.TrustRevoked)

	if got := n.trustNodes("signer")["ci"]; len(got.Verifiers) != 0 || !slices.Equal(got.Signers, []string{"signer"}) {
		t.Errorf("a signer reads %+v", got)
	}
	if got := n.trustNodes("deploy-eu")["ci"]; len(got.Verifiers) != 1 || len(got.Signers) != 0 {
		t.Errorf("a consumer reads %+v", got)
	}
}

func TestTrustMapFollowsCertificateRevocations(t *testing.T) {
	c := newEdgeCluster(t)
	check := func(when string, want wire.TrustState) {
		t.Helper()
		if got := c.trustNodes("admin")["corp"].Verifiers; len(got) != 1 || got[0].State != want {
			t.Errorf("%s: %+v, want %s", when, got, want)
		}
	}
	leaked, held := c.pki.IssueClient(1, "a.test"), c.pki.IssueClient(1, "b.test")
	probe := wire.ProbeReport{Controls: []string{leaked.Issuer.KID}}
	reload := func() { c.report(c.download(c.pki.Root.KID), atOneEndpoint(probe)) }
	reload()
	check("with nothing to reject", wire.TrustLoaded)
	c.revoke(leaked)
	check("with a CRL from before the revocation", wire.TrustRevoked)
	reload()
	check("with the new CRL", wire.TrustLoaded)
	probe.Rejected = sampleOf(leaked)
	reload()
	check("after a rejection", wire.TrustTested)

	c.pki.Revoke(held.Serial(), lifecycle.CertificateHold)
	check("with a CRL from before the hold", wire.TrustRevoked)
	reload()
	check("with a rejection of only the earlier revocation", wire.TrustLoaded)
	get[wire.Operation](t, c.ask("admin", "POST", wire.PathReleaseCertificates, wire.ReleaseCertificates{Issuer: "corp", Serials: []string{held.Serial().String()}}))
	check("with a CRL from before the release", wire.TrustOutdated)
}

func TestTrustMapDoesNotShowServerCertificateAsTested(t *testing.T) {
	c := newEdgeCluster(t)
	c.revoke(c.pki.Issue(1, "db.test"))
	client := c.pki.IssueClient(1, "a.test")
	accepts := atOneEndpoint(wire.ProbeReport{Controls: []string{client.Issuer.KID}})
	accepts.Endpoints[0].AcceptedControls = sampleOf(client) // so its rejection stands for the earlier revocation
	c.report(c.download(c.pki.Root.KID), accepts)
	c.revoke(client)
	c.report(c.download(c.pki.Root.KID), atOneEndpoint(wire.ProbeReport{Rejected: sampleOf(client), Controls: []string{client.Issuer.KID}}))
	got := c.trustNodes("admin")["corp"].Verifiers
	if len(got) != 1 || got[0].State != wire.TrustLoaded || !strings.Contains(got[0].Detail, "may accept it from a server") {
		t.Errorf("got %+v, want loaded because of the server certificate", got)
	}
}

func TestTrustMapMarksRestrictedIssuers(t *testing.T) {
	c := newPKICluster(t)
	c.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "signer", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp"}}}})
	if got := c.trustNodes("signer"); !got["root"].Restricted || got["corp"].Restricted {
		t.Errorf("a signer of corp reads %+v", got)
	}
}

func TestViewsHideTheTrustOfOtherTeamsKeys(t *testing.T) {
	c := newEdgeCluster(t)
	c.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "signer", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "root"}}}})
	c.report(c.download(c.pki.Root.KID), nil)
	c.revoke(c.pki.IssueClient(1, "a.test"))
	for as, want := range map[string]wire.TrustState{"admin": wire.TrustRevoked, "edge": wire.TrustRevoked} {
		shown := get[wire.ConsumerView](t, c.ask(as, "GET", wire.Path(wire.PathConsumer, "edge"), nil))
		if !strings.Contains(strings.Join(shown.Warnings, "\n"), "not registered") {
			t.Errorf("%s is not told what the result omits: %q", as, shown.Warnings)
		}
		for _, got := range []wire.TrustState{shown.Trust, shown.Keys[0].Trust, shown.Keys[0].Instances[0].Trust, c.trustNodes(as)["corp"].Verifiers[0].State} {
			if got != want {
				t.Errorf("%s reads %q, want %q: %+v", as, got, want, shown)
			}
		}
	}
	_ = refused(t, c.ask("signer", "GET", wire.Path(wire.PathConsumer, "edge"), nil), wire.Denied)
	if got, shown := c.trustNodes("signer")["corp"]; shown {
		t.Errorf("an operator of root reads %+v", got)
	}
}
