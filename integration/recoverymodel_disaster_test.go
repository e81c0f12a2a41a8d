//go:build extended

package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A disaster keeps an old state, calls withdraw, falls back to that state and recovers.
type disaster struct {
	name      string
	everyKind bool // withdraw takes every kind of step instead of a sample
	run       func(m *recoveryModel, withdraw func())
}

// basicDisasters make up the short run. Three of them share their withdrawals to save time.
var basicDisasters = []disaster{
	{"rollback, power loss and restore", true, func(m *recoveryModel, withdraw func()) {
		restoreBackup((*recoveryModel).withdrawalFiles, 1)(m, func() { m.losePower(func() { m.rollBackDisk(withdraw) }) })
	}},
	{"recover with a disk", false, recoverQuorum((*recoveryModel).lostDisk)},
}

var furtherDisasters = []disaster{
	{"restore with a disk", true, restoreBackup((*recoveryModel).lostDisk, 1)},
	{"restore twice", false, restoreBackup((*recoveryModel).withdrawalFiles, 2)},
	{"recover with files", true, recoverQuorum((*recoveryModel).withdrawalFiles)},
	{"disk rollback", false, (*recoveryModel).rollBackDisk},
	{"undetected rollback", true, (*recoveryModel).rollBackDiskAndGuard},
	{"power loss", false, (*recoveryModel).losePower},
}

// An evidenceSource stops the cluster and returns a directory that records every withdrawal.
type evidenceSource func(*recoveryModel) string

func (m *recoveryModel) withdrawalFiles() string {
	last := m.createToken("prober").ID
	m.acknowledged(m.admin.RevokeToken(ctx(m.t), last))
	m.retry("the last withdrawal is backed up", func() error { return expect("in a file", strings.Contains(m.readEvidence(), last), true) })
	m.killAll()
	dir := m.path(m.newName("evidence"))
	copyDisk(m.t, m.path("backups"), dir)
	return dir
}

func (m *recoveryModel) lostDisk() string {
	n := choose(m, m.running()...)
	m.catchUp(n)
	m.killAll()
	// Recovery also reads the backup directory, which would hide what the disk fails to provide.
	m.noError(errors.Join(os.Rename(m.path("backups"), m.path(m.newName("backups"))), os.Mkdir(m.path("backups"), 0o700)))
	dir := m.t.TempDir()
	copyDisk(m.t, n.data(), filepath.Join(dir, n.name))
	return dir
}

// readEvidence concatenates the statements of all withdrawal files.
func (m *recoveryModel) readEvidence() string {
	files, err := filepath.Glob(m.path("backups*", "withdrawals-*.age"))
	m.noError(err)
	var all strings.Builder
	for _, name := range files {
		_, r, err := backup.Decrypt(name, bytes.NewReader(m.readFile(m.path("backup.key"))))
		m.noError(err)
		var file struct{ Statement string }
		m.noError(errors.Join(json.NewDecoder(r).Decode(&file), r.Close()))
		all.WriteString(file.Statement)
	}
	return all.String()
}

func restoreBackup(collect evidenceSource, times int) func(*recoveryModel, func()) {
	return func(m *recoveryModel, withdraw func()) {
		var written struct{ File string }
		m.noError(json.Unmarshal([]byte(must(m.t, nil, "backup", "now", "--config", choose(m, m.nodes...).config, "-o", "json").stdout), &written))
		state, ca := m.writeFile("state.age", m.readFile(written.File)), m.writeFile("old-ca.pem", m.readFile(m.path("ca.pem")))
		fork := m.tick()
		withdraw()
		evidence := collect(m)
		for i := range times {
			if i > 0 {
				m.awaitHealthy()
				m.verify(m.survivor)
				m.killAll()
			}
			m.loseDisk(m.survivor)
			plan := m.runOffline("restore", state, "--ca", ca, "--evidence", evidence)
			plugIn(m.t, m.survivor)
			m.resume(fork, plan)
		}
	}
}

func recoverQuorum(collect evidenceSource) func(*recoveryModel, func()) {
	return func(m *recoveryModel, withdraw func()) {
		members, err := m.admin.Nodes(ctx(m.t))
		m.noError(err)
		var gone []string
		for _, n := range members.Items {
			if n.Name != m.survivor.name && n.Status != lifecycle.Removed {
				gone = append(gone, n.Name)
			}
		}
		m.takeDown(m.survivor)
		fork := m.tick()
		withdraw()
		m.resume(fork, m.runOffline("recover", "--gone", strings.Join(gone, ","), "--evidence", collect(m)))
	}
}

