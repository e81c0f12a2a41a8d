package issuing_test

import (
	"crypto/rand"
	"crypto/x509"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// subordinate returns a CA outside the cluster that an issuer has certified.
func (c *cluster) subordinate(issuer, name string, tracked bool) *pkitest.CA {
	t, parent := c.t, c.copyOf(lifecycle.KeyID(issuer))
	if !tracked {
		return externalCA(t, parent, name, nil)
	}
	terms := lifecycle.ProfileTerms{CommonName: "request", DefaultValidity: 90 * 24 * lifecycle.Hour, CA: &lifecycle.SubordinateCA{PathLen: 1},
		Names: []lifecycle.NameRule{{Requester: "*", Subject: []string{"CN=" + name}}}}
	pki.Complete(name, &terms)
	c.log.Must(t, &command.SetProfile{Name: name, Terms: terms})
	key, req := pkitest.Key(t), c.as("ada")
	issued := must(c.live().issuing.Issue(t.Context(), issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: issuer, Profile: name,
		Subject: []string{"CN=" + name}, CSR: must(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key))}))
	return &pkitest.CA{Cert: must(x509.ParseCertificate(issued.DER)), Key: key, Parent: parent}
}

// createExternal creates an external issuer, and imports a certificate from parent with its chain.
func (c *cluster) createExternal(name string, parent *pkitest.CA) {
	key := pkitest.Key(c.t)
	must(c.CreateIssuer(c.t.Context(), c.as("ada"), authority.IssuerSpec{Kind: "external", Key: keySpec(name, &authority.SharingSpec{NoEscrow: true})}))
	c.activate(lifecycle.KeyID(name), key)
	request := must(c.live().issuing.MakeCSR(c.t.Context(), issuing.CSRSpec{Caller: c.as("ada").Caller, Issuer: name}))
	template := caTemplate(request.Subject)
	template.NotAfter, template.MaxPathLen, template.MaxPathLenZero = parent.Cert.NotAfter, 0, true
	ders := [][]byte{must(x509.CreateCertificate(rand.Reader, template, parent.Cert, key.Public(), parent.Key))}
	for ; parent != nil; parent = parent.Parent {
		ders = append(ders, parent.Cert.Raw)
	}
	must(c.ImportCACert(c.t.Context(), c.as("ada"), name, ders))
}

func (c *cluster) wantIssuance(when, issuer string, want state.Code) {
	c.t.Helper()
	if _, err := c.tryIssue(c.live(), issuer, "a.test", pkitest.Key(c.t)); authority.CodeOf(err) != want || (err == nil) != (want == state.OK) {
		c.t.Errorf("%s, %s: got %v, want %q", issuer, when, err, want)
	}
}

// newChainThroughSubordinate creates root > mesh > low, and root > other > sibling. mesh and other are
// outside the cluster.
func newChainThroughSubordinate(t *testing.T, format uint64, tracked bool) (c *cluster, mesh *pkitest.CA) {
	c = newClusterInFormat(t, format)
	c.createIssuer("root", "", lifecycle.Shared, 2)
	mesh = c.subordinate("root", "mesh", tracked)
	c.createExternal("low", mesh)
	c.createExternal("sibling", c.subordinate("root", "other", true))
	c.wantIssuance("at first", "low", state.OK)
	return c, mesh
}

func TestRevokedSubordinateStopsIssuerBelowIt(t *testing.T) {
	for _, tracked := range []bool{true, false} {
		c, mesh := newChainThroughSubordinate(t, command.MaxFormat, tracked)
		must(c.revoke("ada", lifecycle.CertificateHold, mesh.Cert))
		c.wantIssuance("during a hold", "low", state.KeySuspended)
		must(c.ReleaseSelection(t.Context(), c.as("ada"), c.selection(mesh.Cert), "found"))
		c.wantIssuance("after the release", "low", state.OK)
		must(c.revoke("ada", lifecycle.Superseded, mesh.Cert))
		c.wantIssuance("after the revocation", "low", state.KeyRevoked)
		c.wantIssuance("after the revocation", "sibling", state.OK)
		for issuer, want := range map[lifecycle.KeyID]bool{"low": true, "sibling": false} {
			if d := health.NewValidity(c.View(), c.Now()).ChainDeadline(c.ca(issuer).KID); (d != nil && d.Cause == health.CARevoked) != want {
				t.Errorf("%s has the deadline %v", issuer, d)
			}
		}
		c.createExternal("late", mesh)
		c.wantIssuance("imported after the revocation", "late", state.KeyRevoked)
	}
}

func TestImportWithoutChainKeepsTheAnchor(t *testing.T) {
	c, mesh := newChainThroughSubordinate(t, command.MaxFormat, true)
	bare := [][]byte{c.ca("low").DER}
	_, err := c.ImportCACert(t.Context(), c.as("ada"), "low", bare)
	wantError(t, err, "with its whole chain")
	must(c.revoke("ada", lifecycle.Superseded, mesh.Cert))
	_, err = c.ImportCACert(t.Context(), c.as("ada"), "low", bare)
	wantError(t, err, "another version of the key")
	c.wantIssuance("after an import without the chain", "low", state.KeyRevoked)
}

func TestDistrustedRootStopsIssuerBelowSubordinate(t *testing.T) {
	for _, test := range []struct {
		revoke command.Revoke
		want   state.Code
	}{
		{command.Revoke{Key: "root", Reason: lifecycle.Superseded}, state.OK},
		{command.Revoke{Key: "root", Reason: lifecycle.Superseded, Distrust: true}, state.KeyRevoked},
		{command.Revoke{Key: "root", Reason: lifecycle.CACompromise}, state.KeyRevoked},
	} {
		c, _ := newChainThroughSubordinate(t, command.MaxFormat, true)
		if impact := must(health.DistrustImpact(c.View(), c.Now(), c.View().CACerts("root"))); impact.Example == nil || impact.Count != 3 {
			t.Errorf("the plan does not count two subordinates and the certificate of low: %+v", impact)
		}
		c.log.Must(t, &test.revoke)
		c.wantIssuance("after "+string(test.revoke.Reason), "low", test.want)
	}
}

