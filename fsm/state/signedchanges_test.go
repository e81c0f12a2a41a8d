package state_test

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// upgradedCluster was raised to format 10, and has no value for signed_changes. Its admin has a key.
type upgradedCluster struct {
	*ledgertest.Ledger
	t *testing.T
}

func newUpgradedCluster(t *testing.T) upgradedCluster {
	c := upgradedCluster{ledgertest.New(t), t}
	ledgertest.GenesisIn(t, c.Ledger, command.Format9, "node1")
	c.setAdminCert(ledgertest.KeyHash(ledgertest.PrincipalKey(ledgertest.Admin)))
	if c.pending() != nil {
		t.Fatal("the switch is pending before the raise")
	}
	node := c.View().Nodes()[0]
	c.Must(t, &command.UpdateNode{ID: node.ID, Addrs: node.Addrs, MaxFormat: command.Format10, Version: node.Version, Driver: node.Driver})
	c.Must(t, &command.RaiseFormat{Format: command.Format10})
	return c
}

func (c upgradedCluster) setAdminCert(hashes ...string) {
	admin := c.View().Principal(ledgertest.Admin)
	c.Must(c.t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: admin.Grants, Certs: hashes}})
}

func (c upgradedCluster) pending() *state.PendingSwitch {
	return c.View().PendingSwitch(c.Clock().At())
}

func (c upgradedCluster) passDays(days int) { c.Pass(c.t, time.Duration(days)*24*time.Hour) }

func (c upgradedCluster) signed(body command.Body) {
	c.t.Helper()
	if o := c.Signed(c.t, body); !o.OK() {
		c.t.Fatal(o.Err())
	}
}

func (c upgradedCluster) expectSwitch(when string, want bool) {
	c.t.Helper()
	o := c.Do(c.t, &command.RequireSignatures{})
	if got := c.View().Cluster().Settings.RequiresSignatures(); got != want || o.OK() != want {
		c.t.Fatalf("%s: signatures are required: %v, want %v (%v)", when, got, want, o.Err())
	}
}

// addSSHKey gives the admin an SSH key, and returns it as a source.
func (c upgradedCluster) addSSHKey() lifecycle.Source {
	c.t.Helper()
	key, err := ssh.NewPublicKey(ledgertest.PrincipalKey("the admin's SSH key").Public())
	if err != nil {
		c.t.Fatal(err)
	}
	admin := c.View().Principal(ledgertest.Admin)
	c.signed(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: admin.Grants, Certs: admin.Certs,
		SSHKeys: []string{strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))}}})
	return lifecycle.FromSSHKey.Of(ssh.FingerprintSHA256(key))
}

// logIn creates the token of an unsigned login.
func (c upgradedCluster) logIn(key lifecycle.Source) {
	c.t.Helper()
	login := c.Command(&command.AddToken{ID: "daily-login", Principal: ledgertest.Admin, Label: command.LoginLabel, Hash: make([]byte, sha256.Size), ExpiresAt: c.Clock().At().Add(lifecycle.Hour)})
	login.Header.Source = key
	if o, err := c.Propose(c.t.Context(), login); err != nil || !o.OK() {
		c.t.Fatalf("log in: %v, %v", o.Err(), err)
	}
}

func addAuditor(name string) *command.AddPrincipal {
	return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}}
}

func TestSwitchWaitsForThirtyDaysWithoutUnsignedChanges(t *testing.T) {
	c := newUpgradedCluster(t)
	c.signed(addAuditor("first"))
	loginKey := c.addSSHKey()
	c.passDays(29)
	c.expectSwitch("29 days after the raise", false)

	before := c.View().Cluster().Rev
	c.Must(t, addAuditor("second"))
	if got := c.pending().Unsigned; !slices.Equal(got, []string{ledgertest.Admin}) || c.View().Cluster().Rev != before {
		t.Fatalf("got unsigned changes by %q, and the cluster's revision %d, which was %d", got, c.View().Cluster().Rev, before)
	}
	c.passDays(29)
	c.expectSwitch("29 days after an unsigned change", false)

	// A login, a withdrawal and a refused change do not restart the wait.
	c.logIn(loginKey)
	c.Must(t, &command.RevokePrincipal{Name: "second"})
	if o := c.Do(t, addAuditor("first")); o.OK() {
		t.Fatal("a name was used twice")
	}
	c.passDays(1)
	c.expectSwitch("30 days after an unsigned change", true)
	if c.pending() != nil {
		t.Error("the switch is still pending")
	}
}

func TestSwitchNeedsAnAdminWhoSigns(t *testing.T) {
	c := newUpgradedCluster(t)
	c.passDays(31)
	c.expectSwitch("no admin has signed", false)

	admin := c.View().Principal(ledgertest.Admin)
	otherKey := ledgertest.KeyHash(ledgertest.PrincipalKey("an RSA key, perhaps"))
	c.signed(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: admin.Grants, Certs: []string{otherKey}}})
	c.expectSwitch("the admin no longer has the key that signed", false)
}

func TestSwitchRespectsAnAdminsChoice(t *testing.T) {
	c := newUpgradedCluster(t)
	settings := c.View().Cluster().Settings
	settings.SignedChanges = lifecycle.SignaturesOptional
	c.signed(&command.SetSettings{Settings: settings})
	c.passDays(31)
	c.expectSwitch("an admin chose optional", false)
}

func TestOmittedSignedChangesKeepsItsValue(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "node1")
	settings := l.View().Cluster().Settings
	settings.SignedChanges = ""
	if o := l.Signed(t, &command.SetSettings{Settings: settings}); !o.OK() || !l.View().Cluster().Settings.RequiresSignatures() {
		t.Errorf("signed_changes is %q (%v)", l.View().Cluster().Settings.SignedChanges, o.Err())
	}
}

func TestAdminsUnsignedTokenDelaysTheSwitch(t *testing.T) {
	for _, label := range []string{"", command.LoginLabel, lifecycle.SessionLabel} {
		c := newUpgradedCluster(t)
		c.signed(addAuditor("first"))
		c.passDays(29)
		c.Must(t, &command.AddToken{ID: "rotated-token", Principal: ledgertest.Admin, Label: label, Hash: make([]byte, sha256.Size), ExpiresAt: c.Clock().At().Add(7 * lifecycle.Day)})
		c.passDays(2)
		c.expectSwitch("two days after a job rotated its token with the label "+label, false)
	}
}
