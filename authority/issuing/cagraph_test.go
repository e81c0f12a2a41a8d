package issuing_test

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// statusOf returns the word that cert status prints.
func (c *cluster) statusOf(certs chain) string {
	serial, _ := lifecycle.SerialOf(certs[0].SerialNumber.Bytes())
	status := must(publish.CertificateStatus(c.View(), serial, c.Now(), true))
	if d := status.Deadline; status.Answer == publish.Good && d != nil && d.At <= c.Now() {
		return "unverifiable"
	}
	return string(status.Answer)
}

// recertify imports another certificate for an imported CA, which expires an hour later.
func (c *cluster) recertify(name string, ca, parent *pkitest.CA) *pkitest.CA {
	template := *ca.Cert
	template.SerialNumber = new(big.Int).Add(ca.Cert.SerialNumber, big.NewInt(1))
	template.NotAfter = ca.Cert.NotAfter.Add(time.Hour)
	der := must(x509.CreateCertificate(rand.Reader, &template, parent.Cert, ca.Key.Public(), parent.Key))
	c.run(1)
	must(c.ImportCACert(c.t.Context(), c.as("ada"), name, [][]byte{der, parent.Cert.Raw}))
	c.run(1)
	return &pkitest.CA{Cert: must(x509.ParseCertificate(der)), Key: ca.Key, Parent: parent}
}

func TestStolenSubordinateReachesItsParentsCRL(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 2)
	c.importCA("mesh", c.subordinate("root", "mesh", true), nil)
	issued := c.issue(c.live(), "mesh")
	c.log.Must(t, &command.Revoke{Key: "mesh", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(issued, "root", revoked)
}

func TestDistrustedRootKeyPairStopsIssuance(t *testing.T) {
	c := newFourLevels(t, command.MaxFormat)
	c.log.Must(t, &command.Revoke{Key: "root", Node: c.ca("root").Node, Reason: lifecycle.Superseded, Distrust: true})
	c.wantIssuance("below the distrusted root", "low", state.KeyRevoked)
}

func TestCompromiseThroughCrossCertificate(t *testing.T) {
	c := newRollover(t, 1)
	c.crossSign("old", "new")
	cross := c.issue(c.live(), "corp")[2]
	must(c.revoke("ada", lifecycle.KeyCompromise, cross))
	c.wantIssuance("after the report", "corp", state.KeyRevoked)
	_, err := c.CrossSignRoot(t.Context(), c.as("ada"), "old", "new")
	wantError(t, err, "no valid certificate")
}

func TestEarlierCertificateOutlivesRevokedCurrentOne(t *testing.T) {
	c := newRollover(t, 1)
	before := c.issue(c.live(), "corp")
	c.move("corp", "new", 0)
	after := c.issue(c.live(), "corp")
	must(c.revoke("ada", lifecycle.PrivilegeWithdrawn, after[1]))
	c.run(3)
	c.verify(before, "old", accepted)
	c.verify(after, "new", revoked)
	if earlier, later := c.statusOf(before), c.statusOf(after); earlier != "good" || later != "revoked" {
		t.Errorf("got %s before the move and %s after it, want good and revoked", earlier, later)
	}
	described := must(c.selection(after[1]).Presented[0].DescribeRevoked(c.View()))
	if want := fmt.Sprintf("%x from old", before[1].SerialNumber); !strings.Contains(described.CAWarning, want) {
		t.Errorf("got the warning %q, want %q in it", described.CAWarning, want)
	}
	c.checkOCSP(before[0], ocsp.Good)
}

func TestEveryImportedCertificateIsRevokedWithItsKey(t *testing.T) {
	c := newCluster(t)
	root, sub := externalHierarchy(t)
	c.importCA("root", root, nil)
	c.importCA("sub", sub, nil)
	var issued []chain
	for range 3 {
		issued = append(issued, c.issue(c.live(), "sub"))
		sub = c.recertify("sub", sub, root)
	}
	must(c.revoke("ada", lifecycle.CertificateHold, issued[1][1]))
	for n, want := range []string{"good", "unverifiable", "good"} {
		if got := c.statusOf(issued[n]); got != want {
			t.Errorf("certificate %d is %s, want %s", n, got, want)
		}
	}
	result := must(c.Revoke(t.Context(), c.as("ada"), authority.RevokeSpec{Key: "sub", Reason: "keyCompromise"}))
	if len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0], "signed outside the cluster") {
		t.Errorf("got the warnings %q, want one about certificates that were never imported", result.Warnings)
	}
	c.run(3)
	for _, certs := range issued {
		c.verify(certs, "root", revoked)
	}
}

