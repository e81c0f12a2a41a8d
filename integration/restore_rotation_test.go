//go:build extended

package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
)

// TestRestoreLosesRotatedCA rotates a shared CA after a backup. It restores that backup, and then the
// snapshot that the rotation triggered.
func TestRestoreLosesRotatedCA(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n, dir, identity := c.nodes[0], c.path("backups"), c.path("backup.key")
	env := []string{"CHANCERY_ADDRS=" + n.api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	chancery := func(line string, more ...string) string {
		t.Helper()
		return must(t, env, append(strings.Fields(line), more...)...).stdout
	}
	writeEscrowKey(t, c.path("escrow.key"), c.path("escrow.pub"))
	chancery("issuer create corp --permit-dns corp.test --custody shared --owner ops@example.test --reason tls --escrow", c.path("escrow.pub"))
	before := backUp(t, n, env, dir, identity)
	chancery("node wait n1")
	chancery("key rotate corp --wait published --timeout 3m")
	eventually(t, time.Minute, "the new version is certified and active", func() string {
		if r := run(t, env, "key", "activate", "corp", "--early", "--comment", "test"); r.code != 0 {
			return r.stderr
		}
		return ""
	})
	chancery("cert issue --issuer corp --profile client --dns app.corp.test --out", c.path("app.pem"), "--key-out", c.path("app.key"))
	var after string
	eventually(t, 2*time.Minute, "a snapshot after the rotation", func() string {
		var err error
		if after, err = backup.Newest(dir); err != nil || after == before {
			return "there is none"
		}
		return ""
	})
	evidenceSize := func() (size int) {
		files, err := filepath.Glob(filepath.Join(dir, "withdrawals-*.age"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			size += len(b)
		}
		return size
	}
	size := evidenceSize()
	chancery("cert revoke --reason keyCompromise", c.path("app.pem"))
	eventually(t, time.Minute, "the revocation is backed up", func() string {
		if evidenceSize() == size {
			return "the withdrawal files have not grown"
		}
		return ""
	})

	bundle := c.path("first-ca.pem") // startRestored replaces ca.pem
	copyDisk(t, c.path("ca.pem"), bundle)
	restore := func(file string) (plan string) {
		t.Helper()
		n.stop(t)
		if err := os.RemoveAll(n.data()); err != nil {
			t.Fatal(err)
		}
		plan = must(t, nil, "restore", file, "--ca", bundle, "--config", n.config, "--identity", identity, "--sign-as", c.path("admin", "admin.key")).stdout
		t.Log(plan)
		c.startRestored(n)
		chancery("cluster confirm-recovery --comment checked")
		return plan
	}
	const remedy = "cert revoke INTERMEDIATE.pem --ca-cert --reason cessationOfOperation"
	checkStatus := func(when string, want bool) {
		t.Helper()
		if status := run(t, env, "status").stdout; status == "" || strings.Contains(status, remedy) != want {
			t.Errorf("%s: want the remedy in status = %t, got:\n%s", when, want, status)
		}
	}
	if plan := restore(before); !strings.Contains(plan, remedy) {
		t.Error("the plan lacks the remedy")
	}
	checkStatus("after the confirmation", true)
	chancery("cert revoke --ca-cert --reason cessationOfOperation --wait committed", c.path("app.pem"))
	checkStatus("after revoking the CA", false)

	plan := restore(after)
	if strings.Contains(plan, remedy) {
		t.Error("the snapshot after the rotation lacks the CA key")
	}
	if strings.Contains(plan, "suspended:") != strings.Contains(plan, "unproven:") { // evidence from the first restore's node
		t.Error("the plan counts holds without listing them")
	}
	checkStatus("after restoring the newer snapshot", false)
}
