package issuing

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func newProbeKey(t testing.TB) []byte {
	t.Helper()
	spki, err := x509.MarshalPKIXPublicKey(newKey(t).Public())
	if err != nil {
		t.Fatal(err)
	}
	return spki
}

func TestTestCertificatesAreOnlyForTheIdentity(t *testing.T) {
	f, key := newFleet(t, 0), newProbeKey(t)
	f.register("app", key)
	before := *f.ledger.View().CertTally(f.kid())
	f.start()
	v := f.ledger.View()
	for _, c := range f.series(f.kid()).Certificates {
		der, _ := v.CertificateDER(c.Serial)
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		if cert.Subject.String() != "CN=probe" || len(cert.DNSNames)+len(cert.URIs) > 0 || !bytes.Equal(cert.RawSubjectPublicKeyInfo, key) ||
			!slices.Equal(cert.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}) || len(cert.CRLDistributionPoints) == 0 || len(cert.OCSPServer) == 0 {
			t.Errorf("wrong certificate: %s, %v, %v", cert.Subject, cert.DNSNames, cert.ExtKeyUsage)
		}
		row := f.certificate(c.Serial)
		if !row.Test || row.Requester != "app" || row.ToRenew() || row.NeedsWarning() {
			t.Errorf("wrong row: %+v", row)
		}
		if why, _ := v.RenewalNeedsCredentials(row, 1); why == "" {
			t.Error("its key can renew it")
		}
		_, _, err = f.service.checkRenewal(v, &Renewal{Serial: c.Serial, Handshake: &HandshakeProof{Certificate: der}})
		code(t, err, string(state.CertificateRefused))
	}
	after := v.CertTally(f.kid())
	if after.Issued != before.Issued || after.Revoked != 0 || after.LastRealChange() != 0 || v.ListedUntil("corp", 1) != 0 {
		t.Errorf("the tests count as use of the CA: %+v", after)
	}
	if hidden, shown := f.find(state.CertQuery{Requester: "app"}), f.find(state.CertQuery{Profile: lifecycle.ProfileTest}); len(hidden) != 0 || len(shown) != 7 {
		t.Errorf("an ordinary search finds %d, and one for tests %d", len(hidden), len(shown))
	}
	err := v.Leaves(0, func(_ uint64, l *state.Leaf, _ []byte) bool {
		if strings.HasPrefix(l.Kind, "cert.") && slices.ContainsFunc(l.Serials, func(s lifecycle.Serial) bool { return v.TestSerials()[s] }) {
			t.Errorf("a test certificate is in an event %s", l.Kind)
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	intents := 0
	for e, err := range f.journal.Unsettled() {
		if err == nil && e.Kind == audit.SignIntent && e.Principal == "app" && audit.IsTestVerb(e.Verb) && strings.Contains(e.Detail, "test certificate") {
			intents++
		}
	}
	if intents != 7 {
		t.Errorf("the audit journal shows %d tests", intents)
	}
}

func TestWebhooksGetTestEventsOnlyByName(t *testing.T) {
	all, named := lifecycle.Webhook{Kinds: []string{lifecycle.EveryKind, "cert"}}, lifecycle.Webhook{Kinds: []string{"testcert"}}
	for _, kind := range []string{state.EventTestCertIssued, state.EventTestCertOffered, state.EventTestCertRevoked} {
		if all.Wants(kind) || !named.Wants(kind) {
			t.Errorf("%s: * selects it: %v, its group does: %v", kind, all.Wants(kind), named.Wants(kind))
		}
	}
}

func TestTestCertificatesWithStrictIssuance(t *testing.T) {
	f := newFleet(t, 1)
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.StrictIssuance = true
	f.ledger.Must(t, &command.SetIssuer{Issuer: "corp", Terms: terms})
	f.start()
	if row := f.certificate(f.series(f.kid()).LastOffer(0).Serial); !row.CompletedTest() || f.ledger.View().ListedUntil("corp", 1) != 0 {
		t.Errorf("wrong row: %+v", row)
	}
}

func TestSSHTestCertificates(t *testing.T) {
	f := newFleet(t, 0)
	f.key = f.sshKey("corp-ssh", lifecycle.EdDSA).Key
	f.register("hosts", nil)
	f.start()
	blob, _ := f.ledger.View().CertificateDER(f.series(f.kid()).Certificates[0].Serial)
	if c := parseSSH(t, blob); !slices.Equal(c.ValidPrincipals, []string{"probe"}) || len(c.Extensions) > 0 {
		t.Errorf("wrong certificate: %+v", c)
	}
	for day := range 6 {
		if got := f.pass(24*time.Hour, time.Hour); got != 1 {
			t.Errorf("day %d had %d updates", day, got)
		}
		if old, _ := f.ledger.View().Prunable(f.kid(), 10); len(old) > 0 || f.series(f.kid()).Listed() > 3 {
			t.Errorf("day %d leaves %d entries to another update of the KRL", day, len(old))
		}
	}
}

func TestEndedIdentityIsRevoked(t *testing.T) {
	changes := map[string]func(f *fleet){
		"retired": func(f *fleet) { f.asOwner(&command.RetireConsumer{Name: "app-0", Comment: "gone"}) },
		"removed": func(f *fleet) {
			r := f.record("app-0")
			r.TestIdentity = nil
			f.asOwner(&command.UpdateConsumer{Consumer: r})
		},
		"renamed": func(f *fleet) {
			r := f.record("app-0")
			r.TestIdentity.Name = "other"
			f.asOwner(&command.UpdateConsumer{Consumer: r})
		},
		"moved to another CA": func(f *fleet) {
			r := f.record("app-0")
			r.Keys = []lifecycle.KeyID{"root"}
			f.asOwner(&command.UpdateConsumer{Consumer: r})
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 2)
			f.start()
			f.reporting = false
			old := f.series(f.kid()).Certificates
			change(f)
			f.settle()
			for _, c := range old {
				if row := f.certificate(c.Serial); row.State != lifecycle.CertRevoked {
					t.Errorf("%+v is still valid", c)
				}
			}
			if got := f.certificateWithdrawals(); got != len(old) {
				t.Errorf("%d withdrawal records for %d certificates", got, len(old))
			}
			if got := f.ledger.View().TestSeries(f.key, "app-1", f.kid()).Listed(); got != 1 {
				t.Errorf("another consumer has %d revoked certificates", got)
			}
		})
	}
}

