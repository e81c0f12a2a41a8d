//go:build extended

package integration

import (
	"bytes"
	endian "encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// statusOf is "" when a node's public listener says this of a key.
func (c *lab) statusOf(n *node, key, want string) string {
	r, err := c.web().Get("http://" + n.public + wire.Path(wire.PathKeyStatus, key))
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	var s wire.KeyStatus
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
		return err.Error()
	}
	if s.Status != want {
		return "it says " + s.Status
	}
	return ""
}

// TestRecover gives up two of three nodes for lost. The third one goes on alone, signs when
// an admin has said that nothing is missing, and stays the only side when the others come
// back after all.
func TestRecover(t *testing.T) {
	t.Parallel()
	c := new(lab).startHardened(t, 3)
	c.createKey("ci", "")
	c.createKey("leaked", "")
	c.createKey("session", `{"after_recovery": "sign"}`)
	c.agree()
	left, back, lost := c.nodes[0], c.nodes[1], c.nodes[2]
	eventually(t, 10*time.Second, "the nodes have noted their leases", func() string {
		if _, err := c.sign(left, "ci", "before"); err != nil {
			return err.Error()
		}
		return ""
	})
	left.stop(t)
	recover := func(more ...string) ended {
		return run(t, nil, append([]string{"recover", "--config", left.config, "--gone", "n2,n3"}, more...)...)
	}
	if r := recover("--plan"); r.code == 0 || !strings.Contains(r.stderr, "n2 at") || !strings.Contains(r.stderr, "answers") {
		t.Errorf("with the others alive: %d %s", r.code, r.stderr)
	}
	back.Kill()
	lost.Kill()
	if r := run(t, nil, "recover", "--config", left.config, "--gone", "n3", "--plan"); r.code == 0 || !strings.Contains(r.stderr, "--gone n3,n2") {
		t.Errorf("with a voter that is not named: %d %s", r.code, r.stderr)
	}
	if r := recover("--plan"); r.code != 0 || !strings.Contains(r.stdout, "3, and 2 do not sign") || !strings.Contains(r.stdout, "up to 20") {
		t.Errorf("--plan: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if r := recover("--sign-as", c.path("admin", "admin.key")); r.code != 0 || !strings.Contains(r.stdout, "systemctl start chancery") {
		t.Fatalf("recover: %d\n%s%s", r.code, r.stdout, r.stderr)
	}

	left.start(t)
	c.waitReady(left, "")
	c.admin.Close() // it has seen the former epoch
	c.admin = c.client()
	admin := c.admin
	eventually(t, 20*time.Second, "a change by the one that is left", func() string {
		if _, err := admin.CreateToken(ctx(t), wire.CreateToken{Principal: "admin"}); err != nil {
			return err.Error()
		}
		return ""
	})
	if _, err := admin.Revoke(ctx(t), "leaked", wire.Revoke{Reason: lifecycle.KeyCompromise}); err != nil {
		t.Errorf("revoke before keys sign: %v", err)
	}
	c.mustSign(left, "session") // its owner has allowed it
	for key, want := range map[string]string{"session": wire.Good, "ci": wire.Indeterminate, "leaked": wire.Revoked} {
		eventually(t, 10*time.Second, "the status of "+key+" is "+want, func() string { return c.statusOf(left, key, want) })
	}
	c.mustRefuse(left, "ci", "confirm-recovery")
	if _, err := admin.ConfirmRecovery(ctx(t), wire.ConfirmRecovery{Comment: "looked at the tickets"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, 20*time.Second, "signatures", func() string {
		if _, err := c.sign(left, "ci", "after"); err != nil {
			return err.Error()
		}
		return ""
	})

	back.start(t)
	lost.start(t) // together they are the old majority
	for _, n := range []*node{back, lost} {
		if code := n.wait(t, 30*time.Second); code != fsm.ExitUntrusted || !strings.Contains(n.Tail(10), "chancery node rebuild") {
			t.Errorf("%s, a node of the former epoch, ended with %d\n%s", n.name, code, n.Tail(10))
		}
	}
	must(t, nil, "node", "rebuild", "--config", back.config)
	back.start(t)
	env := []string{"CHANCERY_ADDRS=" + left.api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	must(t, env, "node", "quarantine", "n2", "--release")
	c.waitReady(back, "?for=sign")
	c.mustRefuse(back, "leaked", "was revoked")

	// The other one has lost its disk, and takes its place and its vote again.
	if err := os.Rename(lost.data(), filepath.Join(lost.dir, "lost")); err != nil {
		t.Fatal(err)
	}
	token := filepath.Join(lost.dir, "token")
	must(t, env, "node", "token", "--adopt", "n3", "--voter", "--out", token)
	lost.must("join", "--adopt", "--config", lost.config, "--token-file", token)
	plugIn(t, lost)
	lost.start(t)
	eventually(t, 30*time.Second, "n3 votes again", func() string {
		if r := run(t, env, "node", "show", "n3"); !strings.Contains(r.stdout, "voter, signer") {
			return r.stdout + r.stderr
		}
		return ""
	})
	c.mustSign(lost, "ci")
	c.checkHardened(left)
}

// TestRecoverAfterPowerCut: all nodes stop at once. Nothing can have been revoked without the
// one that is left, so its keys sign at once.
func TestRecoverAfterPowerCut(t *testing.T) {
	t.Parallel()
	random := seeded(t)
	c := startCluster(t, 3)
	c.createKey("ci", "")
	left := c.nodes[0]
	c.mustSign(left, "ci")
	kid := string(instance(c, "ci", 1, left).KID)
	var ends time.Time
	eventually(t, 30*time.Second, "a lease that was noted just now", func() string {
		b, err := os.ReadFile(left.data("complete"))
		if err != nil {
			return err.Error()
		}
		var before, fenced int64
		if _, err := fmt.Sscan(string(b), &before, &fenced); err != nil {
			return err.Error()
		}
		if ends = time.UnixMilli(fenced); time.Until(ends) < 2*time.Second {
			return "it ends at " + ends.String()
		}
		return ""
	})
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	stopped := time.Now()
	left.Kill()
	serial := announceCertificate(t, left, kid)
	recover := func(at time.Time, more ...string) []string {
		return append([]string{"recover", "--config", left.config, "--gone", "n2,n3", "--others-stopped", at.UTC().Format("2006-01-02T15:04:05.000Z")}, more...)
	}
	if r := run(t, nil, recover(ends.Add(10*time.Second), "--plan")...); r.code != 0 || !strings.Contains(r.stdout, "none signs") ||
		!strings.Contains(r.stdout, "certificate "+serial+" of web-01") {
		t.Errorf("others that went on: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	damaged := c.nodes[1]
	flipEntry(t, damaged.data("raft", "log.db"), random)
	if r := run(t, nil, "recover", "--config", damaged.config, "--gone", "n1,n3", "--plan"); r.code == 0 || !strings.Contains(r.stderr, "raft log") {
		t.Errorf("from a damaged log: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	r := ended{code: -1} // killed at every step, it can be repeated
	for after := 5 * time.Millisecond; r.code == -1; after += after / 2 {
		r = killedAfter(t, after, recover(stopped, "--sign-as", c.path("admin", "admin.key"))...)
	}
	if r.code != 0 || !strings.Contains(r.stdout, "sign as soon as the node runs") || !strings.Contains(r.stdout, "certificates that were revoked after that time") {
		t.Fatalf("stopped at %s: %d\n%s%s", stopped, r.code, r.stdout, r.stderr)
	}
	left.start(t)
	c.admin.Close()
	c.admin = c.client()
	c.mustSign(left, "ci")
}

// TestRecoverWithDamagedLog: the log of the node that is left ends early, and the other one that
// is there is damaged. What that one withdrew counts, and it does not count as a voter.
func TestRecoverWithDamagedLog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for _, key := range []string{"ci", "leaked", "stolen"} {
		c.createKey(key, "")
	}
	left, damaged, lost := c.nodes[0], c.nodes[1], c.nodes[2]
	left.stop(t)
	revoke := func(key string) {
		t.Helper()
		if _, err := c.admin.Revoke(ctx(t), key, wire.Revoke{Reason: lifecycle.KeyCompromise}); err != nil {
			t.Fatal(err)
		}
	}
	revoke("leaked")
	between, err := c.admin.AddPrincipal(ctx(t), wire.AddPrincipal{Name: "carol", Kind: lifecycle.Person, Roles: []string{"auditor:*"}})
	if err != nil {
		t.Fatal(err)
	}
	revoke("stolen")
	lost.Kill()
	damaged.stop(t)
	inFile(t, damaged.data("raft", "log.db"), func(tx *bbolt.Tx) error {
		logs, index := tx.Bucket([]byte("logs")), endian.BigEndian.AppendUint64(nil, between.Committed.Index)
		entry := bytes.Clone(logs.Get(index))
		entry[bytes.Index(entry, []byte("carol"))] ^= 1
		return logs.Put(index, entry)
	})
	if r := run(t, nil, "recover", "--config", damaged.config, "--gone", "n1,n3", "--plan"); r.code == 0 || !strings.Contains(r.stderr, "--evidence "+damaged.data()) {
		t.Errorf("from the damaged log: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	recover := func(how string, value ...string) string {
		return must(t, nil, append([]string{"recover", "--config", left.config, "--gone", "n2,n3", "--evidence", damaged.data(), how}, value...)...).stdout
	}
	for _, said := range []string{recover("--plan"), recover("--sign-as", c.path("admin", "admin.key"))} {
		if !strings.Contains(said, "the log of n2, which is damaged") || !strings.Contains(said, "entries before that are lost: 1") ||
			!regexp.MustCompile(`withdrawn again: +2\n(reapplied: .*, at .*\n){2}`).MatchString(said) || !strings.Contains(said, "none signs until an admin confirms") {
			t.Errorf("it says\n%s", said)
		}
	}
	left.start(t)
	c.admin.Close()
	c.admin = c.client()
	eventually(t, 20*time.Second, "the confirmation", func() string {
		if _, err := c.admin.ConfirmRecovery(ctx(t), wire.ConfirmRecovery{Comment: "looked at the tickets"}); err != nil {
			return err.Error()
		}
		return ""
	})
	c.mustSign(left, "ci")
	c.mustRefuse(left, "leaked", "was revoked")
	c.mustRefuse(left, "stolen", "was revoked")
}

// killedAfter runs the program, and kills it if it has not ended by then.
func killedAfter(t *testing.T, d time.Duration, args ...string) ended {
	t.Helper()
	cmd := exec.Command(binary(t), args...)
	return finish(t, cmd, nil, func() error {
		if err := cmd.Start(); err != nil {
			return err
		}
		timer := time.AfterFunc(d, func() { _ = cmd.Process.Kill() }) // it may have ended
		defer timer.Stop()
		return cmd.Wait()
	})
}

// announceCertificate writes into the journal of a stopped node that it signs a certificate,
// which its log then does not know. It returns the serial number.
func announceCertificate(t *testing.T, n *node, kid string) string {
	t.Helper()
	serial := "01" + strings.Repeat("4a", 19)
	j, err := audit.Open(n.data("audit"), audit.Options{Node: n.name})
	if err == nil {
		_, err = j.AppendBatch(ctx(t), []audit.Record{{Kind: audit.SignIntent, Allowed: true, Principal: "web-01", Key: "ci", Version: 1, KID: kid,
			Digest: strings.Repeat("07", 32), Detail: audit.CertificateDetail(serial, time.Now().Add(time.Hour), "")}})
		err = errors.Join(err, j.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return serial
}
