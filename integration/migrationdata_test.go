//go:build upgrade

package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// The key that must keep signing, and the certificate that must stay good.
const (
	keptKey         = "kept"
	keptCertificate = "kept.pem"
)

// releaseLab is a cluster of three voters whose data a release has written. It controls the
// release's nodes only with the release's own CLI, because today's SDK does not support all of them.
//
// The data contains the nodes' addresses, so only one image can run at a time.
type releaseLab struct {
	*lab
	release release
	old     string       // the release's program
	written acknowledged // by the running cluster

	stopped image // stopped cleanly
	killed  image // killed right after a write; it has a backup and signed_changes=required if the release does
	unequal image // the leader has uncommitted entries, and one follower lacks committed ones

	backedUp acknowledged // what a restore from the backup directory in killed must bring back
}

// acknowledged lists the writes that a cluster has confirmed.
type acknowledged struct {
	keys                []string
	revokedKeys         []string
	revokedCertificates []string // files in the lab's directory
	signedChanges       bool
}

func (a acknowledged) clone() acknowledged {
	a.keys = slices.Clone(a.keys)
	a.revokedKeys = slices.Clone(a.revokedKeys)
	a.revokedCertificates = slices.Clone(a.revokedCertificates)
	return a
}

// image is a copy of the lab's directory from a time when no node ran.
type image struct {
	dir     string
	written acknowledged
	leader  *node // the last one
}

// createReleaseData runs a cluster of the release, and takes its images.
func createReleaseData(t *testing.T, r release) *releaseLab {
	old := releaseBinary(t, r.commit)
	c := &releaseLab{lab: &lab{t: t, dir: filepath.Join(t.TempDir(), "lab"), program: old}, release: r, old: old}
	if err := os.Mkdir(c.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.end)
	c.foundWithRelease()
	c.fill()
	c.unequal = c.createUnequalTails()

	c.startRelease()
	c.mustOld(c.nodes[1:2], "snapshot", "save", c.path("n2.snap")) // n2 now starts from a snapshot
	c.createOldKey("before-stop")
	leader := c.oldLeader()
	for _, n := range c.nodes {
		n.stop(t)
	}
	c.stopped = c.saveImage(leader)

	if r.format >= command.Format4 {
		addBackupDir(t, c.nodes[0], c.path("backups"))
	}
	c.startRelease()
	if r.format >= command.Format5 {
		c.mustOld(c.nodes, "cluster", "set", "signed_changes=required")
		c.written.signedChanges = true
	}
	if r.format >= command.Format4 {
		c.backUpAndRevoke()
	}
	leader = c.oldLeader()
	c.createOldKey("before-kill")
	c.killAll()
	c.killed = c.saveImage(leader)
	return c
}

// cliEnv is the admin's environment. The CLI stores the last log position in its configuration
// directory, which must therefore be part of an image.
func (c *releaseLab) cliEnv(nodes ...*node) []string {
	return append(c.adminEnvFor(nodes...), "CHANCERY_CONFIG_DIR="+c.path("cli"))
}

// runOld runs the release's CLI against nodes.
func (c *releaseLab) runOld(nodes []*node, args ...string) ended {
	c.t.Helper()
	cmd := exec.Command(c.old, args...)
	return finish(c.t, cmd, c.cliEnv(nodes...), cmd.Run)
}

func (c *releaseLab) mustOld(nodes []*node, args ...string) ended {
	c.t.Helper()
	r := c.runOld(nodes, args...)
	if r.code != 0 {
		c.t.Fatalf("chancery %s of release %s: exit %d\n%s%s", strings.Join(args, " "), c.release.commit, r.code, r.stdout, r.stderr)
	}
	return r
}

// awaitOld repeats a command of the release until it succeeds. Early releases return from some
// changes before the nodes have acted on them.
func (c *releaseLab) awaitOld(nodes []*node, args ...string) {
	c.t.Helper()
	eventually(c.t, patience, strings.Join(args, " "), func() string {
		if r := c.runOld(nodes, args...); r.code != 0 {
			return fmt.Sprintf("exit %d: %s", r.code, r.stderr)
		}
		return ""
	})
}

func (c *releaseLab) foundWithRelease() {
	c.found(c.layOut())
	for len(c.nodes) < 3 {
		members := slices.Clone(c.nodes)
		n := c.layOut()
		token := filepath.Join(n.dir, "join-token")
		c.mustOld(members, "node", "token", "--out", token)
		n.must("join", "--config", n.config, "--token-file", token)
		n.start(c.t)
		c.waitReady(n, "")
		c.writeBundle()
		c.mustOld(members, "node", "promote", n.name, "--voter", "--signer")
	}
	for _, n := range c.nodes {
		c.waitReady(n, "?for=sign")
	}
	if format := c.oldStatus().Format.Current; format != c.release.format {
		c.t.Fatalf("release %s has created a cluster of format %d, want %d", c.release.commit, format, c.release.format)
	}
}

