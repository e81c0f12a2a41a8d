//go:build upgrade

package integration

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestMigration opens the data of each release with the new program. Every case ends with checkData.
func TestMigration(t *testing.T) {
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			c := createReleaseData(t, r)
			c.withImage("stopped", c.stopped, c.upgradeTogether)
			c.withImage("killed", c.killed, c.upgradeTogether)
			c.withImage("without state file", c.killed, c.upgradeWithoutStateFiles)
			c.withImage("uncommitted tail kept", c.unequal, c.upgradeLongestLogFirst)
			c.withImage("uncommitted tail replaced", c.unequal, c.upgradeLongestLogLast)
			c.withImage("dead voter", c.killed, c.upgradeWithDeadVoter)
			if r.format < command.MinServedFormat {
				c.withImage("one node at a time", c.killed, c.upgradeOneByOne)
				c.withImage("interrupted", c.killed, c.interruptMigration)
			}
			c.withImage("recover", c.killed, c.recoverSurvivor)
			if r.format >= command.Format4 { // the first release has no backups
				c.withImage("restore", c.killed, c.restoreBackup)
			}
		})
	}
}

func (c *releaseLab) upgradeTogether(t *testing.T) {
	c.startAs(binary(t), c.nodes...)
	c.checkData(c.nodes...)
}

func (c *releaseLab) upgradeWithoutStateFiles(t *testing.T) {
	for _, n := range c.nodes {
		if err := os.Remove(n.data("state", "state.db")); err != nil {
			t.Fatal(err)
		}
	}
	c.upgradeTogether(t)
}

// upgradeLongestLogFirst starts the shortest log with the longest, so the former leader wins the
// election, and commits its tail before the migration.
func (c *releaseLab) upgradeLongestLogFirst(t *testing.T) {
	followers := c.others(c.unequal.leader)
	c.upgradeMajorityBefore(t, followers[1])
}

// upgradeLongestLogLast migrates without the former leader, which must then discard its tail.
func (c *releaseLab) upgradeLongestLogLast(t *testing.T) {
	c.upgradeMajorityBefore(t, c.unequal.leader)
}

func (c *releaseLab) upgradeWithDeadVoter(t *testing.T) {
	c.upgradeMajorityBefore(t, c.nodes[0]) // the founder, which holds the root CA
}

// upgradeMajorityBefore checks the cluster while late is down, and again after it has returned.
func (c *releaseLab) upgradeMajorityBefore(t *testing.T, late *node) {
	c.startAs(binary(t), c.others(late)...)
	c.checkData(c.others(late)...)
	c.startAs(binary(t), late)
	c.checkData(c.nodes...)
}

// upgradeOneByOne attempts a rolling upgrade, which these releases do not support.
func (c *releaseLab) upgradeOneByOne(t *testing.T) {
	first, second, last := c.nodes[0], c.nodes[1], c.nodes[2]
	upgrade := func(n *node) {
		n.stop(t)
		c.startAs(binary(t), n)
	}
	c.startRelease()
	upgrade(first)
	c.checkWaiting(first)
	c.awaitOld(c.others(first), "key", "create", "while-waiting", "--if-absent", "--purpose", "artifact", "--owner", "lab@example.test", "--reason", "migration test", "--no-wait")
	c.written.keys = append(c.written.keys, "while-waiting")
	for _, n := range c.others(first) {
		c.signWithRelease(n, keptKey)
	}
	c.checkWaiting(first)

	first.stop(t)
	c.startAs(c.old, first)
	c.waitReady(first, "?for=sign")
	c.signWithRelease(first, keptKey)
	if format := c.oldStatus().Format.Current; format != c.release.format {
		t.Fatalf("one upgraded node has changed the format to %d", format)
	}

	const key = "leaked-after-migration"
	c.signWithRelease(last, key)
	upgrade(first)
	upgrade(second)
	c.checkData(first, second)
	must(t, c.cliEnv(first, second), "key", "revoke", key, "--reason", "keyCompromise", "--wait", "fenced")
	c.written.revokedKeys = append(c.written.revokedKeys, key)
	// The old node has either stopped at an unknown entry, or lost its lease.
	if r := c.runOld([]*node{last}, "sign", key, "--in", c.path("message"), "--timeout", "2s"); r.code == 0 {
		t.Errorf("%s runs the release, and signs with a key that was revoked after the migration", last.name)
	}
	if c.probe(last, "?for=sign") == "" {
		t.Errorf("%s runs the release, and reports that it can sign after the migration", last.name)
	}

	if last.Alive() {
		last.stop(t)
	}
	c.startAs(binary(t), last)
	c.checkData(c.nodes...)
}

