package issuing_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func newRollover(t *testing.T, oldPathLen int) *cluster {
	c := newCluster(t)
	if r := c.createIssuer("old", "", lifecycle.Singleton, oldPathLen); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "only on node node1") {
		t.Errorf("warnings for a single-node root: %q", r.Warnings)
	}
	c.createIssuer("corp", "old", lifecycle.Distributed, 0)
	c.createIssuer("new", "", lifecycle.Shared, 2)
	return c
}

func (c *cluster) crossSign(root, by string) {
	must(c.CrossSignRoot(c.t.Context(), c.as("ada"), root, by))
	c.run(1)
}

func TestRootRollover(t *testing.T) {
	c := newRollover(t, 1) // the default
	node := c.nodes[1]
	before := c.issue(node, "corp")
	_, err := c.CrossSignRoot(t.Context(), c.as("ada"), "new", "old")
	wantError(t, err, "old has path length 1")

	c.crossSign("old", "new")
	during, bad := c.issue(node, "corp"), c.issue(node, "corp")
	must(c.revoke("ada", lifecycle.Superseded, bad[0]))
	c.run(2)
	checkDeployed := func() {
		t.Helper()
		c.verify(before, "old", accepted)
		for _, root := range []lifecycle.KeyID{"old", "new"} {
			c.verify(during, root, accepted)
			c.verify(bad, root, revoked)
		}
	}
	checkDeployed()

	if r := must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new")); len(r.Warnings) != 1 {
		t.Errorf("warnings for the move: %q", r.Warnings)
	}
	c.run(2)
	checkDeployed()
	after := c.issue(node, "corp")
	c.verify(after, "old", untrusted)
	c.verify(chain{before[0], after[1]}, "new", accepted)

	c.log.Must(t, &command.Revoke{Key: "old", Reason: lifecycle.Superseded, Distrust: true})
	c.run(3)
	c.verify(during, "new", revoked) // the cross-certificate is revoked with its root
	c.verify(after, "new", accepted)
	c.destroy(c.nodes[0])
	c.log.Pass(t, 40*24*time.Hour)
	c.run(3)
	c.verify(c.issue(node, "corp"), "new", accepted)
}

func TestMutualCrossSigning(t *testing.T) {
	c := newRollover(t, 2)
	c.crossSign("old", "new")
	c.crossSign("new", "old")
	if r := must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new")); len(r.Warnings) > 0 {
		t.Errorf("warnings for the move: %q", r.Warnings)
	}
	c.run(2)
	leaf := c.issue(c.live(), "corp")
	c.verify(leaf, "old", accepted)
	c.verify(leaf, "new", accepted)

	must(c.revoke("ada", lifecycle.Superseded, leaf[2]))
	c.run(3)
	c.verify(leaf, "old", revoked)
	c.verify(leaf, "new", accepted)
	if n := len(c.issue(c.live(), "corp")); n != 2 {
		t.Errorf("chain of %d certificates after the cross-certificate was revoked", n)
	}
}

// A report in format 8 did not revoke the cross-signer's key.
func TestReportedCrossSigner(t *testing.T) {
	c := newClusterInFormat(t, command.Format8)
	c.createIssuer("signer", "", lifecycle.Shared, 3)
	c.createIssuer("root", "", lifecycle.Shared, 2)
	c.createIssuer("corp", "root", lifecycle.Shared, 0)
	c.crossSign("root", "signer")
	c.crossSign("signer", "root")
	c.verify(c.issue(c.live(), "corp"), "signer", accepted)

	signersCross := c.issue(c.live(), "signer")[1]
	c.log.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: lifecycle.Serial(signersCross.SerialNumber.Bytes()), Reason: lifecycle.KeyCompromise}}})
	c.log.Must(t, &command.RaiseFormat{Format: command.Format9})
	c.run(2)
	if n := len(c.issue(c.live(), "corp")); n != 2 {
		t.Errorf("chain of %d certificates after the cross-signer was reported, want 2", n)
	}

	c.log.Must(t, &command.DeactivateVersion{Key: "root", Version: 1})
	c.log.Must(t, &command.SkipGate{Key: "root", Version: 1, Gate: lifecycle.GateWithdraw, Comment: "test"})
	c.log.Must(t, &command.WithdrawVersion{Key: "root", Version: 1})
	if n := len(c.issue(c.live(), "corp")); n != 3 {
		t.Errorf("chain of %d certificates below a withdrawn root, want 3", n)
	}
}