// fill creates keys and certificates, and revokes some of them.
func (c *releaseLab) fill() {
	c.mustOld(c.nodes, "cluster", "set", "checkpoint_every=1s")
	if err := os.WriteFile(c.path("message"), []byte("signed by the release\n"), 0o600); err != nil {
		c.t.Fatal(err)
	}
	for _, key := range []string{keptKey, "leaked", "leaked-while-away", "leaked-after-backup", "leaked-after-migration"} {
		c.mustOld(c.nodes, "key", "create", key, "--purpose", "artifact", "--owner", "lab@example.test", "--reason", "migration test")
		c.written.keys = append(c.written.keys, key)
	}
	for _, n := range c.nodes {
		c.signWithRelease(n, keptKey)
	}
	c.mustOld(c.nodes, "issuer", "create", "corp", "--node", "n1", "--owner", "pki@example.test", "--reason", "migration test")
	for _, file := range []string{keptCertificate, "stolen.pem", "stolen-after-backup.pem"} {
		name := strings.TrimSuffix(file, ".pem")
		c.awaitOld(c.nodes[:1], "cert", "issue", "--issuer", "corp", "--dns", name+".corp.test", "--ttl", "30d", "--out", c.path(file), "--key-out", c.path(name+".key"))
	}
	c.revokeOldKey(c.nodes, "leaked")
	c.revokeOldCertificate("stolen.pem")
}

// signatureFile contains the last signature that n created while it ran the release.
func (c *releaseLab) signatureFile(n *node, key string) string {
	return filepath.Join(n.dir, key+".sig")
}

func (c *releaseLab) signWithRelease(n *node, key string) {
	c.t.Helper()
	c.awaitOld([]*node{n}, "sign", key, "--in", c.path("message"), "--out", c.signatureFile(n, key))
}

// createOldKey returns as soon as the key is committed.
func (c *releaseLab) createOldKey(key string) {
	c.t.Helper()
	c.mustOld(c.running(), "key", "create", key, "--purpose", "artifact", "--owner", "lab@example.test", "--reason", "migration test", "--no-wait")
	c.written.keys = append(c.written.keys, key)
}

func (c *releaseLab) revokeOldKey(nodes []*node, key string) {
	c.t.Helper()
	c.mustOld(nodes, "key", "revoke", key, "--reason", "keyCompromise", "--wait", "committed")
	c.written.revokedKeys = append(c.written.revokedKeys, key)
}

func (c *releaseLab) revokeOldCertificate(file string) {
	c.t.Helper()
	c.mustOld(c.nodes, "cert", "revoke", c.path(file), "--reason", "keyCompromise")
	c.written.revokedCertificates = append(c.written.revokedCertificates, file)
}

// releaseStatus has the fields of the status that every release reports.
type releaseStatus struct {
	Leader string `json:"leader"`
	Format struct {
		Current uint64 `json:"current"`
	} `json:"format"`
}

func (c *releaseLab) oldStatus() (s releaseStatus) {
	c.t.Helper()
	r := c.mustOld(c.running(), "status", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &s); err != nil {
		c.t.Fatalf("status: %v\n%s", err, r.stdout)
	}
	return s
}

func (c *releaseLab) oldLeader() (leader *node) {
	c.t.Helper()
	eventually(c.t, patience, "a leader", func() string {
		name := c.oldStatus().Leader
		for _, n := range c.running() {
			if n.name == name {
				leader = n
				return ""
			}
		}
		return fmt.Sprintf("the leader is %q", name)
	})
	return leader
}

// backUpAndRevoke waits for a backup, and then for the files that record two later revocations.
func (c *releaseLab) backUpAndRevoke() {
	recipient := c.mustOld(c.nodes, "backup", "create-key", c.path("backup.key"), "-o", "name").stdout
	c.mustOld(c.nodes, "cluster", "set", fmt.Sprintf(`backup={"every": "6h", "keep": "14d", "recipients": [%q]}`, strings.TrimSpace(recipient)))
	c.awaitBackupGrowth("state-*.age", 0)
	for _, revoke := range []func(){
		func() { c.revokeOldCertificate("stolen-after-backup.pem") },
		func() { c.revokeOldKey(c.nodes, "leaked-after-backup") },
	} {
		before := c.backupSize("withdrawals-*.age")
		revoke()
		c.awaitBackupGrowth("withdrawals-*.age", before)
	}
	c.backedUp = c.written.clone()
}

