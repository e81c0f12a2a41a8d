package issuing_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/limitchange"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type termsEdit func(*lifecycle.IssuerTerms)

func editDNS(names ...string) termsEdit {
	return func(t *lifecycle.IssuerTerms) { t.Names.PermittedDNS = names }
}

func editPurposes(purposes ...string) termsEdit {
	return func(t *lifecycle.IssuerTerms) { t.ExtendedUsage = purposes }
}

func editPathLen(n int) termsEdit { return func(t *lifecycle.IssuerTerms) { t.PathLen = n } }

func editValidity(days lifecycle.Milliseconds) termsEdit {
	return func(t *lifecycle.IssuerTerms) { t.CAValidity = days * lifecycle.Day }
}

func (c *cluster) requestCA(caller, name, parent string, edits ...termsEdit) (authority.Result, error) {
	spec := authority.IssuerSpec{Key: keySpec(name, &authority.SharingSpec{NoEscrow: true}), Kind: "issuing", Parent: parent}
	if parent == "" {
		spec.Kind = "root"
	}
	spec.Terms = new(spec.DefaultTerms(c.Now()))
	for _, edit := range edits {
		edit(spec.Terms)
	}
	return c.CreateIssuer(c.t.Context(), c.as(caller), spec)
}

func (c *cluster) createEdited(name, parent string, edits ...termsEdit) {
	must(c.requestCA("ada", name, parent, edits...))
	c.activate(lifecycle.KeyID(name), pkitest.Key(c.t))
}

func (c *cluster) editedTerms(name string, edits ...termsEdit) lifecycle.IssuerTerms {
	terms := c.View().Issuer(lifecycle.KeyID(name)).IssuerTerms
	for _, edit := range edits {
		edit(&terms)
	}
	return terms
}

// planAndDo returns the warnings of a change, which its plan must have too.
func (c *cluster) planAndDo(change func(authority.Request) (authority.Result, error)) []string {
	c.t.Helper()
	req := c.as("ada")
	req.DryRun = true
	planned, done := must(change(req)), must(change(c.as("ada")))
	if !slices.Equal(planned.Warnings, done.Warnings) {
		c.t.Errorf("the plan warns %q, but the result %q", planned.Warnings, done.Warnings)
	}
	c.run(3)
	return done.Warnings
}

func (c *cluster) setWarnings(name string, edits ...termsEdit) []string {
	return c.planAndDo(func(req authority.Request) (authority.Result, error) {
		return c.SetIssuer(c.t.Context(), req, name, c.editedTerms(name, edits...))
	})
}

func (c *cluster) moveWarnings(name, parent string) []string {
	return c.planAndDo(func(req authority.Request) (authority.Result, error) {
		return c.MoveIssuer(c.t.Context(), req, name, parent)
	})
}

func (c *cluster) crossWarnings(root, by string) []string {
	return c.planAndDo(func(req authority.Request) (authority.Result, error) {
		return c.CrossSignRoot(c.t.Context(), req, root, by)
	})
}

func (c *cluster) issueHost(issuer, host string) chain {
	return must(c.tryIssue(c.live(), issuer, host, pkitest.Key(c.t)))
}

