package issuing_test

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type settings = func(*lifecycle.IssuerTerms)

func permitting(domains ...string) settings {
	return func(t *lifecycle.IssuerTerms) { t.Names.PermittedDNS = domains }
}

func onlyFor(purposes ...string) settings {
	return func(t *lifecycle.IssuerTerms) { t.ExtendedUsage = purposes }
}

func withoutLimits(*lifecycle.IssuerTerms) {}

// createWith is createIssuer with a shared key and other settings.
func (c *cluster) createWith(name, parent string, pathLen int, change settings) {
	c.t.Helper()
	spec := authority.IssuerSpec{Key: keySpec(name, &authority.SharingSpec{NoEscrow: true}), Kind: "issuing", Parent: parent}
	if parent == "" {
		spec.Kind = "root"
	}
	spec.Terms = new(spec.DefaultTerms(c.Now()))
	spec.Terms.PathLen = pathLen
	change(spec.Terms)
	must(c.CreateIssuer(c.t.Context(), c.as("ada"), spec))
	c.activate(lifecycle.KeyID(name), pkitest.Key(c.t))
}

// resignRoot changes the settings of a root, and extends it so that they take effect.
func (c *cluster) resignRoot(name lifecycle.KeyID, change settings) {
	terms := c.View().Issuer(name).IssuerTerms
	terms.CAValidity += 100 * lifecycle.Day
	change(&terms)
	c.log.Must(c.t, &command.SetIssuer{Issuer: name, Terms: terms})
	c.run(3)
}

func (c *cluster) orderFor(issuer, host string) issuing.Order {
	req := c.as("ada")
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, pkitest.Key(c.t)))
	return issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: issuer, Profile: "server", CSR: csr}
}

func (c *cluster) issueFor(issuer, host string) *issuing.Issued {
	return must(c.live().issuing.Issue(c.t.Context(), c.orderFor(issuer, host)))
}

// serves reports whether TLS clients that trust only root accept a certificate with its delivered
// chain. It fails if openssl and crypto/x509 disagree.
func (c *cluster) serves(issued *issuing.Issued, root lifecycle.KeyID) bool {
	c.t.Helper()
	below, _ := issuing.Path(issued.Chain)
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: c.now()}
	opts.Roots.AddCert(must(x509.ParseCertificate(c.ca(root).DER)))
	for _, der := range below {
		opts.Intermediates.AddCert(must(x509.ParseCertificate(der)))
	}
	_, errGo := must(x509.ParseCertificate(issued.DER)).Verify(opts)
	dir := c.t.TempDir()
	file := pkitest.WritePEM(c.t, dir, "chain.pem", "CERTIFICATE", slices.Concat([][]byte{issued.DER}, below)...)
	out, errOpenSSL := pkitest.Run(c.t, "openssl", "verify", "-attime", fmt.Sprint(c.now().Unix()), "-purpose", "sslserver",
		"-CAfile", pkitest.WritePEM(c.t, dir, "root.pem", "CERTIFICATE", c.ca(root).DER), "-untrusted", file, file)
	if (errGo == nil) != (errOpenSSL == nil) {
		c.t.Errorf("trusting %s, Go returns %v, and openssl %s", root, errGo, out)
	}
	return errGo == nil
}

// checkLimits compares the status of a certificate with a part of its deadline and of its warning. An
// empty string means that it has none.
func (c *cluster) checkLimits(issued *issuing.Issued, deadline, warning string) {
	c.t.Helper()
	status := must(publish.CertificateStatus(c.View(), issued.Serial, c.Now(), true))
	var got string
	if d := status.Deadline; d != nil && d.Cause == health.CALimits && d.At <= c.Now() {
		got = d.String()
	}
	for _, pair := range [][2]string{{got, deadline}, {status.Warning, warning}} {
		if !strings.Contains(pair[0], pair[1]) || (pair[0] == "") != (pair[1] == "") {
			c.t.Errorf("status has %q, want %q", pair[0], pair[1])
		}
	}
	if name := must(x509.ParseCertificate(issued.DER)).DNSNames[0]; strings.Contains(got+status.Warning, name) {
		c.t.Errorf("the public status reveals the name %s", name)
	}
}

