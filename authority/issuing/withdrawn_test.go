package issuing_test

import (
	"crypto/x509"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newFourLevels has the issuers root, top, mid and low, each below the previous one.
func newFourLevels(t *testing.T, format uint64) *cluster {
	c := newClusterInFormat(t, format)
	c.createIssuer("root", "", lifecycle.Singleton, 3)
	c.createIssuer("top", "root", lifecycle.Distributed, 2)
	c.createIssuer("mid", "top", lifecycle.Distributed, 1)
	c.createIssuer("low", "mid", lifecycle.Distributed, 0)
	return c
}

// withdraw rotates each issuer in turn, and withdraws its first version.
func (c *cluster) withdraw(issuers ...lifecycle.KeyID) {
	c.t.Helper()
	for _, name := range issuers {
		must(c.RotateKey(c.t.Context(), c.as("ada"), string(name), nil))
		c.provision(name, 2, nil)
		c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: 2, Early: true, Comment: "test"})
		c.log.Must(c.t, &command.SkipGate{Key: name, Version: 1, Gate: lifecycle.GateWithdraw, Comment: "test"})
		c.log.Must(c.t, &command.WithdrawVersion{Key: name, Version: 1, Comment: "test"})
	}
	c.run(5)
}

// checkFirstVersion checks whether crypto/x509 accepts the CA certificates of an issuer's first
// version. It trusts only the second root.
func (c *cluster) checkFirstVersion(issuer lifecycle.KeyID, want bool) {
	c.t.Helper()
	v := c.View()
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), CurrentTime: c.now()}
	opts.Roots.AddCert(must(x509.ParseCertificate(v.CACert("root", 2, c.nodes[0].id).DER)))
	for _, m := range c.nodes {
		ca := v.CACert(issuer, 1, m.id)
		opts.Intermediates = x509.NewCertPool()
		for _, above := range issuing.Chain(v, ca)[1:] {
			opts.Intermediates.AddCert(must(x509.ParseCertificate(above.DER)))
		}
		_, err := must(x509.ParseCertificate(ca.DER)).Verify(opts)
		if want && err != nil || !want && !errors.As(err, new(x509.UnknownAuthorityError)) {
			c.t.Errorf("verifying version 1 of %s: got error %v, want accepted = %t", issuer, err, want)
		}
	}
}

func TestIssuerKeepsChainBelowWithdrawnCAs(t *testing.T) {
	c := newFourLevels(t, command.MaxFormat)
	c.withdraw("top", "mid", "root")
	c.checkFirstVersion("low", true)
}

func TestRevokedChainDoesNotRecertifyWithdrawnCA(t *testing.T) {
	c := newFourLevels(t, command.MaxFormat)
	c.withdraw("top")
	c.log.Must(t, &command.Revoke{Key: "mid", Reason: lifecycle.Superseded, Distrust: true})
	c.withdraw("root")
	c.checkFirstVersion("top", false)
}

func TestRenewalDoesNotRecertifyWithdrawnCA(t *testing.T) {
	for _, format := range []uint64{command.Format9, command.MaxFormat} {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			c := newFourLevels(t, format)
			c.withdraw("top", "mid", "low", "root")
			low := c.View().CACert("low", 1, c.nodes[0].id)
			c.log.Pass(t, time.Duration(low.NotAfter-c.Now())*time.Millisecond*2/3) // past the time of renewal
			c.run(5)
			for _, issuer := range []lifecycle.KeyID{"top", "mid", "low"} {
				c.checkFirstVersion(issuer, false)
			}
		})
	}
}
