package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// edgeCluster is a pkiCluster with the consumer edge, which verifies the certificates of corp.
type edgeCluster struct{ *pkiCluster }

func newEdgeCluster(t *testing.T) edgeCluster {
	return newEdgeClusterIn(t, command.MaxFormat)
}

func newEdgeClusterIn(t *testing.T, format uint64) edgeCluster {
	c := newPKIClusterIn(t, format)
	c.api.Consumers = consumer.New(consumer.Config{Ledger: c.ledger, Peers: alone{}, Audit: c.journal, Clock: c.clock.Now, BatchInterval: time.Nanosecond})
	c.ledger.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: c.clock.At().Add(lifecycle.Day)}})
	secrets["edge"] = "chy_edge"
	t.Cleanup(func() { delete(secrets, "edge") })
	hash := authority.HashToken(secrets["edge"])
	c.ledger.Must(t, &command.AddToken{ID: "token-edge", Principal: "edge", Hash: hash[:], ExpiresAt: c.clock.At().Add(lifecycle.Day)})
	return edgeCluster{c}
}

// download signs the next CRLs, and returns them with the given roots.
func (c edgeCluster) download(roots ...string) *wire.LoadedCRLs {
	c.signCRLs()
	files := &wire.LoadedCRLs{Roots: roots}
	for _, ca := range c.ledger.View().CACerts("") {
		if row := c.ledger.View().CRLState(ca.KID, 0); row != nil {
			files.CRLs = append(files.CRLs, wire.LoadedCRL{KID: ca.KID, Number: row.Number})
		}
	}
	return files
}

// atOneEndpoint returns the report of an agent that has probed one endpoint with this result.
func atOneEndpoint(result wire.ProbeReport) *wire.ProbeReport {
	return &wire.ProbeReport{Endpoints: []wire.EndpointReport{{Target: "tls://localhost:443", Result: result}}}
}

func (c edgeCluster) report(files *wire.LoadedCRLs, probe *wire.ProbeReport) wire.Confirmed {
	c.t.Helper()
	return get[wire.Confirmed](c.t, c.ask("edge", "POST", wire.Path(wire.PathConfirmations, "edge"),
		wire.ConfirmTrustSet{Key: "corp", Instance: "a", CRLs: files, NoFiles: files == nil, Probe: probe}))
}

// wantState checks that the report with this query and the wait for op agree on the state of edge.
func (c edgeCluster) wantState(op wire.Operation, query string, want lifecycle.VerifierState) {
	c.t.Helper()
	dropped := want.AtLeast(lifecycle.VerifierLoaded)
	items := get[wire.List[wire.KeyRevocation]](c.t, c.ask("admin", "GET", wire.PathRevocationReport+"?"+query, nil)).Items
	if len(items) != 1 || len(items[0].Verifiers) != 1 || items[0].Verifiers[0].State != want || (len(items[0].StillTrusting) == 0) != dropped {
		c.t.Errorf("report = %+v, want %s", items, want)
	}
	r := c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID)+"?wait=confirmed&within=1ms", nil)
	if op = get[wire.Operation](c.t, r); op.Has(wire.AllConfirmed) != dropped || op.AwaitsVerifiers() == dropped || (r.status == accepted) == dropped || op.Verifiers[want] != 1 {
		c.t.Errorf("operation = %d %s, want %s", r.status, r.body, want)
	}
}

func sampleOf(leaf *pkitest.Leaf) []wire.SampleID {
	return []wire.SampleID{{KID: leaf.Issuer.KID, Serial: leaf.Serial().String()}}
}