func TestRevocationAfterMoveWarnsOfUnknownCertificates(t *testing.T) {
	c := newClusterInFormat(t, command.Format7)
	root, sub := externalHierarchy(t)
	c.importCA("root", root, nil)
	c.importCA("sub", sub, nil)
	c.recertify("sub", c.recertify("sub", sub, root), root)
	c.createIssuer("new", "", lifecycle.Shared, 1)
	c.createIssuer("native", "new", lifecycle.Shared, 0)
	c.move("sub", "new", 0)
	c.log.Must(t, &command.RaiseFormat{Format: command.Format9})
	warns := func(key string) bool {
		result := must(c.Revoke(t.Context(), c.as("ada"), authority.RevokeSpec{Key: key, Reason: "keyCompromise"}))
		return strings.Contains(strings.Join(result.Warnings, "\n"), "signed outside the cluster")
	}
	if !warns("sub") {
		t.Error("no warning for a CA that was moved away from an imported parent")
	}
	if warns("native") {
		t.Error("got a warning for a CA that only the cluster has certified")
	}
}

func TestImportedCRLReportsEarlierCertificateAsCompromised(t *testing.T) {
	for _, sameParent := range []bool{true, false} {
		c := newCluster(t)
		parent, mid := externalHierarchy(t)
		c.importCA("mid", mid, nil)
		if !sameParent {
			parent = externalCA(t, nil, "New root", nil)
		}
		c.recertify("mid", mid, parent)
		c.log.Must(t, c.rootCRL(1, mid, lifecycle.Superseded))
		c.run(1)
		c.wantIssuance("after its earlier certificate was superseded", "mid", state.OK)
		wantError(t, state.DryRun(c.View(), c.log.Command(c.rootCRL(2, mid, ""))).Err(), "omits serial")
		c.log.Must(t, c.rootCRL(2, mid, lifecycle.KeyCompromise))
		c.wantIssuance("after the compromise", "mid", state.KeyRevoked)
	}
}

