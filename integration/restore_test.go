//go:build extended

package integration

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestRestore: every data directory is lost, and the HSMs are there. One node starts again
// from a backup and the others join it; all sign with the key pairs that verifiers know. A
// revocation after the backup comes back from the file that followed it.
func TestRestore(t *testing.T) {
	t.Parallel()
	c := new(lab).startHardened(t, 3)
	c.createKey("ci", "")
	c.createKey("leaked", "")
	c.createKey("framed", "")
	c.createKey("session", `{"after_recovery": "sign"}`)
	admin, dir, identity := c.path("admin", "admin.key"), c.path("backups"), c.path("backup.key")
	env := func(addr string) []string {
		return []string{"CHANCERY_ADDRS=" + addr, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + admin}
	}
	backup := backUp(t, c.nodes[0], env(c.nodes[2].api), dir, identity)
	kids := map[string]string{}
	for _, n := range c.nodes {
		kids[n.name] = string(instance(c, "ci", 1, n).KID)
	}
	before := time.Now()
	if _, err := c.admin.Revoke(ctx(t), "leaked", wire.Revoke{Reason: lifecycle.KeyCompromise}); err != nil {
		t.Fatal(err)
	}
	eventually(t, 30*time.Second, "the file with the revocation", func() string {
		found, err := filepath.Glob(filepath.Join(dir, "withdrawals-*.age"))
		for _, name := range found {
			if i, err := os.Stat(name); err == nil && i.ModTime().After(before) {
				return ""
			}
		}
		return fmt.Sprint("none is that new: ", found, err)
	})
	if _, err := c.admin.Rotate(ctx(t), "ci", wire.Rotate{}, client.Wait(wire.Published, patience)); err != nil {
		t.Fatal(err)
	}
	later := map[string]string{}
	for _, n := range c.nodes {
		eventually(t, 20*time.Second, "a key pair of version 2 on "+n.name, func() string {
			if later[n.name] = string(instance(c, "ci", 2, n).KID); later[n.name] == "" {
				return "there is none"
			}
			return ""
		})
	}
	forge(t, c, dir, "framed")
	for _, n := range c.nodes {
		n.Kill()
		if err := os.Rename(n.data(), filepath.Join(n.dir, "lost")); err != nil {
			t.Fatal(err)
		}
	}
	first := c.nodes[1] // not the founder
	restore := func(more ...string) ended {
		return run(t, nil, append([]string{"restore", backup, "--identity", identity, "--evidence", dir, "--ca", c.path("ca.pem"), "--config", first.config}, more...)...)
	}
	if r := restore("--plan"); r.code != 0 || !strings.Contains(r.stdout, "confirm-recovery") || !strings.Contains(r.stdout, "n1, n3") ||
		!regexp.MustCompile(`withdrawn again: +1\n`).MatchString(r.stdout) || !regexp.MustCompile(`suspended: +1\b`).MatchString(r.stdout) || !regexp.MustCompile(`lost: +5000 revoked`).MatchString(r.stdout) || !strings.Contains(r.stdout, "withdrawals-cut.age") {
		t.Errorf("--plan: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if _, err := os.Stat(first.data()); err == nil {
		t.Error("a plan made a data directory")
	}
	if r := restore("--sign-as", admin); r.code != 0 || !strings.Contains(r.stdout, "systemctl start chancery") {
		t.Fatalf("restore: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if r := restore("--sign-as", admin); r.code == 0 || !strings.Contains(r.stderr, "belongs to a cluster already") {
		t.Errorf("once more: %d %s", r.code, r.stderr)
	}
	plugIn(t, first)
	c.startRestored(first)
	c.admin.Close()
	c.admin = c.client()
	eventually(t, 20*time.Second, "the revocation that the backup lacks", func() string {
		k, err := c.admin.Key(ctx(t), "leaked")
		if err != nil {
			return err.Error()
		}
		if s := k.Versions[0].State; s != lifecycle.Compromised {
			return "the key is " + s.String()
		}
		return ""
	})
	if k, err := c.admin.Key(ctx(t), "framed"); err != nil || k.Versions[0].State != lifecycle.Suspended {
		t.Errorf("a forged revocation does more than suspend, or nothing: %+v, %v", k, err)
	}
	for _, key := range []string{"ci", "session"} { // a backup lacks too much for the policy of a key to count
		if s, err := c.sign(first, key, "too early"); err == nil {
			t.Fatalf("%s signs before anybody has confirmed the recovery: %+v", key, s)
		}
	}
	if r := run(t, env(first.api), "key", "export", "ci"); r.code == 0 || !strings.Contains(r.stderr, "confirm-recovery") {
		t.Errorf("key export before the confirmation: %d %s", r.code, r.stderr)
	}
	if r := run(t, env(first.api), "status"); !strings.Contains(r.stdout, "repeat any lost revocations, then: chancery cluster confirm-recovery") {
		t.Errorf("status says nothing of it:\n%s", r.stdout)
	}
	must(t, env(first.api), "cluster", "confirm-recovery", "--comment", "looked at the tickets")

	for _, n := range []*node{c.nodes[0], c.nodes[2]} {
		token := filepath.Join(n.dir, "join-token")
		must(t, env(first.api), "node", "token", "--adopt", n.name, "--out", token)
		n.must("join", "--adopt", "--config", n.config, "--token-file", token)
		plugIn(t, n)
		n.start(t)
	}
	for _, n := range c.nodes {
		eventually(t, 30*time.Second, n.name+" signs again", func() string {
			s, err := c.sign(n, "ci", "again")
			if err == nil && s.KID != kids[n.name] {
				t.Errorf("%s signs with %s, its key store held %s", n.name, s.KID, kids[n.name])
			}
			if err != nil {
				return err.Error()
			}
			return ""
		})
		c.mustRefuse(n, "leaked", "was revoked")
	}
	// The rotation after the backup is lost, and its key pairs are there.
	must(t, env(first.api), "key", "rotate", "ci", "--from-keystores", "--wait", "published")
	for _, n := range c.nodes {
		eventually(t, 20*time.Second, "the former kid of version 2 on "+n.name, func() string {
			if kid := string(instance(c, "ci", 2, n).KID); kid != later[n.name] {
				return "it is " + kid + ", and was " + later[n.name]
			}
			return ""
		})
	}
	if _, err := c.admin.Rotate(ctx(t), "ci", wire.Rotate{Pairs: map[string]string{"n1": strings.Repeat("07", 16)}}); wire.CodeOf(err) != wire.KeyRevoked {
		t.Errorf("key pairs of a version that was revoked and lost: %v", err)
	}
	c.checkHardened(first)
}

// TestRestoreWithoutKeyStores: the HSMs are lost too. Nodes take the places of the former ones and
// make key pairs of their own. One old disk can still be read, and knows of a revocation.
func TestRestoreWithoutKeyStores(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.createKey("ci", "")
	c.createKey("leaked", "")
	env := []string{"CHANCERY_ADDRS=" + c.nodes[0].api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	c.agree()
	must(t, env, "snapshot", "save", c.path("state.snap"))
	must(t, env, "key", "revoke", "leaked", "--reason", "keyCompromise", "--wait", "fenced")
	for _, n := range c.nodes {
		n.Kill()
	}
	err := errors.Join(os.Mkdir(c.path("found"), 0o700), os.Rename(c.nodes[2].data(), c.path("found", "n3")), os.RemoveAll(c.nodes[0].data()), os.RemoveAll(c.nodes[1].data()))
	if err != nil {
		t.Fatal(err)
	}
	first := c.nodes[0]
	r := must(t, nil, "restore", c.path("state.snap"), "--evidence", c.path("found"), "--ca", c.path("ca.pem"), "--config", first.config, "--sign-as", c.path("admin", "admin.key"))
	if !strings.Contains(r.stdout, "the log of n3, which is whole") || !regexp.MustCompile(`withdrawn again: +1\n`).MatchString(r.stdout) {
		t.Errorf("the old disk shows nothing:\n%s", r.stdout)
	}
	first.start(t)
	// An operator is slower than the node, which adds the lost nodes' CAs to its bundle when it starts.
	eventually(t, 30*time.Second, "the bundle has the lost nodes", func() string {
		if r := must(t, nil, "cluster", "ca", "--config", first.config); strings.Count(r.stdout, "BEGIN CERTIFICATE") == 1 {
			return r.stdout
		}
		return ""
	})
	must(t, nil, "cluster", "ca", "--config", first.config, "--out", c.path("ca.pem"))
	c.admin.Close()
	c.admin = c.client()
	until := func(args ...string) {
		t.Helper()
		eventually(t, 30*time.Second, strings.Join(args, " "), func() string {
			if r := run(t, env, args...); r.code != 0 {
				return r.stdout + r.stderr
			}
			return ""
		})
	}
	until("cluster", "confirm-recovery", "--comment", "looked at the tickets")
	for _, n := range c.nodes[1:] {
		token := filepath.Join(n.dir, "join-token")
		until("node", "token", "--replace", n.name, "--voter", "--out", token)
		n.must("join", "--config", n.config, "--token-file", token)
		n.start(t)
	}
	eventually(t, 30*time.Second, "the status says why nobody signs", func() string {
		if r := run(t, env, "status"); !strings.Contains(r.stdout, "nobody can sign with ci before") || !strings.Contains(r.stdout, "chancery key activate ci --early") {
			return r.stdout + r.stderr
		}
		return ""
	})
	c.mustRefuse(first, "ci", "may sign from")
	until("key", "rotate", "ci")
	until("key", "activate", "ci", "--early", "--comment", "every HSM is lost")
	for _, n := range c.nodes {
		c.mustSign(n, "ci")
		c.mustRefuse(n, "leaked", "was revoked")
	}
}

// TestBackupTroubles: whoever looks at the status learns that the newest backup is of no use, and
// that the program that takes it elsewhere hangs.
func TestBackupTroubles(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.nodes[0]
	env := []string{"CHANCERY_ADDRS=" + n.api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	dir, identity := c.path("backups"), c.path("backup.key")
	file := backUp(t, n, env, dir, identity)
	warns := func(of string) {
		t.Helper()
		eventually(t, 30*time.Second, "a warning: "+of, func() string {
			if r := run(t, env, "status"); !strings.Contains(r.stdout, of) {
				return r.stdout + r.stderr
			}
			return ""
		})
	}
	if err := os.Truncate(file, 1000); err != nil {
		t.Fatal(err)
	}
	if r := run(t, nil, "restore", "--check", "--identity", identity, file); r.code != 5 || !strings.Contains(r.stderr, "cut short") {
		t.Errorf("a backup that was cut short: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	warns("has 1000 of ")

	n.stop(t)
	f, err := os.OpenFile(n.config, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString("hook = [\"/bin/sh\", \"-c\", \"sleep 600\"]\nhook_seconds = 1\n")
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	n.start(t)
	c.waitReady(n, "")
	must(t, nil, "backup", "now", "--config", n.config)
	warns("/bin/sh did not end within 1s and was stopped")
	files, err := filepath.Glob(filepath.Join(dir, "state-*.age"))
	if err != nil {
		t.Fatal(err)
	}
	must(t, nil, "restore", "--check", "--ca", c.path("ca.pem"), "--identity", identity, files[len(files)-1])
}

// lostVersions are more than fit into one entry of the log.
const lostVersions = 5000

// forge adds two files to a directory of backups. In one, somebody whom the cluster does not know
// revokes a key, and versions of ci that the backup does not have. The other is cut short.
func forge(t *testing.T, c *lab, dir, key string) {
	t.Helper()
	cl, err := c.admin.Cluster(ctx(t))
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(stranger.Public())
	if err != nil {
		t.Fatal(err)
	}
	id := sha256.Sum256(spki)
	leaf := state.Leaf{Kind: "key.revoked", At: lifecycle.Instant(time.Now().UnixMilli()), Index: 1 << 20, Actor: "admin", Key: lifecycle.KeyID(key), Version: 1,
		Before: "active", After: "compromised", Reason: "keyCompromise", Command: strings.Repeat("0", 64)}
	leaves := []string{string(leaf.Encode())}
	leaf.Key = "ci"
	for leaf.Version = 3; leaf.Version < 3+lostVersions; leaf.Version++ {
		leaf.Index++
		leaves = append(leaves, string(leaf.Encode()))
	}
	said, err := json.Marshal(map[string]any{"version": 1, "cluster": cl.ID, "epoch": 1, "node": hex.EncodeToString(id[:]), "to": leaf.Index, "index": leaf.Index, "leaves": leaves})
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(append([]byte("chancery-withdrawals/1\n"), said...))
	signature, err := ecdsa.SignASN1(rand.Reader, stranger, sum[:])
	if err != nil {
		t.Fatal(err)
	}
	content, err := json.Marshal(map[string]any{"statement": string(said), "spki": spki, "signature": signature})
	if err != nil {
		t.Fatal(err)
	}
	recipient, err := age.ParseX25519Recipient(cl.Settings.Backup.Recipients[0])
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w, err := age.Encrypt(&file, recipient)
	if err == nil {
		_, err = w.Write(content)
		err = errors.Join(err, w.Close())
	}
	whole := file.Bytes()
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, "withdrawals-forged.age"), whole, 0o600), os.WriteFile(filepath.Join(dir, "withdrawals-cut.age"), whole[:len(whole)-9], 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

// backUp lets a node write backups, and returns the first one.
func backUp(t *testing.T, n *node, env []string, dir, identity string) string {
	t.Helper()
	recipient := must(t, nil, "backup", "create-key", identity, "-o", "name").stdout
	must(t, env, "cluster", "set", fmt.Sprintf(`backup={"every": "6h", "keep": "14d", "recipients": [%q]}`, strings.TrimSpace(recipient)))
	n.stop(t)
	f, err := os.OpenFile(n.config, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = fmt.Fprintf(f, "\n[backup]\ndir = %q\n", dir)
		err = errors.Join(err, f.Close(), os.Mkdir(dir, 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	n.start(t)
	var files []string
	eventually(t, 30*time.Second, "the first backup", func() string {
		if files, err = filepath.Glob(filepath.Join(dir, "state-*.age")); err != nil || len(files) == 0 {
			return fmt.Sprint("there is none: ", err)
		}
		return ""
	})
	return files[0]
}

// plugIn gives a node the key store that it had before its data directory was lost.
func plugIn(t *testing.T, n *node) {
	t.Helper()
	if err := os.RemoveAll(n.data("keys")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(n.dir, "lost", "keys"), n.data("keys")); err != nil {
		t.Fatal(err)
	}
}

// startRestored starts a restored node, and fetches its CA bundle. Like systemctl start, it waits until the
// node serves requests, although it may not be ready before the recovery is confirmed.
func (c *lab) startRestored(n *node) {
	c.t.Helper()
	n.start(c.t)
	eventually(c.t, 10*time.Minute, n.name+" serves requests", func() string {
		if !n.Alive() {
			c.t.Fatalf("%s has exited\n%s", n.name, n.Tail(20))
		}
		r, err := c.web().Get("http://" + n.public + wire.PathReady)
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		return ""
	})
	must(c.t, nil, "cluster", "ca", "--config", n.config, "--out", c.path("ca.pem"))
}
