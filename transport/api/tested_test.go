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

func testedPath(op wire.Operation) string {
	return wire.Path(wire.PathOperation, op.RequestID) + "?wait=tested&within=1ms"
}

func (n *node) wantUntestable(op wire.Operation, why string) {
	n.t.Helper()
	if e := refused(n.t, n.ask("admin", "GET", testedPath(op), nil), wire.IllegalTransition); !strings.Contains(e.Message, why) {
		n.t.Errorf("got %q, want %q", e.Message, why)
	}
}

func TestWaitForTested(t *testing.T) {
	c := newEdgeCluster(t)
	server, client := c.pki.Issue(1, "db.test"), c.pki.IssueClient(1, "a.test")
	ofServer, ofClient := c.revoke(server), c.revoke(client)
	files := c.download(c.pki.Root.KID)
	for _, probe := range []*wire.ProbeReport{nil, atOneEndpoint(wire.ProbeReport{Rejected: sampleOf(client), Controls: []string{client.Issuer.KID}})} {
		c.report(files, probe)
		r := c.ask("admin", "GET", testedPath(ofClient), nil)
		if op := get[wire.Operation](t, r); op.Has(wire.Tested) != (probe != nil) || (r.status == accepted) != (probe == nil) {
			t.Errorf("with the probe %+v: %d %s", probe, r.status, r.body)
		}
		c.wantUntestable(ofServer, "not only for clients")
		c.wantState(ofServer, "certificate="+server.Serial().String(), lifecycle.VerifierLoaded)
	}
	ofCA := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "corp"), wire.Revoke{KID: c.pki.Corp[2].KID, Reason: lifecycle.KeyCompromise}))
	c.wantUntestable(ofCA, "no stored, valid client certificate")
	c.ledger.Must(t, &command.RetireConsumer{Name: "edge"})
	c.wantUntestable(ofClient, "no machine of a required consumer")
}

func TestRevokedKeyThatStaysPublished(t *testing.T) {
	n := start(t, withConsumers)
	n.create(createCI)
	n.register("deploy", lifecycle.Required)
	n.confirm("deploy", 1)
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci"), wire.Revoke{Reason: lifecycle.Superseded}))
	if next := strings.Join(op.Next, "\n"); !strings.Contains(next, "rotation skip ci --version 1 --gate withdraw") || strings.Contains(next, "confirmed") || len(op.WaitsFor) > 0 {
		t.Errorf("next = %q, waits for %+v", next, op.WaitsFor)
	}
	n.wantUntestable(op, "stays published")
	n.wantUntestable(get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathReplace, "ci"), replaceCI)), "has no sample")
}

func TestAcceptedSampleIsOfferedAgain(t *testing.T) {
	c := newEdgeCluster(t)
	leaked := c.pki.IssueClient(1, "api.test")
	c.revoke(leaked)
	c.report(nil, atOneEndpoint(wire.ProbeReport{Accepted: sampleOf(leaked)}))
	for _, name := range "abcdefgh" {
		c.revoke(c.pki.IssueClient(1, string(name)+".test"))
	}
	for query, want := range map[string]bool{"&instance=a": true, "&instance=b": false, "": false} {
		got := get[wire.Samples](t, c.ask("edge", "GET", wire.Path(wire.PathSamples, "edge")+"?key=corp"+query, nil))
		offered := slices.ContainsFunc(got.Samples, func(s wire.Sample) bool { return s.SampleID == sampleOf(leaked)[0] })
		if offered != want {
			t.Errorf("%q: offered = %t", query, offered)
		}
	}
}

func TestProbeWithoutEndpointsIsRefused(t *testing.T) {
	c := newEdgeCluster(t)
	leaf := c.pki.IssueClient(1, "a.test")
	op, query := c.revoke(leaf), "certificate="+leaf.Serial().String()
	files := c.download(c.pki.Root.KID)
	rejects := wire.ProbeReport{Rejected: sampleOf(leaf), Controls: []string{leaf.Issuer.KID}}
	for _, probe := range []wire.ProbeReport{rejects, {Accepted: sampleOf(leaf), Inconclusive: "timeout"}, {}} {
		for _, report := range []wire.ConfirmTrustSet{{CRLs: files}, {NoFiles: true}} {
			report.Key, report.Instance, report.Probe = "corp", "a", &probe
			e := refused(t, c.ask("edge", "POST", wire.Path(wire.PathConfirmations, "edge"), report), wire.Invalid)
			if !strings.Contains(e.Hint, "upgrade the verifier agent") {
				t.Errorf("got %+v, want a hint to upgrade", e)
			}
		}
	}
	if row := c.ledger.View().Confirmation("edge", "corp", "a"); row != nil {
		t.Errorf("a refused report was recorded: %+v", row)
	}

	if s := get[wire.Samples](t, c.ask("edge", "GET", wire.Path(wire.PathSamples, "edge")+"?key=corp&instance=a", nil)); !s.Extended || !s.ByEndpoint {
		t.Errorf("an agent of 0.7.0 would report no endpoints: %+v", s)
	}
	c.report(files, atOneEndpoint(rejects))
	c.wantState(op, query, lifecycle.VerifierTested)
}

