//go:build ageing

package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// archivingCluster is driven through the command line only.
type archivingCluster struct{ *aged }

func (a archivingCluster) env(nodes ...*node) []string {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.api)
	}
	return []string{"CHANCERY_ADDRS=" + strings.Join(addrs, ","), "CHANCERY_PUBLIC=http://" + nodes[0].public, "CHANCERY_CA=" + a.path("ca.pem"),
		"CHANCERY_CERT=" + a.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + a.path("admin", "admin.key")}
}

// expect retries a command until it gives the exit code and its output has the text.
func (a archivingCluster) expect(n *node, code int, text string, args ...string) {
	a.t.Helper()
	eventually(a.t, patience, strings.Join(args, " ")+" on "+n.name, func() string {
		if r := run(a.t, a.env(n), args...); r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			return fmt.Sprintf("exit %d, want %d with %q:\n%.2000s%s", r.code, code, text, r.stdout, r.stderr)
		}
		return ""
	})
}

func (a archivingCluster) files(n *node, kind string) []string {
	files, err := filepath.Glob(n.data("archive", kind+"-*.archive"))
	if err != nil {
		a.t.Fatal(err)
	}
	return files
}

func (a archivingCluster) awaitFiles(n *node, kind string, want bool) {
	a.t.Helper()
	a.do(fmt.Sprintf("%s has %s files: %t", n.name, kind, want), func() error {
		if files := a.files(n, kind); len(files) > 0 != want {
			return fmt.Errorf("it has %v", files)
		}
		return nil
	})
}

// checkOwnReportWarns reports the compromise of an SSH key as a signer, who cannot cover the archive.
func (a archivingCluster) checkOwnReportWarns() {
	n, token, key := a.nodes[0], a.path("carol.token"), a.path("carol")
	a.generateSSHKey(key)
	a.expect(n, 0, "", "principal", "add", "carol", "--role", "signer:people")
	a.expect(n, 0, "", "token", "create", "carol", "--out", token)
	a.expect(n, 0, "", "ssh", "sign", "people", "--public-key", key+".pub", "--login", "carol", "--token-file", token)
	a.expect(n, 0, "does not cover archived", "ssh", "revoke", key+"-cert.pub", "--reason", "keyCompromise", "--token-file", token)
}

func (a archivingCluster) generateSSHKey(path string) {
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path).CombinedOutput(); err != nil {
		a.t.Fatalf("%v: %s", err, out)
	}
}

