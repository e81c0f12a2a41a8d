package issuing_test

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newRotatedRoot returns a cluster in which version 1 of root has certified corp, and version 2 is active.
func newRotatedRoot(t *testing.T, format uint64) *cluster {
	c := newClusterInFormat(t, format)
	c.createIssuer("root", "", lifecycle.Singleton, 1)
	c.createIssuer("corp", "root", lifecycle.Distributed, 0)
	c.rotateAtOnce("root", &authority.SharingSpec{NoEscrow: true})
	return c
}

// prepareNext starts a rotation, and returns the new version.
func (c *cluster) prepareNext(name lifecycle.KeyID, sharing *authority.SharingSpec) uint64 {
	c.t.Helper()
	must(c.Rotate(c.t.Context(), c.as("ada"), authority.RotateSpec{Key: string(name), Sharing: sharing}))
	version := c.View().Key(name).Newest
	c.provision(name, version, pkitest.Key(c.t))
	return version
}

func (c *cluster) rotateAtOnce(name lifecycle.KeyID, sharing *authority.SharingSpec) {
	c.t.Helper()
	c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: c.prepareNext(name, sharing), Early: true, Comment: "test"})
	c.run(1)
}

// wantRootVersion checks that a new certificate of an issuer verifies with one version of root alone.
func (c *cluster) wantRootVersion(issuer string, want uint64) {
	c.t.Helper()
	certs := c.issue(c.live(), issuer)
	for _, root := range c.View().CACerts("root") {
		opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: c.now()}
		opts.Roots.AddCert(must(x509.ParseCertificate(root.DER)))
		opts.Intermediates.AddCert(certs[1])
		if _, err := certs[0].Verify(opts); (err == nil) != (root.Version == want) {
			c.t.Errorf("a certificate of %s with root version %d: got %v, want only version %d to verify it", issuer, root.Version, err, want)
		}
	}
}

func TestRootVersionCertifiesUntilMove(t *testing.T) {
	c := newRotatedRoot(t, command.MaxFormat)
	c.rotateAtOnce("corp", nil)
	c.wantRootVersion("corp", 1)

	before := c.ca("corp").NotAfter
	c.log.Pass(t, 2*365*24*time.Hour)
	c.run(3)
	if c.ca("corp").NotAfter <= before {
		t.Error("the CA certificate was not renewed")
	}
	c.wantRootVersion("corp", 1)

	c.createIssuer("later", "root", lifecycle.Distributed, 0)
	c.wantRootVersion("later", 2)

	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "root"))
	c.rotateAtOnce("root", nil) // the move was to version 2
	c.wantRootVersion("corp", 2)
	c.rotateAtOnce("corp", nil)
	c.wantRootVersion("corp", 2)
	for _, m := range c.nodes {
		if tasks := issuing.Plan(c.View(), m.id, c.Now()); len(tasks) > 0 {
			t.Errorf("%d tasks remain after the move", len(tasks))
		}
	}
}

func TestCALeavesUnusableRootVersion(t *testing.T) {
	for name, lose := range map[string]func(*cluster){
		"retired": func(c *cluster) {
			c.log.Must(c.t, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.Superseded})
		},
		"compromised": func(c *cluster) {
			c.log.Must(c.t, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		},
		"node lost": func(c *cluster) { c.destroy(c.nodes[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newRotatedRoot(t, command.MaxFormat)
			lose(c)
			c.rotateAtOnce("corp", nil)
			c.wantRootVersion("corp", 2)
		})
	}
}

func TestDeactivatedRootVersionNeverSignsAgain(t *testing.T) {
	deactivate := &command.DeactivateVersion{Key: "root", Version: 1, Comment: "test"}
	for name, test := range map[string]struct{ beforeRotation, afterRotation []command.Body }{
		"before the rotation": {beforeRotation: []command.Body{deactivate}},
		"after a suspension":  {afterRotation: []command.Body{&command.SuspendVersion{Key: "root", Version: 1, Comment: "test"}, deactivate}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createIssuer("root", "", lifecycle.Singleton, 1)
			c.createIssuer("corp", "root", lifecycle.Distributed, 0)
			for _, change := range test.beforeRotation {
				c.log.Must(t, change)
			}
			c.rotateAtOnce("root", &authority.SharingSpec{NoEscrow: true})
			for _, change := range test.afterRotation {
				c.log.Must(t, change)
			}

			v, node := c.View(), c.nodes[0]
			task := issuing.Task{Kind: lifecycle.ProfileCA, Issuer: v.Issuer("corp"), Instance: v.Instance("corp", 1, node.id), Parent: c.ca("root")}
			wantError(t, node.issuing.Do(t.Context(), v, task), "deactivated")
			c.rotateAtOnce("corp", nil)
			c.wantRootVersion("corp", 2)
		})
	}
}