func TestCertificateInAnotherCAsChainIsRevokedWithItsKey(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", nil)
	mid := externalCA(t, root, "Old intermediate", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(2) })
	c.importCA("root", root, nil)
	c.importCA("low", externalCA(t, mid, "Old issuing", nil), nil)
	second := *mid.Cert
	second.SerialNumber = big.NewInt(3)
	der := must(x509.CreateCertificate(rand.Reader, &second, root.Cert, mid.Key.Public(), root.Key))
	c.importCA("mid", &pkitest.CA{Cert: must(x509.ParseCertificate(der)), Key: mid.Key, Parent: root}, nil)
	c.log.Must(t, &command.Revoke{Key: "mid", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(chain{mid.Cert}, "root", revoked)
}

func TestRevocationReachesTheEndOfALongChain(t *testing.T) {
	c := newCluster(t)
	var ca *pkitest.CA
	const depth = 10
	for n := range depth {
		name := fmt.Sprint("ca", n)
		parent := ca
		ca = externalCA(t, parent, name, nil)
		c.importCA(name, &pkitest.CA{Cert: ca.Cert, Key: ca.Key}, nil)
	}
	last := fmt.Sprint("ca", depth-1)
	c.verify(c.issue(c.live(), last), "ca0", accepted)
	c.log.Must(t, &command.Revoke{Key: "ca0", Reason: lifecycle.KeyCompromise})
	c.wantIssuance("below the compromised root", last, state.KeyRevoked)
}

func TestCAsThatCertifyEachOther(t *testing.T) {
	c := newCluster(t)
	a, b := externalCA(t, nil, "A", nil), externalCA(t, nil, "B", nil)
	certifiedBy := func(ca, parent *pkitest.CA) *pkitest.CA {
		template := *ca.Cert
		template.SerialNumber = big.NewInt(2)
		der := must(x509.CreateCertificate(rand.Reader, &template, parent.Cert, ca.Key.Public(), parent.Key))
		return &pkitest.CA{Cert: must(x509.ParseCertificate(der)), Key: ca.Key, Parent: parent}
	}
	c.importCA("a", certifiedBy(a, b), nil)
	c.importCA("b", certifiedBy(b, a), nil)
	if issued := c.issue(c.live(), "a"); len(issued) != 3 || c.statusOf(issued) != "good" {
		t.Errorf("got %d certificates with the status %s, want 3 and good", len(issued), c.statusOf(issued))
	}
	c.log.Must(t, &command.Revoke{Key: "b", Reason: lifecycle.KeyCompromise})
	c.run(2)
	c.wantIssuance("below the compromised CA", "a", state.KeyRevoked)
	if c.ca("b").Revocation == nil {
		t.Error("a has not revoked the certificate of b")
	}
}

func TestRootWithTakenSubjectIsRefused(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("first", "", lifecycle.Shared, 1)
	terms := c.View().Issuer("first").IssuerTerms
	_, err := c.CreateIssuer(t.Context(), c.as("ada"), authority.IssuerSpec{Kind: "root", Key: keySpec("second", &authority.SharingSpec{NoEscrow: true}), Terms: &terms})
	wantError(t, err, "same subject")
}

func TestRejectionFromBeforeAnotherChainIsNotLoaded(t *testing.T) {
	c := newRollover(t, 1)
	c.log.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "web", Owner: "pki", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Day)}})
	consumers := consumer.New(consumer.Config{Ledger: c.log, Audit: c.openJournal(), Clock: c.now})
	must(consumers.Confirm(t.Context(), consumer.Statement{Consumer: "web", Instance: "a", Key: "corp", CRLs: &consumer.TrustStore{Roots: []string{c.ca("new").KID}}}))
	c.crossSign("old", "new")
	c.log.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
	machines := c.View().Verifiers(c.View().RevokedVersions("corp", []uint64{1}), c.Now())
	if len(machines) != 1 || machines[0].State != lifecycle.VerifierTrusts {
		t.Errorf("got %+v, want one machine that trusts the key", machines)
	}
}

func TestImportedParentKeepsItsRevocations(t *testing.T) {
	c := newCluster(t)
	root, mid := externalHierarchy(t)
	c.importCA("mid", mid, nil)
	issued := c.issue(c.live(), "mid")
	c.log.Must(t, c.rootCRL(1, mid, lifecycle.KeyCompromise))
	c.importCA("root", root, nil)
	c.run(3)
	c.verify(issued, "root", revoked)
}

func TestCeremonyLearnsThatAnIssuerHasAnotherParent(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 2)
	c.importCA("mesh", c.subordinate("root", "mesh", true), nil)
	must(c.RotateKey(t.Context(), c.as("ada"), "mesh", nil))
	c.provision("mesh", 2, pkitest.Key(t))
	cas := health.Cluster{View: c.View(), Now: c.Now()}.Ceremony().CAs
	if len(cas) != 2 || !cas[0].NeedsCertificate || cas[1].Certificate != c.ca("mesh") {
		t.Errorf("got %+v, want the new key and the certificate of the first", cas)
	}
}

func TestKeyWithValidEarlierCertificateGetsCopies(t *testing.T) {
	c := newRollover(t, 1)
	c.createIssuer("web", "old", lifecycle.Shared, 0)
	c.issue(c.live(), "web")
	c.move("web", "new", 0)
	must(c.revoke("ada", lifecycle.Superseded, c.issue(c.live(), "web")[1]))
	c.destroy(c.nodes[1])
	c.destroy(c.nodes[2])
	problems := health.Cluster{View: c.View(), Now: c.Now()}.KeyProblems(c.View().Key("web"))
	if !slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.SingleHolder }) {
		t.Errorf("got %+v, want a warning about the last copy of the key", problems)
	}
}

func TestMoveBackKeepsTheParentsCRL(t *testing.T) {
	c := newRollover(t, 1)
	c.createIssuer("web", "old", lifecycle.Shared, 0)
	first := c.issue(c.live(), "web")
	c.move("web", "new", 0)
	must(c.revoke("ada", lifecycle.CertificateHold, c.issue(c.live(), "web")[1]))
	c.move("web", "old", 0)
	c.verify(first, "old", accepted)
}