func TestIdentityEndsWhileSigning(t *testing.T) {
	f := newFleet(t, 1)
	f.log.beforeEntry = func() { f.asOwner(&command.RetireConsumer{Name: "app-0", Comment: "gone"}) }
	code(t, f.service.issueTest(ctx, planTests(f.ledger.View(), f.ledger.NodeID(), f.service.now())[0]), string(state.Denied))
	if s := f.series(f.kid()); len(s.Certificates) != 1 || s.Listed() != 1 || f.ledger.View().CertTally(f.kid()).LastRealChange() != 0 {
		t.Errorf("want one routine revocation, got %+v", s)
	}
}

func TestLostTestCertificateStaysATest(t *testing.T) {
	f := newFleet(t, 1)
	f.log.fail(errCut)
	code(t, f.service.issueTest(ctx, planTests(f.ledger.View(), f.ledger.NodeID(), f.service.now())[0]), string(state.NotRecorded))
	f.log.fail(nil)
	f.restart()
	f.recover()
	if tally := f.ledger.View().CertTally(f.kid()); tally.OnCRL != 1 || tally.LastRealChange() != 0 || tally.LastNotAfter != 0 {
		t.Errorf("want one routine revocation, got %+v", tally)
	}
}

func TestCompromisedProbeKeyStopsIssuance(t *testing.T) {
	f := newFleet(t, 0)
	f.register("app", newProbeKey(t))
	f.start()
	index := f.revokeReal(f.series(f.kid()).Certificates[0].Serial, lifecycle.KeyCompromise)
	if s := f.series(f.kid()); s.Listed() != len(s.Certificates) {
		t.Errorf("%d of %d certificates are revoked", s.Listed(), len(s.Certificates))
	}
	if tasks := planTests(f.ledger.View(), f.ledger.NodeID(), f.service.now()); len(tasks) > 0 {
		t.Errorf("the node keeps trying: %+v", tasks)
	}
	if f.ledger.View().CertTally(f.kid()).LastRealChange() != index {
		t.Error("the compromise counts as routine")
	}
	if why := f.whyNoTest(f.kid(), index); !strings.Contains(why, "--probe-key") {
		t.Errorf("the report says %q", why)
	}
}

func TestRefusedTestCertificateBacksOff(t *testing.T) {
	f := newFleet(t, 0)
	f.key = "limited"
	key := command.CreateKey{Name: f.key, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy:    lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
		Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID("limited1")}}}
	terms := lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "test limited")
	terms.Names.ExcludedDNS = []string{"other.test"}
	f.ledger.Must(t, &command.CreateIssuer{Key: key, Of: lifecycle.IssuingIssuer, Parent: "root", Terms: terms})
	f.activate(f.key, 1)
	f.keep()
	f.register("app-0", nil)
	f.register("app-1", nil)
	r := f.record("app-0")
	r.TestIdentity.DNS = []string{"probe.other.test"}
	f.asOwner(&command.UpdateConsumer{Consumer: r})
	attempts, rest := f.service.issueMissingTests(ctx, f.ledger.View(), nil)
	if got := len(f.ledger.View().TestSeries(f.key, "app-1", f.kid()).Certificates); got != 6 || rest != firstPause {
		t.Errorf("the other consumer has %d certificates, and the next attempt is in %s", got, rest)
	}
	if why := f.whyNoTest(f.kid(), 1); !strings.Contains(why, "cannot certify the test identity of app-0") {
		t.Errorf("the report says %q", why)
	}
	records := f.journal.Head().Seq
	f.gone += rest
	if _, rest = f.service.issueMissingTests(ctx, f.ledger.View(), attempts); rest != 2*firstPause || f.journal.Head().Seq > records+2 {
		t.Errorf("the next attempt is in %s", rest)
	}
}