func TestStricterCrossSignerWarns(t *testing.T) {
	for limit, change := range map[string]settings{
		"permit only corp.test":  permitting("corp.test"),
		"exclude other.test":     func(t *lifecycle.IssuerTerms) { t.Names.ExcludedDNS = []string{"other.test"} },
		"allows only clientAuth": onlyFor("clientAuth"),
	} {
		t.Run(limit, func(t *testing.T) {
			c := newCluster(t)
			c.createWith("old", "", 1, withoutLimits)
			c.createWith("corp", "old", 0, withoutLimits)
			c.createWith("new", "", 2, change)
			if before := c.issueFor("corp", "db.other.test"); len(before.Warnings) > 0 {
				t.Errorf("warnings before the cross-signing: %q", before.Warnings)
			}
			c.crossSign("old", "new")

			order := c.orderFor("corp", "db.other.test")
			var issued *issuing.Issued
			for range 2 { // the second is a replay
				issued = must(c.live().issuing.Issue(t.Context(), order))
				if w := issued.Warnings; len(w) != 1 || !strings.Contains(w[0], "cross-signing root new") || !strings.Contains(w[0], limit) {
					t.Errorf("warnings: %q", w)
				}
			}
			if !c.serves(issued, "old") || c.serves(issued, "new") {
				t.Error("want only the old root to accept the certificate")
			}
			c.checkLimits(issued, "", "cross-signing root new")

			c.resignRoot("new", func(t *lifecycle.IssuerTerms) { t.Names, t.ExtendedUsage = lifecycle.NameConstraints{}, nil })
			c.checkLimits(issued, "", "")
			if after := c.issueFor("corp", "db.other.test"); len(after.Warnings) > 0 || !c.serves(after, "new") {
				t.Errorf("the widened root still rejects the certificate: %q", after.Warnings)
			}
		})
	}
}

func TestCrossSignerThatExpiresFirst(t *testing.T) {
	shortLived := func(t *lifecycle.IssuerTerms) { t.CAValidity = 10 * lifecycle.Day }
	c := newCluster(t)
	c.createWith("old", "", 2, shortLived)
	c.createWith("main", "", 1, withoutLimits)
	c.createWith("corp", "main", 0, withoutLimits)
	c.createWith("new", "", 2, shortLived)

	c.crossSign("main", "old")
	if w := c.issueFor("corp", "web.corp.test").Warnings; len(w) > 0 {
		t.Errorf("warnings about a root that is being replaced: %q", w)
	}
	must(c.revoke("ada", lifecycle.Superseded, c.issue(c.live(), "corp")[2]))
	c.crossSign("main", "new")
	if w := c.issueFor("corp", "web.corp.test").Warnings; len(w) != 1 || !strings.Contains(w[0], "root new reject the certificate after") {
		t.Errorf("warnings: %q", w)
	}
}

func TestNarrowedRootChangesStatus(t *testing.T) {
	for limit, change := range map[string]settings{
		"permit only corp.test":  permitting("corp.test"),
		"allows only clientAuth": onlyFor("clientAuth"),
	} {
		t.Run(limit, func(t *testing.T) {
			c := newCluster(t)
			c.createWith("root", "", 1, withoutLimits)
			c.createWith("corp", "root", 0, withoutLimits)
			c.createWith("other", "", 1, withoutLimits)
			issued := c.issueFor("corp", "db.other.test")
			c.checkLimits(issued, "", "")

			c.resignRoot("root", change)
			if c.serves(issued, "root") {
				t.Fatal("the re-signed root accepts the certificate")
			}
			c.checkLimits(issued, limit, "")
			_, err := c.live().issuing.Issue(t.Context(), c.orderFor("corp", "db.other.test"))
			wantError(t, err, `CA "CN=root`)

			// Its server still sends the chain to the narrowed root.
			c.log.Must(t, &command.MoveIssuer{Issuer: "corp", Parent: "other"})
			c.run(3)
			c.checkLimits(issued, limit, "")
			c.checkLimits(c.issueFor("corp", "db.other.test"), "", "")
		})
	}
}

func TestShortenedRootRejectsFormerChain(t *testing.T) {
	c := newRollover(t, 1)
	issued := c.issueFor("corp", "web.corp.test")
	c.log.Must(t, &command.MoveIssuer{Issuer: "corp", Parent: "new"})
	c.run(3)
	c.checkLimits(issued, "", "")
	c.resignRoot("old", func(t *lifecycle.IssuerTerms) { t.PathLen = 0 })
	if c.serves(issued, "old") {
		t.Fatal("the re-signed root accepts the certificate")
	}
	c.checkLimits(issued, "has path length 0", "")
}

func TestNarrowerCurrentChainOnlyWarns(t *testing.T) {
	c := newCluster(t)
	c.createWith("old", "", 1, withoutLimits)
	c.createWith("corp", "old", 0, withoutLimits)
	c.createWith("new", "", 1, permitting("corp.test"))
	outside, inside := c.issueFor("corp", "db.other.test"), c.issueFor("corp", "web.corp.test")
	c.log.Must(t, &command.MoveIssuer{Issuer: "corp", Parent: "new"})
	c.run(3)
	if !c.serves(outside, "old") {
		t.Error("the delivered chain no longer verifies")
	}
	c.checkLimits(outside, "", "with its issuer's current chain")
	c.checkLimits(inside, "", "")
}