// matchWarnings requires one warning for each regular expression, in order.
func matchWarnings(t *testing.T, got []string, patterns ...string) {
	t.Helper()
	if !slices.EqualFunc(got, patterns, func(w, pattern string) bool { return regexp.MustCompile(pattern).MatchString(w) }) {
		t.Errorf("got the warnings\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(patterns, "\n\t"))
	}
}

func TestMoveKeepsInheritedLimits(t *testing.T) {
	for hint, limit := range map[string]termsEdit{"--extended-usage serverAuth": editPurposes("serverAuth"), "--permit-dns corp.test": editDNS("corp.test")} {
		t.Run(hint, func(t *testing.T) {
			c := newCluster(t)
			c.createEdited("top", "", editPathLen(2))
			c.createEdited("limited", "top", editPathLen(1), limit)
			c.createEdited("web", "limited")
			c.issue(c.live(), "web")
			_, err := c.MoveIssuer(t.Context(), c.as("ada"), "web", "top")
			wantError(t, err, "would drop that constraint")
			if refusal, _ := errors.AsType[*authority.Refusal](err); refusal.Hint != "first run chancery issuer set web "+hint {
				t.Errorf("hint = %q", refusal.Hint)
			}
			matchWarnings(t, c.setWarnings("web", limit))
			matchWarnings(t, c.moveWarnings("web", "top"), "chain to top")
		})
	}
}

func TestMoveReportsPendingWidening(t *testing.T) {
	c := newCluster(t)
	c.createEdited("top", "", editPathLen(2))
	c.createEdited("other", "", editPathLen(2))
	c.createEdited("web", "top", editDNS("corp.test"))
	matchWarnings(t, c.setWarnings("web", editDNS(), editPathLen(1)), "take effect", "widens web: it will permit any DNS names.*path length 1")
	matchWarnings(t, c.moveWarnings("web", "other"), "chain to other", "widens web")
}

func TestMoveBelowStricterParent(t *testing.T) {
	for name, tc := range map[string]struct {
		limit termsEdit
		want  []string
	}{
		"same":     {editPathLen(2), nil},
		"names":    {editDNS("corp.test"), []string{"root new will reject 1 unexpired certificate with the new chain, such as db.other.test of web"}},
		"expiry":   {editValidity(2), []string{"root new will reject 2 unexpired certificates .* expires before it does"}},
		"purposes": {editPurposes("clientAuth"), []string{"settings of web exceed the new limits of mid", "root new will reject 2 unexpired certificates"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createEdited("old", "", editPathLen(2))
			c.createEdited("mid", "old", editPathLen(1))
			c.createEdited("web", "mid", editPurposes("serverAuth"))
			c.createEdited("new", "", editPathLen(2), tc.limit)
			c.issueHost("web", "web.corp.test")
			c.issueHost("web", "db.other.test")
			must(c.revoke("ada", lifecycle.Superseded, c.issueHost("web", "revoked.other.test")[0]))
			matchWarnings(t, c.moveWarnings("mid", "new")[1:], tc.want...)
		})
	}
}

func TestCrossSignWithStricterRoot(t *testing.T) {
	for name, tc := range map[string]struct {
		limit        termsEdit
		empty, count string
	}{
		"names":    {editDNS("corp.test"), "root new is stricter than old, which permits any DNS names", "1 unexpired certificate "},
		"purposes": {editPurposes("clientAuth"), "root new is stricter than old, which permits any purpose", "2 unexpired certificates"},
		"expiry":   {editValidity(2), "root new expires before old", "2 unexpired certificates"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createEdited("old", "")
			c.createEdited("corp", "old")
			c.createEdited("new", "", editPathLen(2), tc.limit)
			req := c.as("ada")
			req.DryRun = true
			matchWarnings(t, must(c.CrossSignRoot(t.Context(), req, "old", "new")).Warnings, tc.empty)
			c.issueHost("corp", "web.corp.test")
			c.issueHost("corp", "db.other.test")
			for range 2 {
				matchWarnings(t, c.crossWarnings("old", "new"), tc.empty, "root new will reject "+tc.count)
			}
		})
	}
}

func TestCrossSignGivesEachReason(t *testing.T) {
	c := newCluster(t)
	c.createEdited("old", "")
	c.createEdited("corp", "old")
	c.createEdited("new", "", editPathLen(2), editDNS("corp.test"), editPurposes("clientAuth"))
	c.issueHost("corp", "web.corp.test")
	c.issueHost("corp", "db.other.test")
	warnings := c.crossWarnings("old", "new")
	matchWarnings(t, warnings, "stricter", "reject 2 unexpired certificates.*web.corp.test of corp: the extended key usage")
	matchWarnings(t, warnings, "stricter", "db.other.test of corp: [^;]*corp.test")
}

func TestNamesOutsideParentWarn(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "", editDNS("in.test"), func(t *lifecycle.IssuerTerms) { t.Names.ExcludedDNS = []string{"hr.in.test"} })
	const outside = "permit the DNS names out.test, but the CAs above it permit only in.test"
	matchWarnings(t, must(c.requestCA("ada", "half", "root", editDNS("x.in.test", "out.test"))).Warnings, outside)
	matchWarnings(t, must(c.requestCA("ada", "hr", "root", editDNS("hr.in.test"))).Warnings, "hr.in.test, but the CAs above it exclude those")
	matchWarnings(t, must(c.requestCA("ada", "inside", "root", editDNS("x.in.test"))).Warnings)
	c.createEdited("web", "root", editDNS("x.in.test"))
	matchWarnings(t, c.setWarnings("web", editDNS("x.in.test", "out.test")), outside)
}

func TestCrossSignComparesOtherLimits(t *testing.T) {
	c := newCluster(t)
	c.createEdited("new", "", editPathLen(2), editPurposes("serverAuth"))
	c.createEdited("same", "", editPurposes("serverAuth"))
	matchWarnings(t, c.crossWarnings("same", "new"))
	c.createEdited("short", "", editPathLen(2))
	matchWarnings(t, c.crossWarnings("short", "new"), "stricter than short.*path length 2, not only 1")
	c.createEdited("clients", "", editPurposes("clientAuth"))
	matchWarnings(t, must(c.CrossSignRoot(t.Context(), c.as("ada"), "clients", "new")).Warnings, "new cannot sign the cross-certificate", "stricter")
}