func TestIssuanceStopsWhenACertificateAboveExpires(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", func(c *x509.Certificate) { c.NotAfter = c.NotBefore.Add(48 * time.Hour) })
	c.importCA("sub", externalCA(t, root, "Old issuing", nil), nil)
	c.wantIssuance("at first", "sub", state.OK)
	c.log.Pass(t, 72*time.Hour)
	c.wantIssuance("after its root has expired", "sub", state.CertificateRefused)
}

func TestImportOfAParentReleasesNoHold(t *testing.T) {
	c := newCluster(t)
	root, mid := externalHierarchy(t)
	c.importCA("mid", mid, nil)
	hold := c.rootCRL(1, mid, lifecycle.CertificateHold)
	c.log.Must(t, hold)
	c.importCA("root", root, nil)
	c.log.Must(t, hold)
	c.wantIssuance("after its parent was imported without the hold", "mid", state.KeySuspended)
}

func TestCompromiseInEveryChainReachesOCSP(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", nil)
	outside := externalCA(t, root, "Outside", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(2) })
	mid := externalCA(t, outside, "Old issuing", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	c.importCA("mid", mid, nil)
	mid = c.recertify("mid", mid, outside)
	must(c.ImportCACert(t.Context(), c.as("ada"), "mid", [][]byte{mid.Cert.Raw, outside.Cert.Raw, root.Cert.Raw}))
	issued := c.issue(c.live(), "mid")
	c.log.Must(t, c.rootCRL(1, outside, lifecycle.CACompromise))
	c.checkOCSP(issued[0], ocsp.Revoked)
}

func TestOCSPFollowsTheDeliveredChainBelowACompromise(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", nil)
	outside := externalCA(t, root, "Outside", func(c *x509.Certificate) { c.SerialNumber = big.NewInt(20) })
	mid := externalCA(t, root, "Old issuing", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	c.importCA("mid", mid, nil)
	belowRoot := c.issue(c.live(), "mid")
	mid = c.recertify("mid", mid, outside)
	must(c.ImportCACert(t.Context(), c.as("ada"), "mid", [][]byte{mid.Cert.Raw, outside.Cert.Raw, root.Cert.Raw}))
	c.run(1)
	belowOutside := c.issue(c.live(), "mid")
	c.log.Must(t, c.rootCRL(1, outside, lifecycle.CACompromise))
	c.checkOCSP(belowRoot[0], ocsp.Good)
	c.checkOCSP(belowOutside[0], ocsp.Revoked)
}

func TestUpgradeDoesNotReopenLeakOfFormerCrossSigner(t *testing.T) {
	c := newClusterInFormat(t, command.Format7)
	c.createIssuer("root", "", lifecycle.Shared, 1)
	c.createIssuer("corp", "root", lifecycle.Distributed, 0)
	c.createIssuer("leaked", "", lifecycle.Shared, 2)
	c.createIssuer("new", "", lifecycle.Shared, 2)
	c.log.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "web", Owner: "pki", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Day)}})
	want := func(when string, wantProblem, wantNotice bool) {
		t.Helper()
		now := health.Cluster{View: c.View(), Now: c.Now()}
		status := health.Status{Cluster: now, Keys: now.ScanKeys(), Dependents: new(health.Dependents),
			LateCertificates: func(lifecycle.Instant) (int, []string) { return 0, nil }}
		isLeak := func(f health.Finding) bool { return f.Code == "leaked_key_trusted" }
		problem, notice := slices.ContainsFunc(status.Findings(), isLeak), slices.ContainsFunc(status.Notices(), isLeak)
		if problem != wantProblem || notice != wantNotice {
			t.Errorf("%s: problem %t and notice %t, want %t and %t", when, problem, notice, wantProblem, wantNotice)
		}
		alerts := slices.ContainsFunc(now.LeakVerifiers("leaked"), func(m state.Verifier) bool { return !m.State.AtLeast(lifecycle.VerifierLoaded) })
		if alerts != wantProblem {
			t.Errorf("%s: the metric alerts: %t, want %t", when, alerts, wantProblem)
		}
	}
	report := func(r lifecycle.VerifierReport) {
		t.Helper()
		r.Files = lifecycle.CRLFiles
		cmd := c.log.Command(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: "corp", Digest: "sha256:" + strings.Repeat("0", 64)}},
			Items: []command.ConfirmationItem{{Consumer: "web", Instance: "a", Report: &r}}})
		cmd.Header.Actor = "system"
		if o := must(c.log.Propose(t.Context(), cmd)); !o.OK() || o.Groups[0].Code != state.OK {
			t.Fatalf("the report was refused: %+v", o)
		}
	}
	kid := c.ca("leaked").KID
	c.crossSign("root", "leaked")
	must(c.revoke("ada", lifecycle.Superseded, c.issue(c.live(), "corp")[2]))
	c.log.Must(t, &command.Revoke{Key: "leaked", Reason: lifecycle.KeyCompromise})
	c.crossSign("root", "new")
	report(lifecycle.VerifierReport{})
	c.log.Must(t, &command.RaiseFormat{Format: command.Format9})
	want("a report that an older leader recorded", false, true)
	report(lifecycle.VerifierReport{Lists: []lifecycle.LoadedList{{KID: kid, Number: 1}}})
	want("such a report that covers the former cross-signer", true, false)
	report(lifecycle.VerifierReport{CoversSiblings: true})
	want("a new report that trusts it", true, false)
	report(lifecycle.VerifierReport{CoversSiblings: true, RejectedCAs: []string{kid}})
	want("a new report that rejects it", false, false)
}