// checkWaiting verifies that the only upgraded node explains why it waits, and serves nothing.
func (c *releaseLab) checkWaiting(n *node) {
	t := c.t
	t.Helper()
	var names []string
	for _, other := range c.others(n) {
		names = append(names, other.name)
	}
	format, nodes := fmt.Sprint("format ", c.release.format), strings.Join(names, ", ")
	explains := func(text string) bool { return strings.Contains(text, format) && strings.Contains(text, nodes) }
	eventually(t, patience, n.name+" explains why it waits", func() string {
		if !n.Alive() {
			t.Fatalf("%s has exited", n.name)
		}
		if reason := c.probe(n, ""); !strings.HasPrefix(reason, "503") || !explains(reason) {
			return fmt.Sprintf("/readyz returns %q", reason)
		}
		if !slices.ContainsFunc(strings.Split(n.Text(), "\n"), explains) {
			return "its log lacks the reason"
		}
		return ""
	})
	for _, path := range []string{wire.PathReady + "?for=sign", wire.Path(wire.PathKeyJWKS, keptKey), wire.Path(wire.PathKeyStatus, keptKey), c.crlPath(keptCertificate)} {
		if status, _, err := fetchBody(n.public, path); err == nil && status == http.StatusOK {
			t.Errorf("%s serves %s before the migration", n.name, path)
		}
	}
	if _, err := c.sign(n, keptKey, "too early"); err == nil {
		t.Errorf("%s signs before the migration", n.name)
	}
}

// interruptMigration kills a majority or all of the nodes at a random moment in each phase of the
// migration, and restarts them.
func (c *releaseLab) interruptMigration(t *testing.T) {
	random := seeded(t)
	logged := func(text string) (total int) {
		for _, n := range c.nodes {
			total += strings.Count(n.Text(), text)
		}
		return total
	}
	const electionMessage = "entering leader state"
	elections := 0 // before the last restart
	started := func() bool { return true }
	migrated := func() bool { // a node can be killed before it logs the message
		return logged("migrated") > 0 || c.probe(c.nodes[0], "") == ""
	}
	elected := func() bool { return logged(electionMessage) > elections || migrated() }
	c.startAs(binary(t), c.nodes...)
	for i, phase := range []struct {
		begun  func() bool
		length time.Duration
	}{
		{started, 200 * time.Millisecond},
		{started, time.Second},
		{elected, 20 * time.Millisecond},
		{elected, 300 * time.Millisecond},
		{migrated, 20 * time.Millisecond},
	} {
		eventually(t, patience, fmt.Sprint("phase ", i), func() string {
			if running := c.running(); len(running) != len(c.nodes) {
				t.Fatalf("%s has exited in phase %d", c.others(running...)[0].name, i)
			}
			if !phase.begun() {
				return "it has not begun"
			}
			return ""
		})
		settleFor(random, phase.length)
		for _, victim := range random.Perm(len(c.nodes))[random.IntN(2):] {
			c.nodes[victim].Kill()
		}
		t.Logf("after phase %d, %d nodes have logged the migration", i, logged("migrated"))
		elections = logged(electionMessage)
		c.startAs(binary(t), c.others(c.running()...)...)
	}
	c.checkData(c.nodes...)
}