func (m *recoveryModel) runOffline(args ...string) (plan string) {
	plan = m.survivor.must(append(args, "--config", m.survivor.config, "--identity", m.path("backup.key"), "--sign-as", m.path("admin", "admin.key"))...).stdout
	m.logf("%s:\n%s", args[0], plan)
	return plan
}

// resume follows the runbook from the survivor's start until all nodes have rejoined.
func (m *recoveryModel) resume(fork int, plan string) {
	m.lost = append(m.lost, [2]int{fork, m.tick()})
	m.survivor.start(m.t)
	m.reconnect(m.survivor)
	m.catchUp(m.survivor)
	m.verifyUnconfirmed(m.survivor)
	m.followPlan(fork, plan)
	m.acknowledged(m.admin.ConfirmRecovery(ctx(m.t), wire.ConfirmRecovery{Comment: "followed the plan"}))
	m.logf("confirmed")
	for _, n := range m.others(m.survivor) {
		m.loseDisk(n)
		token := m.path(m.newName("join"))
		m.cli("node", "token", "--adopt", n.name, "--voter", "--out", token, bypassApproval)
		n.must("join", "--adopt", "--config", n.config, "--token-file", token)
		plugIn(m.t, n)
		n.start(m.t)
		m.rejoins[n]++
	}
	for _, n := range m.nodes {
		m.retry(n.name+" has rejoined", func() error {
			row, err := m.admin.Node(ctx(m.t), n.name)
			if err != nil {
				return err
			}
			return errors.Join(expect("voter", slices.Contains(row.Roles, "voter"), true), expect("key pairs to adopt", row.ToTakeOver, 0))
		})
	}
	m.reconnect(m.nodes...)
}

// rollBackDisk leaves a majority that lacks the withdrawals: one node missed them, and another
// returns to an old disk image.
func (m *recoveryModel) rollBackDisk(withdraw func()) {
	away, old := m.others(m.survivor)[0], m.others(m.survivor)[1]
	m.takeDown(away)
	image := m.diskImage(old)
	withdraw()
	// A certificate revocation opens no fence, so the guard has to notice it by itself.
	var last *modelCertificate
	m.add(func(m *recoveryModel, s *trustSubject) { last = m.issueCertificate(s, sharedIssuer) })
	index := last.revoke(lifecycle.Superseded).Committed.Index
	m.awaitEffects(old)
	m.retry("the guard covers the last withdrawal", func() error {
		b, err := guard.File{Dir: m.path("guards"), Name: old.name}.Load(ctx(m.t))
		if err != nil {
			return err
		}
		r, err := guard.Decode(b)
		if err == nil && r.Index < index {
			return fmt.Errorf("the guard is at entry %d, want %d", r.Index, index)
		}
		return err
	})
	m.killAll()
	m.returnToImage(old, image)

	logged := len(away.Text())
	old.start(m.t)
	away.start(m.t)
	m.retry("an election fails", func() error {
		return expect("a vote was refused", strings.Contains(away.Text()[logged:], "does not vote"), true)
	})
	m.survivor.start(m.t)
	m.reconnect(m.nodes...)
	m.catchUp(old)
	m.verify(old)
}