func TestRotationWithNarrowerLimitsWarns(t *testing.T) {
	c := newCluster(t)
	c.createWith("root", "", 1, withoutLimits)
	c.createWith("corp", "root", 0, withoutLimits)
	outside, inside := c.issueFor("corp", "db.other.test"), c.issueFor("corp", "web.corp.test")
	c.setWarnings("corp", editDNS("corp.test"))
	must(c.RotateKey(t.Context(), c.as("ada"), "corp", nil))
	c.provision("corp", 2, pkitest.Key(t))
	c.checkLimits(outside, "", "it cannot be renewed")
	c.log.Must(t, &command.ActivateVersion{Key: "corp", Version: 2, Early: true, Comment: "test"})
	c.checkLimits(outside, "", "its issuer's current key cannot renew it")
	c.checkLimits(inside, "", "")
}

func TestCARepeatsConstraintsOfItsParent(t *testing.T) {
	c := newCluster(t)
	c.createWith("root", "", 2, func(t *lifecycle.IssuerTerms) {
		t.Names = lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}, ExcludedDNS: []string{"hr.corp.test"}, PermittedEmails: []string{"corp.test"}}
	})
	c.createWith("wide", "root", 1, permitting("test"))
	c.createWith("plain", "wide", 0, withoutLimits)
	c.createWith("narrow", "root", 0, permitting("eu.corp.test", "other.test"))
	for issuer, want := range map[lifecycle.KeyID]string{"wide": "corp.test", "plain": "corp.test", "narrow": "eu.corp.test"} {
		cert := must(x509.ParseCertificate(c.ca(issuer).DER))
		got := fmt.Sprint(cert.PermittedDNSDomains, cert.ExcludedDNSDomains, cert.PermittedEmailAddresses, cert.PermittedDNSDomainsCritical)
		if want := "[" + want + "] [hr.corp.test] [corp.test] true"; got != want {
			t.Errorf("%s has the constraints %s, want %s", issuer, got, want)
		}
		if !c.serves(c.issueFor(string(issuer), "web.eu.corp.test"), "root") {
			t.Errorf("the chain of %s does not verify", issuer)
		}
	}
	if names := c.View().Issuer("plain").Names; !names.Empty() {
		t.Errorf("the settings have the constraints %v", names)
	}
}

func TestWidenedRootReachesCAsBelowIt(t *testing.T) {
	c := newCluster(t)
	c.createWith("root", "", 2, permitting("corp.test"))
	c.createWith("middle", "root", 1, withoutLimits)
	c.createWith("plain", "middle", 0, withoutLimits)
	c.createWith("own", "root", 0, permitting("corp.test"))
	c.createWith("narrowed", "root", 0, withoutLimits)
	c.createWith("repurposed", "root", 0, onlyFor("serverAuth"))
	c.createWith("shortened", "root", 0, withoutLimits)
	set := func(name lifecycle.KeyID, change settings) {
		terms := c.View().Issuer(name).IssuerTerms
		change(&terms)
		c.log.Must(t, &command.SetIssuer{Issuer: name, Terms: terms})
	}
	set("narrowed", permitting("eu.corp.test", "more.test"))
	set("repurposed", onlyFor("serverAuth", "clientAuth"))
	set("shortened", func(t *lifecycle.IssuerTerms) { t.CAValidity /= 2 })
	earlier, before := c.issueFor("plain", "web.corp.test"), c.View()

	c.run(3)
	c.resignRoot("root", permitting("corp.test", "more.test"))
	c.run(3)
	if !c.serves(c.issueFor("plain", "a.more.test"), "root") || !c.serves(earlier, "root") {
		t.Error("a chain of plain does not verify")
	}
	set("own", withoutLimits) // waits, although the root has the newer certificate
	c.run(3)
	for _, name := range []lifecycle.KeyID{"own", "narrowed", "repurposed", "shortened"} {
		if !slices.Equal(c.ca(name).DER, before.CACerts(name)[0].DER) {
			t.Errorf("%s was re-signed", name)
		}
	}
	for host, want := range map[string]string{"a.more.test": "chancery key rotate narrowed", "a.none.test": "chancery issuer show narrowed"} {
		_, err := c.live().issuing.Issue(t.Context(), c.orderFor("narrowed", host))
		if refusal, ok := errors.AsType[*authority.Refusal](err); !ok || !strings.HasSuffix(refusal.Hint, want) {
			t.Errorf("%s: got %#v, want the hint %q", host, err, want)
		}
	}
}