func TestConsumersOfSiblingCAs(t *testing.T) {
	c := newEdgeClusterIn(t, command.Format7)
	c.pki.Sibling("before")
	c.pki.Sibling("after")
	wantOnlyWarning := func(query string) {
		t.Helper()
		report := get[wire.List[wire.KeyRevocation]](t, c.ask("admin", "GET", wire.PathRevocationReport+"?"+query, nil))
		if len(report.Items[0].Verifiers) > 0 || !strings.Contains(strings.Join(report.Warnings, " "), "not counted") {
			t.Errorf("report = %+v", report)
		}
	}
	stale := c.download(c.pki.Root.KID)
	c.record(&lifecycle.VerifierReport{Files: lifecycle.CRLFiles})
	c.ledger.Must(t, &command.Revoke{Key: "before", Reason: lifecycle.KeyCompromise})
	c.clock.Advance(time.Second)
	c.raiseTo(command.Format9)
	wantOnlyWarning("key=before")
	wantOnlyWarning("") // the report on all keys
	planPath := wire.Path(wire.PathRevoke, "after") + "?" + wire.QueryPlan + "=true"
	plan := get[wire.Operation](t, c.ask("admin", "POST", planPath, wire.Revoke{Reason: lifecycle.KeyCompromise}))
	c.clock.Advance(time.Second)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "after"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	if got := plan.BlastRadius.Consumers; len(got) != 1 || len(op.StillTrusting) != 1 {
		t.Errorf("the plan lists %+v, but the revocation waits for %+v", got, op.StillTrusting)
	}
	c.wantState(op, "key=after", lifecycle.VerifierTrusts) // its report predates the raise
	c.report(nil, &wire.ProbeReport{Inconclusive: "the files were altered"})
	c.wantState(op, "key=after", lifecycle.VerifierSilent)
	c.report(stale, nil)
	wantOnlyWarning("key=before")
	c.wantState(op, "key=after", lifecycle.VerifierTrusts)
	c.report(nil, &wire.ProbeReport{Inconclusive: "the files were altered"})
	c.wantState(op, "key=after", lifecycle.VerifierSilent)
	c.report(c.download(c.pki.Root.KID), nil)
	c.wantState(op, "key=after", lifecycle.VerifierLoaded)
	c.wantUntestable(op, "another CA under the same root")
}

func TestSiblingConsumerWithoutCRLs(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.clock.Advance(time.Second)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "mesh"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	c.wantState(op, "key=mesh", lifecycle.VerifierSilent)

	c.report(nil, atOneEndpoint(wire.ProbeReport{Controls: []string{c.pki.Corp[1].KID}}))
	// No machine is left that could confirm the revocation.
	_ = refused(t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID)+"?wait=confirmed&within=1ms", nil), wire.IllegalTransition)
	op = get[wire.Operation](t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil))
	if !strings.Contains(strings.Join(op.Warnings, " "), "not counted") {
		t.Errorf("with a machine that only probes: got %+v, want a warning", op)
	}

	get[wire.Confirmed](t, c.ask("edge", "POST", wire.Path(wire.PathConfirmations, "edge"),
		wire.ConfirmTrustSet{Key: "corp", Instance: "b", CRLs: c.download(c.pki.Root.KID)}))
	op = get[wire.Operation](t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil))
	if got := strings.Count(strings.Join(op.Warnings, " "), "not counted"); got != 1 {
		t.Errorf("beside a counted machine: got the warnings %q, want one about the other", op.Warnings)
	}
}

func TestConsumerMustReportForEachCABelowARoot(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.ledger.Must(t, &command.UpdateConsumer{Consumer: command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1,
		Keys: []lifecycle.KeyID{"corp", "mesh"}, Lifetime: lifecycle.Day}})
	c.report(c.download(), nil)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	if got := op.Verifiers.String(); got != "1 silent, 1 loaded" {
		t.Errorf("machines: %s", got)
	}
}