// recoverSurvivor continues with the former leader, because only its log is sure to have every
// acknowledged write.
func (c *releaseLab) recoverSurvivor(t *testing.T) {
	survivor := c.killed.leader
	gone := c.others(survivor)
	must(t, nil, "recover", "--config", survivor.config, "--gone", gone[0].name+","+gone[1].name, "--sign-as", c.path("admin", "admin.key"))
	c.confirmRecovery(survivor)
	c.checkData(survivor)
}

// restoreBackup starts one node from the release's backup, with its former key store.
func (c *releaseLab) restoreBackup(t *testing.T) {
	n := c.nodes[1]
	if err := os.Rename(n.data(), filepath.Join(n.dir, "lost")); err != nil {
		t.Fatal(err)
	}
	must(t, nil, "restore", c.backupFiles("state-*.age")[0], "--identity", c.path("backup.key"), "--evidence", c.path("backups"),
		"--ca", c.path("ca.pem"), "--config", n.config, "--sign-as", c.path("admin", "admin.key"))
	plugIn(t, n)
	c.written = c.backedUp.clone()
	c.confirmRecovery(n)
	c.checkData(n)
}

// confirmRecovery starts the only node of a new epoch, and lets its keys sign.
func (c *releaseLab) confirmRecovery(n *node) {
	t := c.t
	t.Helper()
	n.program = binary(t)
	c.startRestored(n)
	if err := os.RemoveAll(c.path("cli")); err != nil { // it has a position in the former epoch
		t.Fatal(err)
	}
	c.admin.Close()
	c.admin = c.client(n)
	eventually(t, patience, "the confirmation", func() string {
		if _, err := c.admin.ConfirmRecovery(ctx(t), wire.ConfirmRecovery{Comment: "migration test"}); err != nil {
			return err.Error()
		}
		return ""
	})
}

// checkData verifies that each of the nodes has every acknowledged write in a format that is served,
// signs with its old key pair, accepts a change, and passes the following checkpoint.
func (c *releaseLab) checkData(nodes ...*node) {
	t := c.t
	t.Helper()
	for _, n := range nodes {
		c.waitReady(n, "?for=sign")
	}
	for _, n := range nodes {
		c.checkCluster(n)
		c.checkKeys(n)
		c.checkCertificates(n)
		must(t, c.cliEnv(n), "log", "verify")
	}
	key := fmt.Sprint("new-", len(c.written.keys))
	created, err := c.admin.CreateKey(ctx(t), wire.CreateKey{Name: key, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "lab@example.test", BusinessReason: "migration test"})
	if err != nil {
		t.Fatalf("create a key: %v", err)
	}
	c.written.keys = append(c.written.keys, key)
	for _, n := range nodes {
		c.awaitCheckpoint(n, created.Committed.Index)
	}
}

func (c *releaseLab) checkCluster(n *node) {
	t := c.t
	t.Helper()
	got, err := c.admin.Cluster(ctx(t), client.At(n.api), client.Consistency(wire.Linearizable))
	if err != nil {
		t.Fatalf("read the cluster on %s: %v", n.name, err)
	}
	if got.Format < command.MinServedFormat {
		t.Errorf("%s serves format %d", n.name, got.Format)
	}
	if required := got.Settings.RequiresSignatures(); required != c.written.signedChanges {
		t.Errorf("%s requires signed changes: %t, want %t", n.name, required, c.written.signedChanges)
	}
	if r := must(t, c.cliEnv(n), "events", "--kind", "cluster.change_rejected", "-o", "name"); strings.TrimSpace(r.stdout) != "" {
		t.Errorf("%s has rejected entries for a missing signature:\n%s", n.name, r.stdout)
	}
}