func TestCompromiseAfterMoveReachesBothRoots(t *testing.T) {
	c := newRollover(t, 1)
	before := c.issue(c.live(), "corp")
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
	c.run(2)
	after := c.issue(c.live(), "corp")
	c.log.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(before, "old", revoked)
	c.verify(after, "new", revoked)
}

func TestDistrustAfterMoveReachesBothRoots(t *testing.T) {
	c := newRollover(t, 1)
	before := c.issue(c.live(), "corp")
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
	c.run(2)
	c.log.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.Superseded, Distrust: true})
	c.run(3)
	c.verify(before, "old", revoked)
}

func TestMoveAwayFromLostRoot(t *testing.T) {
	c := newRollover(t, 1)
	c.destroy(c.nodes[0])
	c.crossSign("old", "new")
	c.verify(c.issue(c.live(), "corp"), "new", accepted)
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
	c.log.Pass(t, 40*24*time.Hour)
	c.run(3)
	c.verify(c.issue(c.live(), "corp"), "new", accepted)
}

func TestRolloverRejectsInvalidHierarchy(t *testing.T) {
	c := newRollover(t, 1)
	for _, pair := range [][2]string{{"new", "new"}, {"corp", "new"}} {
		_, err := c.CrossSignRoot(t.Context(), c.as("ada"), pair[0], pair[1])
		wantError(t, err, "two different roots")
	}
	_, err := c.MoveIssuer(t.Context(), c.as("ada"), "corp", "corp")
	wantError(t, err, "path length 0")
	_, err = c.MoveIssuer(t.Context(), c.as("ada"), "old", "new")
	wantError(t, err, "kind root")
}

// pinTo makes a certificate refer to its CA's by issuer and serial number, as easy-rsa does.
func pinTo(ca *pkitest.CA) func(*x509.Certificate) {
	id := must(asn1.Marshal(struct {
		KeyID  []byte          `asn1:"tag:0"`
		Issuer []asn1.RawValue `asn1:"tag:1"`
		Serial *big.Int        `asn1:"tag:2"`
	}{ca.Cert.SubjectKeyId, []asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: 4, IsCompound: true, Bytes: ca.Cert.RawIssuer}}, ca.Cert.SerialNumber}))
	return func(c *x509.Certificate) {
		c.SerialNumber = new(big.Int).Add(ca.Cert.SerialNumber, big.NewInt(1))
		c.ExtraExtensions = []pkix.Extension{{Id: []int{2, 5, 29, 35}, Value: id}}
	}
}

func (c *cluster) move(issuer, parent string, pathLen int) {
	terms := c.View().Issuer(lifecycle.KeyID(issuer)).IssuerTerms
	terms.PathLen = pathLen
	must(c.SetIssuer(c.t.Context(), c.as("ada"), issuer, terms))
	must(c.MoveIssuer(c.t.Context(), c.as("ada"), issuer, parent))
	c.run(3)
}