func TestCertificateRevocationIsConfirmed(t *testing.T) {
	c := newEdgeCluster(t)
	root, controls := c.pki.Root.KID, []string{c.pki.Corp[1].KID}
	first, second := c.pki.IssueClient(1, "a.test"), c.pki.IssueClient(1, "b.test")
	stale := c.download(root)
	op, query := c.revoke(first), "certificate="+first.Serial().String()
	c.wantState(op, query, lifecycle.VerifierSilent)
	if done := c.report(stale, nil); !done.Current || len(done.Unproven) > 0 {
		t.Errorf("confirmation = %+v", done)
	}
	c.wantState(op, query, lifecycle.VerifierTrusts)

	files := c.download(root)
	later, laterQuery := c.revoke(second), "certificate="+second.Serial().String()
	c.signCRLs() // the verifier is now one CRL behind
	c.report(files, nil)
	c.wantState(op, query, lifecycle.VerifierLoaded)
	c.wantState(later, laterQuery, lifecycle.VerifierTrusts)
	c.report(c.download(root), nil)
	if files = c.download(root); c.report(files, nil).Recorded {
		t.Error("a scheduled CRL was recorded")
	}

	c.report(files, atOneEndpoint(wire.ProbeReport{Rejected: sampleOf(first), Controls: controls}))
	c.wantState(op, query, lifecycle.VerifierTested)
	c.wantState(later, laterQuery, lifecycle.VerifierLoaded)
	c.report(files, atOneEndpoint(wire.ProbeReport{Accepted: sampleOf(second), Controls: controls}))
	c.report(files, nil) // dropping the probe hides nothing
	c.wantState(later, laterQuery, lifecycle.VerifierTrusts)
	c.report(files, atOneEndpoint(wire.ProbeReport{Rejected: sampleOf(second)})) // a service that rejects everything
	c.wantState(later, laterQuery, lifecycle.VerifierTrusts)
	other := c.pki.Issue(2, "c.test")
	c.revoke(other)
	c.report(files, atOneEndpoint(wire.ProbeReport{Rejected: sampleOf(other), Controls: controls})) // it is on another CRL
	c.wantState(later, laterQuery, lifecycle.VerifierTrusts)
	c.report(nil, atOneEndpoint(wire.ProbeReport{Rejected: slices.Concat(sampleOf(first), sampleOf(second)), Controls: controls}))
	c.wantState(op, query, lifecycle.VerifierTested)

	c.report(nil, atOneEndpoint(wire.ProbeReport{Inconclusive: "timeout"}))
	c.wantState(op, query, lifecycle.VerifierTested) // earlier results stand during an outage
	c.report(files, nil)
	c.wantState(op, query, lifecycle.VerifierLoaded)

	files.CRLs = []wire.LoadedCRL{{KID: c.pki.Corp[1].KID, Number: 1000}} // not signed by this cluster
	c.report(files, nil)
	c.wantState(op, query, lifecycle.VerifierTrusts)
	_ = refused(t, c.ask("auditor", "GET", wire.PathRevocationReport+"?"+query, nil), wire.CertificateNotFound)
	_ = refused(t, c.ask("admin", "POST", wire.Path(wire.PathConfirmations, "edge"), wire.ConfirmTrustSet{Key: "corp", Instance: "a", CRLs: files}), wire.Denied)
}

func TestIssuingCAIsDroppedWithItsParentsCRL(t *testing.T) {
	c := newEdgeCluster(t)
	root, kid := c.pki.Root.KID, c.pki.Corp[1].KID
	stale := c.download(root)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "corp"), wire.Revoke{KID: kid, Reason: lifecycle.KeyCompromise}))
	c.confirmKeys()
	c.wantState(op, "key=corp", lifecycle.VerifierSilent)
	c.report(stale, nil)
	c.wantState(op, "key=corp", lifecycle.VerifierTrusts)
	if done := c.report(c.download(root, kid), nil); len(done.RevokedRoots) != 1 { // a trust anchor is never checked
		t.Errorf("revoked roots = %q", done.RevokedRoots)
	}
	c.wantState(op, "key=corp", lifecycle.VerifierTrusts)
	c.report(c.download(root), nil)
	c.wantState(op, "key=corp", lifecycle.VerifierLoaded)
	c.report(stale, nil)
	c.wantState(op, "key=corp", lifecycle.VerifierTrusts)
	c.report(c.download(root), nil)

	// This key pair stays trusted, which must not reopen the other node's revocation.
	c.ledger.Must(t, &command.Revoke{Key: "corp", Versions: []uint64{1}, Node: c.pki.Nodes[2], Reason: lifecycle.CessationOfOperation})
	if op = get[wire.Operation](t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil)); !op.Has(wire.AllConfirmed) {
		t.Errorf("operation = %+v", op)
	}
}

// confirmKeys reports an empty JWKS.
func (c edgeCluster) confirmKeys() { c.record(nil) }

// record stores a report without the leader's checks and additions.
func (c edgeCluster) record(report *lifecycle.VerifierReport) {
	c.t.Helper()
	cmd := c.ledger.Command(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: "corp", Digest: "sha256:" + strings.Repeat("ab", 32)}},
		Items: []command.ConfirmationItem{{Consumer: "edge", Instance: "a", Report: report}}})
	cmd.Header.Actor = "system"
	if o, err := c.ledger.Propose(c.t.Context(), cmd); err != nil || !o.OK() || o.Groups[0].Code != "" {
		c.t.Fatalf("confirm: %+v, %v", o, err)
	}
}

func TestRootIsTrustedUntilItIsRemoved(t *testing.T) {
	c := newEdgeCluster(t)
	files := c.download(c.pki.Root.KID)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), wire.Revoke{Reason: lifecycle.KeyCompromise}))
	if done := c.report(files, nil); len(done.RevokedRoots) != 1 || done.RevokedRoots[0] != "root/1" {
		t.Errorf("revoked roots = %q", done.RevokedRoots)
	}
	c.wantState(op, "key=root", lifecycle.VerifierTrusts)
	if p := c.problems("signer", "leaked_key_trusted"); len(p) != 1 || !strings.Contains(p[0].Message, "edge") || !strings.Contains(p[0].Hint, "trust stores") {
		t.Errorf("the team that owns corp sees %+v", p)
	}

	c.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "auditor", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "root"}}}})
	for _, path := range []string{wire.PathRevocationReport, wire.PathStatus} {
		if r := c.ask("auditor", "GET", path, nil); !strings.Contains(string(r.body), "keyCompromise") && !strings.Contains(string(r.body), "leaked") || strings.Contains(string(r.body), `edge`) {
			t.Errorf("another team sees %s", r.body)
		}
	}

	files.Roots = nil
	c.report(files, nil)
	c.wantState(op, "key=root", lifecycle.VerifierLoaded)
	if p := c.problems("admin", "leaked_key_trusted"); len(p) != 0 {
		t.Errorf("problems = %+v", p)
	}
}