func TestCAWaitsForSuspendedRootVersion(t *testing.T) {
	c := newRotatedRoot(t, command.MaxFormat)
	c.log.Must(t, &command.SuspendVersion{Key: "root", Version: 1, Comment: "test"})
	version := c.prepareNext("corp", nil)
	if c.View().CACert("corp", version, c.nodes[0].id) != nil {
		t.Fatal("the new key was certified during the suspension")
	}
	c.log.Pass(t, time.Duration(c.ca("corp").NotAfter-c.Now())*time.Millisecond-20*24*time.Hour)
	c.run(12)
	c.wantRootVersion("corp", 2) // before its certificate expires
}

func TestRootWithoutActiveVersionCertifiesNothing(t *testing.T) {
	c := newRotatedRoot(t, command.MaxFormat)
	c.log.Must(t, &command.SuspendVersion{Key: "root", Version: 2, Comment: "test"})
	if version := c.prepareNext("corp", nil); c.View().CACert("corp", version, c.nodes[0].id) != nil {
		t.Error("the new key was certified")
	}
}

func TestActiveRootVersionCertifiesInFormat9(t *testing.T) {
	c := newRotatedRoot(t, command.Format9)
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "root"))
	if got := c.View().Issuer("corp").RootVersion; got != 0 {
		t.Errorf("the move stored the root version %d", got)
	}
	c.rotateAtOnce("corp", nil)
	c.wantRootVersion("corp", 2)
}

func TestCALeavesExpiringRootVersion(t *testing.T) {
	const day = 24 * time.Hour
	c := newCluster(t)
	c.importCA("root", externalCA(t, nil, "Old root", func(cert *x509.Certificate) { cert.NotAfter = c.now().Add(400 * day) }), nil)
	c.createIssuer("corp", "root", lifecycle.Distributed, 0)
	c.rotateAtOnce("root", nil)
	c.log.Pass(t, 360*day)
	c.run(12)
	c.wantRootVersion("corp", 1)
	c.log.Pass(t, 20*day)
	c.run(12)
	c.wantRootVersion("corp", 2)
}

// The state must refuse what a node's plan omits.
func TestEarlierRootVersionIsRefused(t *testing.T) {
	for name, test := range map[string]struct {
		format uint64
		change command.Body
	}{
		"format 9":          {format: command.Format9},
		"retired":           {command.MaxFormat, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.Superseded}},
		"no active version": {command.MaxFormat, &command.SuspendVersion{Key: "root", Version: 2, Comment: "test"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRotatedRoot(t, test.format)
			if test.change != nil {
				c.log.Must(t, test.change)
			}
			v, node := c.View(), c.nodes[0]
			task := issuing.Task{Kind: lifecycle.ProfileCA, Issuer: v.Issuer("corp"), Instance: v.Instance("corp", 1, node.id), Parent: c.ca("root")}
			wantError(t, node.issuing.Do(t.Context(), v, task), "deactivated")
		})
	}
}