func TestRolloverOfImportedChain(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	sub := externalCA(t, root, "", func(cert *x509.Certificate) {
		pinTo(root)(cert)
		cert.Subject.Organization, cert.ExtKeyUsage = []string{"No common name"}, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	})
	c.importCA("sub", sub, nil)
	c.createIssuer("new", "", lifecycle.Shared, 2)
	terms := c.View().Issuer("sub").IssuerTerms
	terms.PathLen = 0
	must(c.SetIssuer(t.Context(), c.as("ada"), "sub", terms))
	_, err := c.MoveIssuer(t.Context(), c.as("ada"), "sub", "new")
	wantError(t, err, "parent CA is outside the cluster")

	c.importCA("old", root, nil)
	before := c.issue(c.live(), "sub")
	_, err = c.CrossSignRoot(t.Context(), c.as("ada"), "old", "new")
	wantError(t, err, "refers to that of old by serial number")

	c.move("sub", "old", 0)
	c.crossSign("old", "new")
	during := c.issue(c.live(), "sub")
	c.verify(before, "old", accepted)
	c.verify(during, "old", accepted)
	c.verify(during, "new", accepted)

	c.move("sub", "new", 0)
	after := c.issue(c.live(), "sub")
	c.verify(before, "old", accepted)
	c.verify(during, "new", accepted)
	c.verify(after, "new", accepted)
	if got := after[1].ExtKeyUsage; !slices.Equal(got, sub.Cert.ExtKeyUsage) {
		t.Errorf("extended key usage after the move = %v, want %v", got, sub.Cert.ExtKeyUsage)
	}

	c.log.Must(t, &command.Revoke{Key: "sub", Reason: lifecycle.KeyCompromise})
	c.run(3)
	c.verify(before, "old", revoked)
	c.verify(during, "old", revoked)
	c.verify(after, "new", revoked)
}

func TestMoveKeepsNameConstraints(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	c.importCA("old", root, nil)
	c.importCA("sub", externalCA(t, root, "Team", func(cert *x509.Certificate) {
		pinTo(root)(cert)
		cert.PermittedDNSDomains, cert.ExcludedDNSDomains = []string{"team.test"}, []string{"db.team.test"}
	}), nil)
	terms := c.View().Issuer("sub").IssuerTerms
	kept := terms.Names
	terms.PathLen = 0
	for _, wider := range []lifecycle.NameConstraints{{}, {PermittedDNS: kept.PermittedDNS}, {PermittedDNS: []string{"test"}, ExcludedDNS: kept.ExcludedDNS}} {
		terms.Names = wider
		must(c.SetIssuer(t.Context(), c.as("ada"), "sub", terms))
		_, err := c.MoveIssuer(t.Context(), c.as("ada"), "sub", "old")
		wantError(t, err, "would drop that constraint")
	}
	terms.Names = kept
	must(c.SetIssuer(t.Context(), c.as("ada"), "sub", terms))
	c.move("sub", "old", 0)
}

func TestMoveKeepsPinnedCAsBelowValid(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	middle := externalCA(t, root, "Middle", pinTo(root))
	c.importCA("old", root, nil)
	c.importCA("middle", middle, nil)
	c.importCA("sub", externalCA(t, middle, "Issuing", pinTo(middle)), nil)
	_, err := c.MoveIssuer(t.Context(), c.as("ada"), "middle", "old")
	wantError(t, err, "refers to that of middle by serial number")

	c.move("sub", "middle", 0)
	c.move("middle", "old", 1)
	c.createIssuer("new", "", lifecycle.Shared, 3)
	c.crossSign("old", "new")
	leaf := c.issue(c.live(), "sub")
	c.verify(leaf, "old", accepted)
	c.verify(leaf, "new", accepted)

	r := must(c.CreateIssuer(t.Context(), c.as("ada"), importSpec("late", externalCA(t, root, "Late", pinTo(root)), nil)))
	if !strings.Contains(strings.Join(r.Warnings, "\n"), "issuer move late --parent old") {
		t.Errorf("warnings for an import after the cross-signing: %q", r.Warnings)
	}
}

func TestCrossSignCountsImportedCAs(t *testing.T) {
	c, root := newCluster(t), externalCA(t, nil, "Old root", nil)
	middle := externalCA(t, root, "Middle", nil)
	c.importCA("old", root, nil)
	c.importCA("middle", middle, nil)
	c.importCA("sub", externalCA(t, middle, "Issuing", nil), nil)
	c.createIssuer("new", "", lifecycle.Shared, 2)
	_, err := c.CrossSignRoot(t.Context(), c.as("ada"), "old", "new")
	wantError(t, err, "chains through old need 3")

	terms := c.View().Issuer("middle").IssuerTerms
	terms.PathLen = 0
	must(c.SetIssuer(t.Context(), c.as("ada"), "middle", terms))
	_, err = c.MoveIssuer(t.Context(), c.as("ada"), "middle", "sub")
	wantError(t, err, "cannot be its parent")
}