func (c *releaseLab) backupFiles(pattern string) []string {
	files, err := filepath.Glob(c.path("backups", pattern))
	if err != nil {
		c.t.Fatal(err)
	}
	return files
}

// backupSize returns the total size of the files that match pattern.
func (c *releaseLab) backupSize(pattern string) (size int64) {
	for _, file := range c.backupFiles(pattern) {
		if info, err := os.Stat(file); err == nil { // the node may be replacing the file
			size += info.Size()
		}
	}
	return size
}

func (c *releaseLab) awaitBackupGrowth(pattern string, before int64) {
	c.t.Helper()
	eventually(c.t, patience, "the node writes to "+pattern, func() string {
		if size := c.backupSize(pattern); size <= before {
			return fmt.Sprintf("the files have %d bytes, and had %d", size, before)
		}
		return ""
	})
}

// createUnequalTails lets one follower miss acknowledged writes. It then freezes the other follower,
// so that the leader stores entries that it cannot commit.
func (c *releaseLab) createUnequalTails() image {
	c.mustOld(c.nodes, "token", "create", "admin", "--out", c.path("admin.token"))
	token, err := os.ReadFile(c.path("admin.token"))
	if err != nil {
		c.t.Fatal(err)
	}
	for attempt := range 5 {
		leader := c.oldLeader()
		behind, current := c.others(leader)[0], c.others(leader)[1]
		behind.Kill()
		c.createOldKey(fmt.Sprint("missed-", attempt))
		if attempt == 0 {
			c.revokeOldKey(c.running(), "leaked-while-away")
		}
		web := c.bare()
		web.Timeout = time.Second
		current.Signal(syscall.SIGSTOP)
		key := map[string]string{"name": fmt.Sprint("unacknowledged-", attempt), "purpose": "artifact", "alg": "ES256", "owner": "lab@example.test", "business_reason": "migration test"}
		outcome := exchange(web, leader, strings.TrimSpace(string(token)), http.MethodPost, wire.PathKeys, key, nil)
		c.killAll()
		ends := []uint64{lastLogIndex(c.t, behind), lastLogIndex(c.t, current), lastLogIndex(c.t, leader)}
		if ends[0] < ends[1] && ends[1] < ends[2] {
			return c.saveImage(leader)
		}
		c.t.Logf("the logs end at %v, because the leader stepped down too early (%v)", ends, outcome)
		c.startRelease()
	}
	c.t.Fatal("the leader never stored an uncommitted entry")
	return image{}
}

// lastLogIndex reads a copy of a stopped node's Raft log, because opening a log writes to it.
func lastLogIndex(t *testing.T, n *node) uint64 {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "raft")
	copyDisk(t, n.data("raft"), dir)
	logs, err := cluster.OpenLogStore(filepath.Join(dir, "log.db"), cluster.LogStoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close()
	last, err := logs.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	return last
}

func (c *releaseLab) running() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.Alive() })
}

func (c *releaseLab) killAll() {
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(n.Kill)
	}
	wg.Wait()
}

// startRelease starts all nodes with the release's program, and waits until they can sign.
func (c *releaseLab) startRelease() {
	c.t.Helper()
	c.startAs(c.old, c.nodes...)
	for _, n := range c.nodes {
		c.waitReady(n, "?for=sign")
	}
}

func (c *releaseLab) startAs(program string, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		n.program = program
		n.start(c.t)
	}
}

func (c *releaseLab) saveImage(leader *node) image {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), "image")
	copyDisk(c.t, c.dir, dir)
	return image{dir: dir, written: c.written.clone(), leader: leader}
}

// withImage runs a subtest on a copy of the image, with no node started and empty logs.
func (c *releaseLab) withImage(name string, from image, test func(t *testing.T)) {
	parent := c.t
	parent.Run(name, func(t *testing.T) {
		c.t = t
		t.Cleanup(func() {
			c.end()
			c.t = parent
		})
		if err := os.RemoveAll(c.dir); err != nil {
			t.Fatal(err)
		}
		copyDisk(t, from.dir, c.dir)
		for _, n := range c.nodes {
			if err := os.Remove(n.Log); err != nil {
				t.Fatal(err)
			}
		}
		c.written = from.written.clone()
		c.admin.Close() // it has seen later log positions
		c.admin = c.client()
		test(t)
	})
}