func TestNarrowingOfCrossSigner(t *testing.T) {
	c := newCluster(t)
	c.createEdited("old", "")
	c.createEdited("corp", "old")
	c.createEdited("new", "", editPathLen(2))
	c.issueHost("corp", "db.other.test")
	matchWarnings(t, c.setWarnings("new", editDNS("corp.test")))
	matchWarnings(t, c.crossWarnings("old", "new"), "root new will reject 1 unexpired certificate once the chain of new has the limits")
	matchWarnings(t, c.setWarnings("new", editDNS(), editPathLen(1)), "when it is re-signed", "root new will reject 1 .* path length 1")
}

func TestNarrowingOfRoot(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "")
	c.createEdited("corp", "root")
	inside, outside := c.issueHost("corp", "web.corp.test"), c.issueHost("corp", "db.other.test")
	const count = "root root will reject 1 unexpired certificate once .* db.other.test"
	matchWarnings(t, c.setWarnings("root", editDNS("corp.test")), "by itself after .* chancery issuer set root --validity 3651d$", count)
	matchWarnings(t, c.setWarnings("root", func(t *lifecycle.IssuerTerms) { t.ShardCRL = true }))
	c.verify(outside, "root", accepted)

	matchWarnings(t, c.setWarnings("root", editValidity(3651)), "re-signs root root now.*corp.test", count)
	c.verify(inside, "root", accepted)
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(c.ca("root").DER)))
	between := x509.NewCertPool()
	between.AddCert(outside[1])
	if _, err := outside[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: c.now()}); err == nil {
		t.Error("the re-signed root accepts the certificate that was counted")
	}

	matchWarnings(t, c.setWarnings("root", editValidity(4000)))
	// Only the certificates that this change breaks count.
	matchWarnings(t, c.setWarnings("root", editDNS("db.corp.test")), "re-signed", "1 unexpired certificate .* web.corp.test")
}

func TestNarrowingOfFormerRoot(t *testing.T) {
	c := newCluster(t)
	c.createEdited("old", "")
	c.createEdited("new", "")
	c.createEdited("corp", "old")
	c.issueHost("corp", "before.other.test")
	c.moveWarnings("corp", "new")
	c.issueHost("corp", "after.other.test")
	matchWarnings(t, c.setWarnings("old", editDNS("corp.test")), "re-signed", "root old will reject 1 unexpired certificate .* before.other.test")
}

func TestWideningNamesCAsBelow(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "", editDNS("corp.test"), editPurposes("serverAuth"))
	c.createEdited("corp", "root")
	c.createEdited("own", "root", editDNS("corp.test"), editPurposes("serverAuth"))
	matchWarnings(t, c.setWarnings("root", editPurposes()), "re-signed", "widens root: it will permit any purpose.*below it: corp$")
	matchWarnings(t, c.setWarnings("root", editDNS()), "re-signed", "widens root: it will permit any DNS names", "keep the former name constraints.*: corp\\.")
	matchWarnings(t, c.setWarnings("corp", editValidity(2000)))
}

func TestCreateBelowParentThatCannotCertify(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "", editPathLen(3), editPurposes("serverAuth"), editDNS("corp.test"))
	c.createEdited("mid", "root", editPathLen(1))
	_, err := c.requestCA("ada", "clients", "mid", editPurposes("clientAuth"))
	wantError(t, err, "mid can never certify clients")
	c.addAdmin("lead", "team-*")
	if _, err := c.requestCA("lead", "team-ca", "mid", editPurposes("clientAuth")); !errors.As(err, new(*authority.Denied)) {
		t.Errorf("without permission on the parent: got %v, want a denial", err)
	}
	create := func(name string, edits ...termsEdit) []string {
		return must(c.requestCA("ada", name, "mid", edits...)).Warnings
	}
	matchWarnings(t, create("fits", editPurposes("serverAuth"), editDNS("a.corp.test")))
	matchWarnings(t, create("disjoint", editDNS("other.test")), "disjoint can issue no certificate with DNS names")

	c.setWarnings("mid", editPathLen(2))
	matchWarnings(t, create("deep", editPathLen(1)), "until mid has its next CA certificate.*chancery key rotate mid")
	c.setWarnings("root", editPurposes("clientAuth"))
	matchWarnings(t, create("clients", editPurposes("clientAuth")), "until root has its next CA certificate.*chancery issuer set root --validity")
	matchWarnings(t, create("servers", editPurposes("serverAuth")), "once root has its next CA certificate")
}