func TestRevokedSubordinateStopsAfterItsImport(t *testing.T) {
	for _, format := range []uint64{command.Format6, command.MaxFormat} {
		c, mesh := newChainThroughSubordinate(t, format, true)
		c.importCA("mesh", mesh, nil)
		c.wantIssuance("after its import", "mesh", state.OK)
		must(c.revoke("ada", lifecycle.Superseded, mesh.Cert))
		if format == command.Format6 {
			c.log.Must(t, &command.RaiseFormat{Format: command.Format9})
		}
		c.wantIssuance("after its revocation", "mesh", state.KeyRevoked)
		c.wantIssuance("after the revocation of mesh", "low", state.KeyRevoked)
	}
}

// The imported chain of low still ends at the former root, but its CA in the cluster has a valid one.
func TestMovedCAKeepsIssuerBelowSubordinate(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("former", "", lifecycle.Shared, 3)
	c.createIssuer("office", "former", lifecycle.Shared, 2)
	c.createExternal("low", c.subordinate("office", "mesh", true))
	c.createIssuer("next", "", lifecycle.Shared, 3)
	c.move("office", "next", 2)
	c.log.Must(t, &command.Revoke{Key: "former", Reason: lifecycle.Superseded, Distrust: true})
	c.wantIssuance("after the former root is distrusted", "low", state.OK)
	c.log.Must(t, &command.Revoke{Key: "next", Reason: lifecycle.CACompromise})
	c.wantIssuance("after its root is compromised", "low", state.KeyRevoked)
}

func TestRaiseAppliesEarlierRevocationOfSubordinate(t *testing.T) {
	c, mesh := newChainThroughSubordinate(t, command.Format6, true)
	must(c.revoke("ada", lifecycle.Superseded, mesh.Cert))
	if anchor := c.ca("low").Anchor; anchor != nil {
		t.Fatalf("format 6 stored the anchor %+v", anchor)
	}
	c.log.Must(t, &command.RaiseFormat{Format: command.Format9})
	c.wantIssuance("after the raise", "low", state.KeyRevoked)
	c.wantIssuance("after the raise", "sibling", state.OK)
}

// The holder of a revoked CA's key can sign another certificate for it, and import that as a root.
func TestImportOfRevokedSubordinateAsRootKeepsIssuerStopped(t *testing.T) {
	for _, direct := range []bool{true, false} {
		c := newCluster(t)
		c.createIssuer("root", "", lifecycle.Shared, 3)
		mesh := c.subordinate("root", "mesh", direct)
		if direct {
			c.createExternal("low", mesh)
		} else {
			c.createExternal("low", externalCA(t, mesh, "between", nil))
		}
		must(c.revoke("ada", lifecycle.CertificateHold, mesh.Cert))
		template := caTemplate("mesh")
		template.RawSubject = mesh.Cert.RawSubject
		der := must(x509.CreateCertificate(rand.Reader, template, template, mesh.Key.Public(), mesh.Key))
		c.importCA("mesh", &pkitest.CA{Cert: must(x509.ParseCertificate(der)), Key: mesh.Key}, nil)
		c.wantIssuance("after mesh is imported as a root", "low", state.KeySuspended)
		must(c.ReleaseSelection(t.Context(), c.as("ada"), c.selection(mesh.Cert), "found"))
		c.wantIssuance("after the release", "low", state.OK)
		c.log.Must(t, &command.Revoke{Key: "mesh", Reason: lifecycle.Superseded, Distrust: true})
		c.wantIssuance("after the imported CA is distrusted", "low", state.KeyRevoked)
	}
}

func TestProbeRecordsAcceptedSampleBelowSubordinate(t *testing.T) {
	for _, cause := range []lifecycle.KeyID{"root", "low"} {
		c, mesh := newChainThroughSubordinate(t, command.MaxFormat, true)
		serial, _ := lifecycle.SerialOf(c.issue(c.live(), "low")[0].SerialNumber.Bytes())
		c.log.Must(t, &command.RegisterConsumer{
			Consumer:  command.ConsumerRecord{Name: "web", Owner: "pki", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"low"}, Lifetime: lifecycle.Day},
			Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Day)}})
		if cause == "root" {
			c.log.Must(t, &command.Revoke{Key: "root", Reason: lifecycle.Superseded, Distrust: true})
		} else {
			must(c.revoke("ada", lifecycle.Superseded, mesh.Cert))
		}
		consumers := consumer.New(consumer.Config{Ledger: c.log, Audit: c.openJournal(), Clock: c.now})
		must(consumers.Confirm(t.Context(), consumer.Statement{Consumer: "web", Instance: "a", Key: "low", NoFiles: true,
			Probe: &consumer.Probe{Endpoints: []consumer.Endpoint{{Target: "tls://localhost:443",
				Result: consumer.Probe{Accepted: []consumer.ProbedSample{{KID: c.ca("low").KID, Serial: serial.String()}}}}}}}))
		got := c.View().Confirmation("web", "low", "a").Reported().Probe
		if got == nil || len(got.Accepted) != 1 || got.Accepted[0].KID != c.ca(cause).KID || got.Accepted[0].Index != 0 {
			t.Errorf("got the probe %+v, want an accepted sample of %s", got, cause)
		}
	}
}