func (c *releaseLab) checkKeys(n *node) {
	t := c.t
	t.Helper()
	for _, name := range c.written.keys {
		key, err := c.admin.Key(ctx(t), name, client.At(n.api), client.Consistency(wire.Linearizable))
		if err != nil {
			t.Fatalf("read key %s on %s: %v", name, n.name, err)
		}
		got := key.Versions[0].State
		if revoked := slices.Contains(c.written.revokedKeys, name); revoked != (got == lifecycle.Compromised) {
			t.Errorf("key %s is %s on %s, but revoked is %t", name, got, n.name, revoked)
		}
	}
	for _, name := range c.written.revokedKeys {
		c.mustRefuse(n, name, "was revoked")
	}
	kid := c.mustSign(n, keptKey).KID
	signature, err := os.ReadFile(c.signatureFile(n, keptKey))
	if err != nil {
		t.Fatal(err)
	}
	message, err := os.ReadFile(c.path("message"))
	if err != nil {
		t.Fatal(err)
	}
	verified, err := c.admin.Verify(ctx(t), keptKey, wire.VerifyRequest{Message: message, Signature: signature, Format: "der"}, client.At(n.api))
	if err != nil || !verified.Valid || string(verified.KID) != kid {
		t.Errorf("%s signs with %s, and its signature from the release verifies as %+v, %v", n.name, kid, verified, err)
	}
}

func (c *releaseLab) checkCertificates(n *node) {
	t := c.t
	t.Helper()
	for _, file := range append([]string{keptCertificate}, c.written.revokedCertificates...) {
		serial := c.certificate(file).SerialNumber
		got, err := c.admin.Certificate(ctx(t), fmt.Sprintf("%040x", serial), client.At(n.api), client.Consistency(wire.Linearizable))
		if err != nil {
			t.Fatalf("read certificate %s on %s: %v", file, n.name, err)
		}
		if file == keptCertificate {
			if got.Revocation != nil {
				t.Errorf("certificate %s is revoked on %s", file, n.name)
			}
			continue
		}
		if got.Status != wire.Revoked {
			t.Errorf("the revoked certificate %s is %s on %s", file, got.Status, n.name)
		}
		if !c.nodes[0].Alive() { // n1 has issued the certificates, so only n1 can sign their CRL
			continue
		}
		eventually(t, patience, n.name+" serves a CRL that lists "+file, func() string {
			status, der, err := fetchBody(n.public, c.crlPath(file))
			if err != nil {
				return err.Error()
			}
			crl, err := x509.ParseRevocationList(der)
			if err != nil {
				return fmt.Sprintf("status %d: %v", status, err)
			}
			if !slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(serial) == 0 }) {
				return "it is not listed"
			}
			return ""
		})
	}
}

func (c *releaseLab) certificate(file string) *x509.Certificate {
	c.t.Helper()
	text, err := os.ReadFile(c.path(file))
	if err != nil {
		c.t.Fatal(err)
	}
	chain, err := userinput.Certificates(file, text)
	if err != nil {
		c.t.Fatal(err)
	}
	return chain[0]
}

func (c *releaseLab) crlPath(file string) string {
	c.t.Helper()
	u, err := url.Parse(c.certificate(file).CRLDistributionPoints[0])
	if err != nil {
		c.t.Fatal(err)
	}
	return u.Path
}

// awaitCheckpoint waits until n has compared its state after index with the majority's, which stops
// a node that differs. No API reports that, so it reads a copy of the state file.
func (c *releaseLab) awaitCheckpoint(n *node, index uint64) {
	t := c.t
	t.Helper()
	dir := t.TempDir()
	eventually(t, patience, n.name+" passes a checkpoint", func() string {
		if !n.Alive() {
			t.Fatalf("%s has exited", n.name)
		}
		file, err := os.ReadFile(n.data("state", "state.db"))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "state.db"), file, 0o600); err != nil {
			t.Fatal(err)
		}
		err = store.Inspect(dir, func(v *state.View) error {
			if confirmed := v.Confirmed().Index; confirmed < index {
				return fmt.Errorf("its last checkpoint is at entry %d, before %d", confirmed, index)
			}
			return nil
		})
		if err != nil { // also if the node wrote to the file during the copy
			time.Sleep(200 * time.Millisecond)
			return err.Error()
		}
		return ""
	})
}
