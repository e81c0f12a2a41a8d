package api

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/epoch"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	kitRecipient   = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	otherRecipient = "age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg"
)

var (
	kitRecoveryKey = []byte("public key of the recovery admin")
	otherEscrow    = bytes.Replace(kitEscrow, []byte{0xc1, 0xc1}, []byte{0xc1, 0xc3}, 1)
)

func hexHash(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

func kitWith(root *pkitest.CA, escrow []byte) *lifecycle.Kit {
	return &lifecycle.Kit{RecoveryKeySHA256: hexHash(kitRecoveryKey), BackupRecipient: kitRecipient, EscrowKeySHA256: hexHash(escrow),
		RootKeySHA256: hexHash(root.Cert.RawSubjectPublicKeyInfo)}
}

func recoveryAdmin(roles ...string) wire.AddPrincipal {
	return wire.AddPrincipal{Name: "recovery", Kind: lifecycle.Person, Roles: roles, Certs: []string{hexHash(kitRecoveryKey)}}
}

// newKitCluster has the production layout, and a record of its kit.
func newKitCluster(t *testing.T) *teamCluster {
	c := newTeamCluster(t)
	c.must("admin", "principal.add", "", recoveryAdmin("admin"))
	c.setRecipients(kitWith(c.root, kitEscrow), kitRecipient)
	return c
}

func (c *teamCluster) putCluster(as string, set wire.SetCluster) reply {
	return c.ask(as, "PUT", wire.PathCluster, set, "If-Match", wire.ETag(c.ledger.View().Cluster().Rev))
}

func (c *teamCluster) setRecipients(kit *lifecycle.Kit, recipients ...string) {
	c.t.Helper()
	set := wire.SetCluster{Settings: c.ledger.View().Cluster().Settings, Kit: kit}
	if set.Settings.Backup = nil; recipients != nil {
		set.Settings.Backup = &lifecycle.Backup{Recipients: recipients}
	}
	get[wire.Operation](c.t, c.putCluster("admin", set))
}

// findings returns the problems and notices with a code, as text.
func (c *teamCluster) findings(code string) (problems, notices string) {
	c.t.Helper()
	text := func(all []wire.Problem) (s string) {
		for _, p := range all {
			if p.Code == code {
				s += p.Message + ": " + p.Hint + "\n"
			}
		}
		return s
	}
	status := get[wire.Status](c.t, c.ask("admin", "GET", wire.PathStatus, nil))
	return text(status.Problems), text(status.Notices)
}

// checkKit compares status with what a restore checks, and with the escrow keys of the signing versions.
func (c *teamCluster) checkKit(after string) (restores bool) {
	c.t.Helper()
	v := c.ledger.View()
	_, err := epoch.Admin(v, kitRecoveryKey)
	backup := v.Cluster().Settings.Backup
	restores = err == nil && backup != nil && slices.Contains(backup.Recipients, kitRecipient)
	v.EachKey("", func(k *lifecycle.Key) bool {
		for _, ver := range v.Versions(k.ID) {
			if signs := ver.State == lifecycle.Active || ver.State == lifecycle.PreActivation; signs && ver.Shared != nil && ver.Shared.Escrow != nil {
				restores = restores && bytes.Equal(ver.Shared.EscrowKey, kitEscrow)
			}
		}
		return true
	})
	if problems, _ := c.findings("kit_cannot_restore"); restores != (problems == "") {
		c.t.Errorf("after %s, the kit can restore: %t, but status reports %q", after, restores, problems)
	}
	return restores
}

func TestKitRestoresOrStatusSaysWhyNot(t *testing.T) {
	c := newKitCluster(t)
	for _, r := range routes() {
		if r.kind == change {
			c.send("admin", r.name, c.named(r), cmp.Or(c.bodies[r.name], "{}"))
			c.checkKit(r.name)
		}
	}

	replace := func(p wire.AddPrincipal) func(*teamCluster) {
		p.Replace = true
		return func(c *teamCluster) { c.must("admin", "principal.add", "", p) }
	}
	for name, breakKit := range map[string]func(*teamCluster){
		"no role":         replace(recoveryAdmin()),
		"scoped role":     replace(recoveryAdmin("admin:pay-*")),
		"other key":       replace(wire.AddPrincipal{Name: "recovery", Kind: lifecycle.Person, Roles: []string{"admin"}, Certs: []string{hexHash(nil)}}),
		"revoked admin":   func(c *teamCluster) { c.must("admin", "principal.revoke", "recovery", "{}") },
		"other recipient": func(c *teamCluster) { c.setRecipients(nil, otherRecipient) },
		"no backups":      func(c *teamCluster) { c.setRecipients(nil) },
		"other escrow key": func(c *teamCluster) {
			c.must("admin", "key.rotate", "pay-ca", wire.Rotate{Sharing: sharedWith(otherEscrow)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newKitCluster(t)
			c.must("admin", "principal.add", "", wire.AddPrincipal{Name: "ops", Roles: []string{"admin"}, Certs: []string{hexHash([]byte("ops"))}})
			if breakKit(c); c.checkKit(name) {
				t.Error("the kit can still restore")
			}
		})
	}
}

func TestRecordKit(t *testing.T) {
	c := newTeamCluster(t)
	c.setRecipients(nil, kitRecipient)
	if problems, _ := c.findings("kit_unknown"); problems == "" {
		t.Error("status has no problem without a record")
	}
	set := wire.SetCluster{Settings: c.ledger.View().Cluster().Settings, Kit: kitWith(c.root, kitEscrow)}
	set.Kit.EscrowKey = kitEscrow
	_ = refused(t, c.putCluster(teamLead, set), wire.Denied)
	_ = refused(t, c.putCluster("admin", wire.SetCluster{Settings: set.Settings, Kit: new(lifecycle.Kit)}), wire.Invalid)
	get[wire.Operation](t, c.putCluster("admin", set))
	if problems, _ := c.findings("kit_unknown"); problems != "" {
		t.Errorf("with a record: %s", problems)
	}

	older := startIn(t, command.Format6)
	if o, _ := older.ledger.Propose(t.Context(), older.ledger.Command(&command.SetSettings{Settings: set.Settings, Kit: set.Kit})); o.OK() {
		t.Errorf("format %d accepts a kit", older.ledger.View().Cluster().Format)
	}
}

func TestSeparateEscrowKeyIsANotice(t *testing.T) {
	c := newKitCluster(t)
	for name, escrow := range map[string][]byte{"pay-own": otherEscrow, "pay-kit": kitEscrow} {
		c.allow("key.create", "", wire.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
			Sharing: sharedWith(escrow), Owner: "o", BusinessReason: "r"})
	}
	c.must("admin", "key.create", "", wire.CreateKey{Name: "firmware", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
		Sharing: sharedWith(otherEscrow), Owner: "o", BusinessReason: "r"})
	if problems, notices := c.findings("kit_cannot_restore"); problems != "" || !strings.Contains(notices, "pay-own version 1") || !strings.Contains(notices, "firmware version 1") {
		t.Errorf("problems %q, notices %q", problems, notices)
	}
	c.setRecipients(kitWith(c.root, []byte("escrow key of a new kit")), kitRecipient)
	if problems, _ := c.findings("kit_cannot_restore"); !strings.Contains(problems, "chancery key rotate pay-kit --custody shared --node n1 --escrow escrow.pub") {
		t.Errorf("with a new kit: %q", problems)
	}
}

func TestFormerKitsEscrowKeyIsAProblemWithoutACA(t *testing.T) {
	c := newKitCluster(t)
	c.setRecipients(kitWith(c.root, otherEscrow), kitRecipient)
	c.must("admin", "key.create", "", wire.CreateKey{Name: "firmware", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
		Sharing: sharedWith(otherEscrow), Owner: "o", BusinessReason: "r"})
	c.setRecipients(kitWith(c.root, kitEscrow), kitRecipient)
	if problems, _ := c.findings("kit_cannot_restore"); !strings.Contains(problems, "firmware version 1") {
		t.Errorf("problems = %q, want one about firmware", problems)
	}
}

func TestUnrecordedKitsEscrowKeyIsAProblemAfterItsCAsExpire(t *testing.T) {
	c := newTeamCluster(t)
	c.must("admin", "key.create", "", wire.CreateKey{Name: "firmware", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
		Sharing: sharedWith(kitEscrow), Owner: "o", BusinessReason: "r"})
	for _, issuer := range []lifecycle.KeyID{"tls", "pay-ca"} { // an active version would need a renewal
		c.ledger.Must(t, &command.Revoke{Key: issuer, Versions: []uint64{1}, Reason: lifecycle.Superseded})
	}
	c.setRecipients(kitWith(c.offlineRoot("New Root"), otherEscrow), kitRecipient)
	if problems, _ := c.findings("kit_cannot_restore"); !strings.Contains(problems, "firmware version 1") {
		t.Errorf("problems = %q, want one about firmware", problems)
	}
	v := c.ledger.View()
	for _, now := range []lifecycle.Instant{c.clock.At(), v.CACerts("pay-ca")[0].NotAfter.Add(lifecycle.Day)} {
		h := health.Cluster{View: v, Now: now}
		for _, notice := range (health.Status{Cluster: h, Keys: h.ScanKeys()}).Notices() {
			if notice.Code == "kit_cannot_restore" {
				t.Errorf("at %s, only a notice: %s", now, notice.Message)
			}
		}
	}
}

func TestIssuerThatMovesToTheKitRevealsAnUnrecordedKit(t *testing.T) {
	c := newKitCluster(t)
	c.crlLinks = nil // so that another CA has signed it, as with a kit that has no root
	c.must("admin", "issuer.create", "", newCA("corp", lifecycle.ExternalIssuer, "", sharedWith(otherEscrow), nil))
	c.must("admin", "issuer.import", "corp", c.signCA(c.offlineRoot("Corporate Root"), "corp", 1))
	c.must("admin", "key.create", "", wire.CreateKey{Name: "firmware", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
		Sharing: sharedWith(otherEscrow), Owner: "o", BusinessReason: "r"})
	if problems, notices := c.findings("kit_cannot_restore"); problems != "" || !strings.Contains(notices, "corp version 1") {
		t.Errorf("with its own escrow key: problems %q, notices %q", problems, notices)
	}
	c.must("admin", "key.rotate", "corp", wire.Rotate{Sharing: sharedWith(kitEscrow)})
	if problems, _ := c.findings("kit_cannot_restore"); !strings.Contains(problems, "corp version 1") || !strings.Contains(problems, "firmware version 1") {
		t.Errorf("after the move: problems %q", problems)
	}
}

func TestRootOfAFormerKitCanBeRetired(t *testing.T) {
	c := newKitCluster(t)
	c.ceremony()
	revoke := wire.Revoke{Reason: lifecycle.KeyCompromise}
	c.must("admin", "key.revoke", "tls", revoke)
	c.must("admin", "key.revoke", "pay-ca", revoke)
	c.must("admin", "key.revoke", "ext", revoke)
	if due, _ := c.findings("ceremony_due"); !strings.Contains(due, "tls version 1 is revoked") {
		t.Errorf("while the kit has the root: %q", due)
	}
	c.setRecipients(kitWith(c.offlineRoot("New Root"), otherEscrow), kitRecipient)
	due, _ := c.findings("ceremony_due")
	if _, retired := c.findings("root_retired"); due != "" || !strings.Contains(retired, "tls version 1") {
		t.Errorf("with a new kit: ceremony_due %q, root_retired %q", due, retired)
	}
}

func TestFormerRootWithALiveCAIsNotRetired(t *testing.T) {
	c := newKitCluster(t)
	c.setRecipients(kitWith(c.offlineRoot("New Root"), otherEscrow), kitRecipient)
	op := get[wire.Operation](t, c.must("admin", "key.revoke", "tls", wire.Revoke{Reason: lifecycle.KeyCompromise}))
	if text := fmt.Sprint(op.Warnings, op.Next); !strings.Contains(text, "former kit's root") || strings.Contains(text, "ceremony request") {
		t.Errorf("key revoke suggests %s", text)
	}
	if due, _ := c.findings("ceremony_due"); !strings.Contains(due, "tls version 1 is revoked") || !strings.Contains(due, "revoke every CA below it") {
		t.Errorf("ceremony_due = %q", due)
	}
}

func TestNoCeremonyForAnotherEscrowKey(t *testing.T) {
	c := newCeremonyCluster(t)
	c.certify(400 * day)
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, 400*day)))
	c.loseCopy(1)
	c.ledger.Must(t, &command.SetSettings{Settings: c.ledger.View().Cluster().Settings, Kit: kitWith(&pkitest.CA{Cert: c.root}, otherEscrow)})
	problems := fmt.Sprint(get[wire.Status](t, c.ask("admin", "GET", wire.PathStatus, nil)).Problems)
	if strings.Contains(problems, "ceremony request") || !strings.Contains(problems, "chancery key share tls") {
		t.Errorf("want key share instead of a ceremony: %s", problems)
	}
}

func TestCeremonyListsAnIssuerWithoutAKey(t *testing.T) {
	c := newKitCluster(t)
	get[wire.Operation](t, c.ask("admin", "POST", wire.PathIssuers, newCA("new", lifecycle.ExternalIssuer, "", sharedWith(kitEscrow), nil)))
	for _, want := range [][]string{{"new"}, nil} {
		if got := get[wire.Ceremony](t, c.ask("admin", "GET", wire.PathCeremony, nil)).Generating; !slices.Equal(got, want) {
			t.Errorf("generating = %q, want %q", got, want)
		}
		c.provision()
	}
}