// rollBackDiskAndGuard lets the majority that lacks the withdrawals elect a leader. The operator
// then reapplies them from the only node that still has them.
func (m *recoveryModel) rollBackDiskAndGuard(withdraw func()) {
	away, old := m.others(m.survivor)[0], m.others(m.survivor)[1]
	m.takeDown(away)
	file := guard.File{Dir: m.path("guards"), Name: old.name}
	record, err := file.Load(ctx(m.t))
	m.noError(err)
	image, fork, recorded := m.diskImage(old), m.tick(), len(m.subjects)
	withdraw()
	m.awaitEffects(m.survivor)
	before, err := m.admin.Status(ctx(m.t), client.At(m.survivor.api))
	m.noError(err)
	m.killAll()
	m.returnToImage(old, image)
	m.noError(file.Save(ctx(m.t), record))
	m.lost = append(m.lost, [2]int{fork, m.tick()})

	old.start(m.t)
	away.start(m.t)
	m.reconnect(old, away)
	m.passTerm(before.Term) // otherwise the survivor can win an election, and nothing is lost
	m.survivor.start(m.t)
	m.retry("status reports the lost entries", func() error {
		s, err := m.admin.Status(ctx(m.t))
		if err != nil {
			return err
		}
		return expect("entries_lost", slices.ContainsFunc(s.Problems, func(p wire.Problem) bool { return p.Code == "entries_lost" }), true)
	})
	r := run(m.t, m.cliEnv, "node", "reapply", m.survivor.name, "--yes")
	m.logf("reapply:\n%s%s", r.stdout, r.stderr)
	m.survivor.stop(m.t)
	rebuild := []string{"node", "rebuild", "--config", m.survivor.config}
	if strings.Contains(r.stderr, "--discard-lost-entries") { // items are left for review
		rebuild = append(rebuild, "--discard-lost-entries")
	}
	m.survivor.must(rebuild...)
	m.survivor.start(m.t)
	m.reconnect(m.nodes...)
	m.awaitHealthy()
	m.cli("node", "promote", m.survivor.name, bypassApproval) // a rebuild costs the node its vote
	m.followPlan(fork, r.stdout+r.stderr)

	// Before it issues again, a rebuilt node revokes the unrecorded certificates that it signed
	// since its last start. Revoking them for compromise gives one result either way.
	m.issue(m.survivor, sharedIssuer, m.certificateRequest("server", "rebuilt.corp.test"))
	for _, s := range m.subjects[recorded:] {
		if s.signedBy == m.survivor.name {
			s.revokeIfValid()
			s.steps, s.taken = nil, nil
		}
	}
	m.awaitEffects(m.survivor)
}

// passTerm has the running nodes commit an entry in a Raft term after the given one.
func (m *recoveryModel) passTerm(term uint64) {
	for {
		leader := m.leader()
		s, err := m.admin.Status(ctx(m.t), client.At(leader.api))
		m.noError(err)
		if s.Term > term {
			m.createToken("prober")
			return
		}
		leader.stop(m.t)
		leader.start(m.t)
	}
}

func (m *recoveryModel) returnToImage(n *node, image string) {
	m.loseDisk(n)
	m.noError(os.Rename(image, n.data()))
	plugIn(m.t, n)
}

// losePower discards what the nodes wrote to their state files, which they do not sync, and
// starts one node without a quorum.
func (m *recoveryModel) losePower(withdraw func()) {
	images := map[*node]string{}
	for _, n := range m.nodes {
		images[n] = m.diskImage(n)
	}
	withdraw()
	m.awaitEffects(m.survivor)
	m.killAll()
	for n, image := range images {
		_, marker, _ := bytes.Cut(m.readFile(n.data("boot")), []byte(" "))
		m.noError(errors.Join(os.WriteFile(n.data("boot"), append([]byte("previous-boot "), marker...), 0o600),
			os.RemoveAll(n.data("state")), os.Rename(filepath.Join(image, "state"), n.data("state"))))
	}
	m.survivor.start(m.t)
	m.withoutQuorum = true
	m.verify(m.survivor)
	m.withoutQuorum = false
	for _, n := range m.others(m.survivor) {
		n.start(m.t)
	}
}

func (m *recoveryModel) diskImage(n *node) string {
	image := m.path(m.newName("image"))
	n.Signal(syscall.SIGSTOP)
	defer n.Signal(syscall.SIGCONT)
	var status syscall.WaitStatus
	_, err := syscall.Wait4(n.PID(), &status, syscall.WUNTRACED, nil) // until all threads have stopped
	m.noError(err)
	copyDisk(m.t, n.data(), image)
	return image
}

// loseDisk moves the data directory to where plugIn finds the key store, which stands for the HSM.
func (m *recoveryModel) loseDisk(n *node) {
	lost := filepath.Join(n.dir, "lost")
	m.noError(errors.Join(os.RemoveAll(lost), os.Rename(n.data(), lost)))
	for _, h := range m.crls {
		delete(h.served, n)
	}
}

func (m *recoveryModel) takeDown(n *node) {
	n.stop(m.t)
	m.reconnect(m.running()...)
}

func (m *recoveryModel) killAll() {
	for _, n := range slices.Concat(m.nodes, m.retired) {
		n.Kill()
	}
}

// catchUp waits until n has applied every acknowledged change.
func (m *recoveryModel) catchUp(n *node) {
	m.retry(n.name+" catches up", func() error {
		_, err := m.admin.Cluster(ctx(m.t), client.At(n.api), client.Consistency(wire.Linearizable))
		return err
	})
}