// A forgedTest is a record that a faulty leader makes up, with a certificate to match.
type forgedTest struct {
	id      lifecycle.TestIdentity
	profile *pki.Profile
	serial  lifecycle.Serial
	alter   func(*command.IssueItem) // after the draft
}

func TestApplyChecksTestCertificates(t *testing.T) {
	cases := map[string]func(*forgedTest){
		"":                 func(*forgedTest) {},
		"another name":     func(c *forgedTest) { c.id.Name = "admin" },
		"a further name":   func(c *forgedTest) { c.id.DNS = []string{"db.test"} },
		"another key":      func(c *forgedTest) { c.id.PublicKey = newProbeKey(t) },
		"a real serial":    func(c *forgedTest) { c.serial = c.serial.Tagged("app", lifecycle.ProfileTest) },
		"a longer life":    func(c *forgedTest) { c.alter = func(it *command.IssueItem) { it.Test = lifecycle.TestSpare } },
		"usage for server": func(c *forgedTest) { c.profile.Terms.ExtendedUsage = []string{"clientAuth", "serverAuth"} },
		"no identity": func(c *forgedTest) {
			c.serial = c.serial.TaggedAsTest("web-01")
			c.alter = func(it *command.IssueItem) { it.Requester = "web-01" }
		},
		"a hidden subject": func(c *forgedTest) {
			c.id.Name = "admin"
			c.alter = func(it *command.IssueItem) { it.Subject = "probe" }
		},
		"a hidden URI": func(c *forgedTest) {
			c.id.URIs = []string{"spiffe://test/admin"}
			c.alter = func(it *command.IssueItem) { it.URIs = nil }
		},
	}
	f := newFleet(t, 0)
	f.register("app", newProbeKey(t))
	for name, forge := range cases {
		v := f.ledger.View()
		c := forgedTest{id: *v.TestIdentity("app"), profile: pki.TestProfile(lifecycle.ForCertificate, lifecycle.TestControl),
			serial: f.service.newSerial().TaggedAsTest("app"), alter: func(*command.IssueItem) {}}
		forge(&c)
		ca, err := f.service.prepareCA(v, v.CACertByKID(f.kid()))
		if err != nil {
			t.Fatal(err)
		}
		d, err := ca.DraftTest(&c.id, c.profile, c.serial)
		if err != nil {
			t.Fatal(name, err)
		}
		der, err := d.Assemble([]byte("signature"))
		if err != nil {
			t.Fatal(name, err)
		}
		hash := sha256.Sum256(nil)
		it := command.IssueItem{Serial: c.serial, Issuer: "corp", Version: 1, KID: f.kid(), Profile: lifecycle.ProfileTest, ProfileHash: hash[:], TBSHash: d.TBSHash[:],
			SPKIHash: d.SPKIHash[:], Subject: d.Subject, DNS: d.Names.DNS, URIs: d.Names.URIs, NotBefore: d.NotBefore, NotAfter: d.NotAfter,
			DeadlineAt: f.service.now().Add(lifecycle.Minute), Requester: "app", Test: lifecycle.TestControl}
		c.alter(&it)
		o := f.ledger.Must(t, &command.IssueCertificates{Node: f.ledger.NodeID(), Items: []command.SignedItem{{IssueItem: it, DER: der}}})
		if accepted := o.Groups[0].Code == ""; accepted != (name == "") {
			t.Errorf("%q: the outcome is %+v", name, o.Groups[0])
		}
		if name == "a real serial" && f.certificate(c.serial).Test {
			t.Error("a real certificate is hidden as a test")
		}
	}
}

func TestLeaderCannotMisuseTestEntries(t *testing.T) {
	f := newFleet(t, 1)
	f.start()
	s := f.series(f.kid())
	control, used, real := s.Certificates[0].Serial, s.LastOffer(0).Serial, f.issueReal()
	for _, serial := range []lifecycle.Serial{control, used, real} {
		before := f.certificate(serial).Rev
		for _, body := range []command.Body{&command.OfferTestCertificates{Serials: []lifecycle.Serial{serial}}, &command.RevokeTestCertificates{Serials: []lifecycle.Serial{serial}}} {
			cmd := f.ledger.Command(body)
			cmd.Header.Actor = "system"
			if _, err := f.ledger.Propose(ctx, cmd); err != nil || f.certificate(serial).Rev != before {
				t.Errorf("%s changed %s: %v", body.Kind(), serial, err)
			}
		}
	}
}