func TestSecondReplacementDoesNotConfirmTheFirst(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.register("deploy", lifecycle.Required)
	n.confirm("deploy", 1)
	path := wire.Path(wire.PathReplace, "ci")
	first := get[wire.Operation](t, n.ask("admin", "POST", path, replaceCI))
	n.bind("ci", 2)
	again := replaceCI
	again.Versions = []uint64{2}
	get[wire.Operation](t, n.ask("admin", "POST", path, again))
	n.bind("ci", 3)
	for _, confirmed := range []bool{false, true} {
		r := n.ask("admin", "GET", wire.Path(wire.PathOperation, first.RequestID)+"?wait=confirmed&within=1ms", nil)
		if op := get[wire.Operation](t, r); op.Has(wire.AllConfirmed) != confirmed || op.Complete != confirmed {
			t.Errorf("operation = %s, want confirmed = %t", r.body, confirmed)
		}
		n.confirm("deploy", 3)
	}
}

func TestReplacementThatNeverSignedIsNotActive(t *testing.T) {
	n := start(t)
	n.create(createCI)
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathReplace, "ci"), replaceCI))
	n.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{2}, Reason: lifecycle.KeyCompromise})
	op = get[wire.Operation](t, n.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil))
	if op.Has(wire.Activated) || op.Has(wire.AllConfirmed) || !op.Complete {
		t.Errorf("operation = %+v", op)
	}
}

func TestMachineNamesNeedPermission(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.register("deploy", lifecycle.Required)
	n.confirm("deploy", 1)
	n.ledger.Must(t, &command.Revoke{Key: "ci", Reason: lifecycle.KeyCompromise})
	for as, want := range map[string]string{"auditor": "one", "signer": ""} {
		m := get[wire.List[wire.KeyRevocation]](t, n.ask(as, "GET", wire.PathRevocationReport, nil)).Items[0].Verifiers[0]
		if m.Consumer != "deploy" || m.Instance != want {
			t.Errorf("%s sees %+v", as, m)
		}
	}
}

func TestRetiringAnEmptyInstanceRetiresNothing(t *testing.T) {
	c := newEdgeCluster(t)
	_ = refused(t, c.ask("admin", "POST", wire.Path(wire.PathRetireConsumer, "edge"), `{"instance": ""}`), wire.Invalid)
}

func TestViewsAgreeAboutRevokedCertificate(t *testing.T) {
	c := newEdgeCluster(t)
	check := func(when string, want wire.TrustState, trusting int) {
		t.Helper()
		shown := get[wire.ConsumerView](t, c.ask("admin", "GET", wire.Path(wire.PathConsumer, "edge"), nil))
		listed := get[wire.ConsumerList](t, c.ask("admin", "GET", wire.PathConsumers, nil)).Items[0]
		mapped := c.trustNodes("admin")["corp"].Verifiers[0]
		for n, got := range []wire.TrustState{shown.Trust, shown.Keys[0].Trust, shown.Keys[0].Instances[0].Trust, listed.Trust, listed.Keys[0].Trust, mapped.State} {
			if got != want {
				t.Errorf("%s: view %d has %q, want %s", when, n, got, want)
			}
		}
		if listed.TrustingMachines != trusting || strings.Contains(listed.TrustDetail, "a trusts a revoked certificate of corp") != (trusting > 0) {
			t.Errorf("%s: %+v", when, listed)
		}
	}
	warnings := func(as string) string {
		return strings.Join(get[wire.List[wire.KeyRevocation]](t, c.ask(as, "GET", wire.PathRevocationReport, nil)).Warnings, "\n")
	}
	c.report(c.download(c.pki.Root.KID), nil)
	check("before the revocation", wire.TrustLoaded, 0)
	if got := warnings("admin"); got != "" {
		t.Errorf("without a revocation, the report warns: %s", got)
	}

	c.revoke(c.pki.IssueClient(1, "a.test"))
	check("with the old CRL", wire.TrustRevoked, 1)
	if got := warnings("admin"); !strings.Contains(got, "edge may still accept a revoked certificate of corp") {
		t.Errorf("with the old CRL, the report warns: %s", got)
	}
	c.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "signer", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "root"}}}})
	if got := warnings("signer"); strings.Contains(got, "edge") || strings.Contains(got, "corp") {
		t.Errorf("a caller who may not read corp gets: %s", got)
	}

	c.report(c.download(c.pki.Root.KID), nil)
	check("with the new CRL", wire.TrustLoaded, 0)
	if got := warnings("admin"); strings.Contains(got, "edge") || !strings.Contains(got, "chancery cert list --status revoked") {
		t.Errorf("with the new CRL, the report warns: %s", got)
	}
}