// TestArchive follows a certificate, an SSH certificate and a strict signature into the archive,
// through a lost file, a join and a restore, and until retention deletes the certificates.
func TestArchive(t *testing.T) {
	a := archivingCluster{&aged{clock: clockFile(t), lab: startCluster(t, 3)}}
	n1, n2, n3 := a.nodes[0], a.nodes[1], a.nodes[2]
	cli := func(args ...string) string { return strings.TrimSpace(must(t, a.env(a.nodes...), args...).stdout) }
	a.createIssuer("web")
	a.createKey("release", `{"strict": true}`)
	cli("key", "create", "people", "--purpose", "ssh", "--owner", "me", "--reason", "logins")
	a.generateSSHKey(a.path("id"))
	a.expect(n1, 0, "", "ssh", "sign", "people", "--public-key", a.path("id.pub"), "--login", "admin")
	a.expect(n1, 0, "", "cert", "issue", "--issuer", "web", "--dns", "old.example.com", "--ttl", "1h", "--out", a.path("old.pem"), "--key-out", a.path("old.key"))
	serial, sshSerial := cli("cert", "list", "--name", "old.example.com", "-o", "name"), cli("cert", "list", "--issuer", "people", "-o", "name")
	cli("sign", "release", "--in", a.path("id.pub"), "--out", a.path("id.sig"))
	var signers sync.WaitGroup
	for range 16 {
		signers.Go(func() {
			for i := range (state.LiveEvents + 2*command.MaxArchiveEvents) / 16 {
				if _, err := a.sign(n1, "release", fmt.Sprint("message ", i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	signers.Wait()
	var earlier struct {
		Leaves int
		Root   string `json:"log_root"`
	}
	if err := json.Unmarshal([]byte(cli("log", "verify", "-o", "json")), &earlier); err != nil {
		t.Fatal(err)
	}
	backups, identity := a.path("backups"), a.path("backup.key")
	backUp(t, n2, a.env(n1), backups, identity)

	checkHistory := func(n *node) {
		t.Helper()
		a.expect(n, 0, "expired", "cert", "show", serial)
		a.expect(n, 0, serial, "cert", "list", "--name", "old.*", "-o", "name")
		a.expect(n, 0, "by admin", "verify", "release", "--in", a.path("id.pub"), "--sig", a.path("id.sig"))
		a.expect(n, 0, "ok", "log", "verify")
		a.expect(n, 0, "ok", "log", "verify", "--size", fmt.Sprint(earlier.Leaves), "--root", earlier.Root)
		a.expect(n, 0, "cluster.created", "log", "list")
		a.expect(n, 0, "verified", "log", "show", "3", "--prove")
	}
	n3.Kill()
	a.pass(4 * 24 * time.Hour)
	for _, kind := range []string{"log", "signatures", "certificates"} {
		a.awaitFiles(n1, kind, true)
		a.awaitFiles(n2, kind, true)
	}
	a.expect(n1, 5, "expired", "cert", "status", a.path("old.pem"))
	n3.start(t)
	for _, n := range []*node{n1, n3, a.join()} {
		a.writeBundle()
		checkHistory(n)
	}

	t.Log("a lost file is reported until a valid copy exists")
	name := filepath.Base(a.files(n1, "log")[0])
	content, err := os.ReadFile(n1.data("archive", name))
	for _, n := range a.nodes {
		a.awaitFiles(n, "log", true)
	}
	for _, n := range a.nodes {
		err = errors.Join(err, os.WriteFile(n.data("archive", name), content[:len(content)/2], 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	a.expect(n1, 3, name, "log", "verify", "--timeout", "2s")
	a.do("status reports the file", func() error {
		if r := run(t, a.env(n1), "status"); !strings.Contains(r.stdout, name) {
			return errors.New(r.stdout)
		}
		return nil
	})
	a.mustSign(n1, "release")
	if err := os.WriteFile(n3.data("archive", name), content, 0o600); err != nil {
		t.Fatal(err)
	}
	a.pass(time.Hour)
	// A fetch that began before the copy existed can fail after the clock has moved. The node then
	// retries a minute later.
	for _, n := range []*node{n1, n2} {
		eventually(t, time.Minute+patience, n.name+" repairs "+name, func() string {
			if got, err := os.ReadFile(n.data("archive", name)); err != nil || !bytes.Equal(got, content) {
				return fmt.Sprintf("it has %d of %d bytes: %v", len(got), len(content), err)
			}
			return ""
		})
	}
	checkHistory(n1)
	checkHistory(n2)

	t.Log("snapshot save includes the archive")
	cli("snapshot", "save", a.path("state.snap"), "--addr", n2.api)
	saved, err := filepath.Glob(a.path("state.snap-archive", "*.archive"))
	if stored, _ := filepath.Glob(n2.data("archive", "*.archive")); err != nil || len(saved) == 0 || len(saved) != len(stored) {
		t.Errorf("saved %q, and the node has %q: %v", saved, stored, err)
	}
	rehearsal := must(t, nil, "restore", a.path("state.snap"), "--rehearse", "--ca", a.path("ca.pem"), "--identity", identity, "--config", n1.config, "--sign-as", a.path("admin", "admin.key"))
	if strings.Contains(rehearsal.stderr, "archive") {
		t.Errorf("restore --rehearse: %s", rehearsal.stderr)
	}

	t.Log("a restore brings the archive back")
	backup := strings.TrimSpace(must(t, nil, "backup", "now", "--config", n2.config, "-o", "name").stdout)
	a.checkOwnReportWarns()
	cli("cert", "revoke", sshSerial, "--reason", "keyCompromise")
	a.expect(n1, 0, "keyCompromise", "cert", "show", sshSerial)
	for _, n := range a.nodes {
		n.stop(t)
	}
	if err := os.Rename(n2.data(), filepath.Join(n2.dir, "lost")); err != nil {
		t.Fatal(err)
	}
	if r := must(t, nil, "restore", backup, "--ca", a.path("ca.pem"), "--identity", identity, "--config", n2.config, "--sign-as", a.path("admin", "admin.key")); strings.Contains(r.stderr, "archive") {
		t.Errorf("restore: %s", r.stderr)
	}
	plugIn(t, n2)
	a.startRestored(n2)
	a.nodes = slices.Clone(a.nodes[1:2])
	a.expect(n2, 0, "", "cluster", "confirm-recovery", "--comment", "checked")
	checkHistory(n2)
	a.expect(n2, 0, "keyCompromise", "cert", "show", sshSerial)

	t.Log("retention deletes certificates, but neither events nor backups")
	cli("cluster", "set", "certificate_retention=1d")
	a.pass(2 * time.Hour)
	a.awaitFiles(n2, "certificates", false)
	a.expect(n2, 1, "no certificate", "cert", "show", serial)
	a.expect(n2, 0, "ok", "log", "verify")
	if copies, err := filepath.Glob(filepath.Join(backups, "archive-certificates-*.age")); err != nil || len(copies) == 0 {
		t.Errorf("no backup of the deleted file: %v", err)
	}
}