func TestSiblingsUnderExternalRoot(t *testing.T) {
	c := newCluster(t)
	root := externalCA(t, nil, "Old root", nil)
	template := *root.Cert
	template.SerialNumber = big.NewInt(2)
	der := must(x509.CreateCertificate(rand.Reader, &template, &template, root.Key.Public(), root.Key))
	resigned := &pkitest.CA{Cert: must(x509.ParseCertificate(der)), Key: root.Key}
	sameName := externalCA(t, nil, "Old root", nil)
	for n, tc := range []struct {
		name                 string
		signer, importedWith *pkitest.CA
	}{
		{"first", root, root},
		{"resigned", root, resigned},
		{"rootless", root, nil},
		{"other-key", sameName, sameName},
		{"other-name", externalCA(t, nil, "Other root", nil), nil},
	} {
		ca := externalCA(t, tc.signer, tc.name, func(c *x509.Certificate) { c.SerialNumber, c.MaxPathLenZero = big.NewInt(int64(10+n)), true })
		ca.Parent = tc.importedWith
		c.importCA(tc.name, ca, nil)
	}
	c.wantSiblings("first", "resigned", "rootless")

	// No report can show that a machine rejects a CA without its parent, so a wait for that would never end.
	c.log.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "web", Owner: "pki", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"first"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Day)}})
	c.log.Clock().Advance(time.Second)
	holdoutsAfterLeak := func(key lifecycle.KeyID) int {
		c.log.Must(t, &command.Revoke{Key: key, Reason: lifecycle.KeyCompromise})
		leak := health.Cluster{View: c.View(), Now: c.Now()}.Leaked(key)
		holdouts := len(c.View().Holdouts(leak, c.Now()))
		if omits := c.View().OmitsSiblings(leak, c.Now()); omits != (holdouts == 0) {
			t.Errorf("%s: OmitsSiblings = %t with %d holdouts", key, omits, holdouts)
		}
		if c.View().OmitsSiblings(leak, c.ca(key).NotAfter.Add(lifecycle.Day)) {
			t.Errorf("%s: OmitsSiblings is true after the CA has expired", key)
		}
		return holdouts
	}
	if got := holdoutsAfterLeak("resigned"); got != 1 {
		t.Errorf("with a root: got %d holdouts, want 1", got)
	}
	if got := holdoutsAfterLeak("rootless"); got != 0 {
		t.Errorf("without a parent: got %d holdouts, want 0", got)
	}
	middle := externalCA(t, root, "Middle", nil)
	below := externalCA(t, middle, "below", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	middle.Parent = nil
	c.importCA("below", below, nil)
	if got := holdoutsAfterLeak("below"); got != 1 {
		t.Errorf("with a parent but no root: got %d holdouts, want 1", got)
	}
}