func TestWidenedRootWithAnotherKeyLeavesCAsBelowIt(t *testing.T) {
	c := newCluster(t)
	c.createWith("root", "", 1, permitting("corp.test"))
	c.createWith("corp", "root", 0, withoutLimits)
	before := c.ca("corp")
	c.run(3)
	c.resignRoot("root", withoutLimits)
	terms := c.View().Issuer("root").IssuerTerms
	permitting("corp.test", "more.test")(&terms)
	c.log.Must(t, &command.SetIssuer{Issuer: "root", Terms: terms})
	must(c.RotateKey(t.Context(), c.as("ada"), "root", nil))
	c.provision("root", 2, pkitest.Key(t))
	c.log.Pass(t, 48*time.Hour)
	c.log.Must(t, &command.ActivateVersion{Key: "root", Version: 2})
	c.run(3)
	if !slices.Equal(c.ca("corp").DER, before.DER) {
		t.Error("corp has moved to a root that verifiers may not trust yet")
	}
}

func TestLoweredValidityDelaysRenewal(t *testing.T) {
	c := newCluster(t)
	c.createWith("root", "", 1, func(t *lifecycle.IssuerTerms) { t.CAValidity = 100 * lifecycle.Day })
	terms, first := c.View().Issuer("root").IssuerTerms, c.ca("root")
	terms.CAValidity = 10 * lifecycle.Day
	c.log.Must(t, &command.SetIssuer{Issuer: "root", Terms: terms})
	c.log.Pass(t, 60*24*time.Hour)
	c.run(3) // fails if Apply rejects a certificate that expires earlier
	c.log.Pass(t, 31*24*time.Hour)
	c.run(3)
	if c.ca("root").NotAfter <= first.NotAfter {
		t.Error("the root was not renewed")
	}
}

// The limits that a Graph predicts for a change must be those of the certificates after it.
func TestPredictedLimitsComeTrue(t *testing.T) {
	c := newCluster(t)
	c.createWith("old", "", 1, onlyFor("serverAuth"))
	c.createWith("corp", "old", 0, permitting("test"))
	c.createWith("new", "", 2, permitting("corp.test"))
	narrowed := c.View().Issuer("old").IssuerTerms
	narrowed.Names.ExcludedDNS = []string{"hr.corp.test"}
	for _, step := range []struct {
		graph calimits.Graph
		apply func()
		wider []pki.LimitKind
	}{
		{calimits.Graph{Terms: map[lifecycle.KeyID]*lifecycle.IssuerTerms{"old": &narrowed}},
			func() { c.resignRoot("old", func(t *lifecycle.IssuerTerms) { t.Names = narrowed.Names }) }, nil},
		{calimits.Graph{CrossSigners: map[lifecycle.KeyID]lifecycle.KeyID{"old": "new"}}, func() { c.crossSign("old", "new") }, nil},
		{calimits.Graph{Parents: map[lifecycle.KeyID]lifecycle.KeyID{"corp": "new"}},
			func() { c.log.Must(t, &command.MoveIssuer{Issuer: "corp", Parent: "new"}) }, []pki.LimitKind{pki.LimitNames, pki.LimitPurposes}},
	} {
		step.graph.View, step.graph.Now = c.View(), c.Now()
		before := must(calimits.Graph{View: c.View(), Now: c.Now()}.IssuerChains("corp"))
		predicted := must(step.graph.IssuerChains("corp"))
		step.apply()
		c.run(3)
		actual := must(calimits.Graph{View: c.View(), Now: c.Now()}.IssuerChains("corp"))
		if len(actual) != len(predicted) {
			t.Fatalf("%d chains, but %d were predicted", len(actual), len(predicted))
		}
		for i, chain := range actual {
			if differences := slices.Concat(chain.WiderThan(predicted[i]), predicted[i].WiderThan(chain)); differences != nil || chain.Root().Issuer != predicted[i].Root().Issuer {
				t.Errorf("the chain to %s differs from the one predicted to %s: %v", chain.Root().Name(), predicted[i].Root().Name(), differences)
			}
		}
		var wider []pki.LimitKind
		for _, w := range actual[0].WiderThan(before[0]) {
			wider = append(wider, w.Kind)
		}
		if !slices.Equal(wider, step.wider) {
			t.Errorf("wider in %q, want %q", wider, step.wider)
		}
	}
}

func TestCrossSignerDecidesOnceRootIsWithdrawn(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("old", "", lifecycle.Singleton, 1)
	c.createWith("corp", "old", 0, withoutLimits)
	c.createWith("new", "", 2, permitting("corp.test"))
	c.crossSign("old", "new")
	outside, inside := c.issueFor("corp", "db.other.test"), c.issueFor("corp", "web.corp.test")
	c.withdraw("old")
	c.checkLimits(outside, "permit only corp.test", "")
	c.checkLimits(inside, "", "")
}