func TestSetAndMoveBelowParentThatCannotCertify(t *testing.T) {
	c := newCluster(t)
	c.createEdited("servers", "", editPurposes("serverAuth"))
	c.createEdited("any", "")
	c.createEdited("web", "servers")
	c.createEdited("clients", "any", editPurposes("clientAuth"))
	matchWarnings(t, c.setWarnings("web", editPurposes("clientAuth")), "servers cannot certify web")
	matchWarnings(t, must(c.MoveIssuer(t.Context(), c.as("ada"), "clients", "servers")).Warnings, "chain to servers", "servers cannot certify clients")
}

func TestImportWithOtherLimits(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Outside", nil)
	c.createExternal("corp", root)
	c.issueHost("corp", "db.other.test")
	reimport := func(names ...string) []string {
		template := must(x509.ParseCertificate(c.ca("corp").DER))
		template.PermittedDNSDomains, template.PermittedDNSDomainsCritical = names, true
		der := must(x509.CreateCertificate(rand.Reader, template, root.Cert, template.PublicKey, root.Key))
		warnings := must(c.ImportCACert(t.Context(), c.as("ada"), "corp", [][]byte{der, root.Cert.Raw})).Warnings
		return slices.DeleteFunc(warnings, func(w string) bool { return strings.HasPrefix(w, "it ends at") })
	}
	matchWarnings(t, c.setWarnings("corp", editDNS("corp.test")), "chancery issuer csr corp", "1 unexpired certificate with the next CA certificate of corp,")
	matchWarnings(t, reimport("corp.test"), `root CN=Outside will reject 1 unexpired certificate with the imported chain`)
	c.setWarnings("corp", editDNS())
	matchWarnings(t, reimport(), "widens corp")
}

func TestCountSaysWhatItOmits(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "", editPathLen(3))
	c.createEdited("team-ca", "root", editPathLen(2))
	c.createEdited("web", "team-ca")
	c.issueHost("web", "web.other.test")
	c.issueHost("team-ca", "own.other.test")
	c.subordinate("team-ca", "mesh", true)
	terms := c.editedTerms("team-ca", editDNS("corp.test"))
	review := limitchange.Review{View: c.View(), Now: c.Now()}
	matchWarnings(t, review.Set(t.Context(), "team-ca", &terms)[1:], "root root will reject at least 2 ", "omits certificates issued by subordinate CAs")

	review.MaxChecked = 1
	matchWarnings(t, review.Set(t.Context(), "team-ca", &terms)[1:], "at least 1 ", "too many to check")

	// A search would report that it was canceled.
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	matchWarnings(t, review.Set(canceled, "team-ca", &terms)[1:], "may reject .* too many to check")
	matchWarnings(t, review.Set(canceled, "root", new(c.editedTerms("root", editPathLen(4))))[1:], "widens root")
}

func TestNarrowingWithUnstoredCertificates(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "")
	c.createEdited("corp", "root")
	c.log.Must(t, &command.ReserveUnstored{Node: c.live().id, KID: c.ca("corp").KID, Until: c.Now().Add(lifecycle.Hour)})
	matchWarnings(t, c.setWarnings("corp", editDNS("corp.test")), "stop issuing and renewing .* at once", "may reject .* store = false")
}

func TestMoveCannotKeepExclusionWithFlags(t *testing.T) {
	c := newCluster(t)
	c.createEdited("top", "", editPathLen(2))
	c.createEdited("limited", "top", editPathLen(1), func(t *lifecycle.IssuerTerms) { t.Names.ExcludedDNS = []string{"db.test"} })
	c.createEdited("web", "limited")
	_, err := c.MoveIssuer(t.Context(), c.as("ada"), "web", "top")
	wantError(t, err, "excludes the DNS names db.test")
	if refusal, _ := errors.AsType[*authority.Refusal](err); !strings.Contains(refusal.Hint, "chancery apply") {
		t.Errorf("hint = %q", refusal.Hint)
	}
}

func TestNarrowingOfImportedCA(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	c.importCA("old", root, nil)
	c.importCA("sub", externalCA(t, root, "Team", nil), nil)
	matchWarnings(t, c.setWarnings("old", editDNS("corp.test")), "is imported, and keeps its limits")
	matchWarnings(t, c.setWarnings("old", editDNS()), "is imported, and keeps its limits", "widens old from its next key rotation: it will permit any DNS names")
	matchWarnings(t, c.setWarnings("sub", editPathLen(0)))
	matchWarnings(t, c.setWarnings("sub", editDNS("corp.test")), "at once", "may reject .* issued before the import")
}
