package health_test

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ruleCase changes a healthy world. Then the first finding with the code must match want, or there
// must be none if want is nil.
type ruleCase struct {
	code   health.Code
	want   *finding
	change func(*world)
}

type finding struct {
	critical bool
	topic    health.Topic
	subject  string
	text     string // part of the message or hint
}

func warns(topic health.Topic, subject, text string) *finding {
	return &finding{false, topic, subject, text}
}

func critical(topic health.Topic, subject, text string) *finding {
	return &finding{true, topic, subject, text}
}

const (
	cluster      = health.AboutCluster
	key          = health.AboutKey
	issuer       = health.AboutIssuer
	certificates = health.AboutCertificates
	principals   = health.AboutPrincipals
)

func TestRules(t *testing.T) {
	for _, c := range ruleCases {
		t.Run(string(c.code), func(t *testing.T) {
			w := newWorld(t)
			if found := w.input().Findings(); len(found) != 1 || found[0].Code != "backups_off" {
				t.Fatalf("a cluster that lacks only a kit has the findings %+v", found)
			}
			c.change(w)
			found := w.findings(c.code)
			if (len(found) > 0) != (c.want != nil) {
				t.Fatalf("got %+v, want %+v; all findings: %+v", found, c.want, w.input().Findings())
			}
			if c.want == nil {
				return
			}
			f := found[0]
			if f.Critical != c.want.critical || f.Topic != c.want.topic || f.Subject != c.want.subject || f.Hint == "" || !strings.Contains(f.Message+"\n"+f.Hint, c.want.text) {
				t.Errorf("got %+v, want %+v", f, *c.want)
			}
		})
	}
}

var ruleCases = []ruleCase{
	{"ceremony_due", warns(issuer, "", "without a kit: chancery issuer csr"), externalIssuer([]byte("escrow"))},
	{"ceremony_due", nil, externalIssuer(nil)},
	// Nodes.
	{"node_drained", warns(cluster, "node2", "chancery node resume node2"), func(w *world) {
		w.do(&command.SetNodeStatus{ID: w.nodes[1], Status: lifecycle.Quarantined, Reason: "test", Until: w.Clock().At().Add(lifecycle.Hour)})
	}},
	{"node_quarantined", warns(cluster, "node2", "node2 is quarantined since 20"), func(w *world) { w.quarantine(1) }},
	{"node_given_up", warns(cluster, "node2", "when epoch 2 began"), giveUpNode2},
	{"node_unreachable", nil, giveUpNode2},
	{"node_sealed", warns(cluster, "node2", "signs nothing: sealed"), sealNode2},
	{"node_sealed", nil, func(w *world) { sealNode2(w); w.do(&command.LiftSeal{Node: w.nodes[1], ID: sealID}) }},
	{"node_unreachable", warns(cluster, "node2", "was not heard since n1 started"), func(w *world) { w.down = []int{1} }},
	{"node_unreachable", warns(cluster, "node2", "upgrade and start it"), func(w *world) {
		addrs := lifecycle.Addrs{API: "127.0.0.1:1", Public: "127.0.0.1:2", Node: "127.0.0.1:3"}
		w.do(&command.UpdateNode{ID: w.nodes[1], Addrs: addrs, MaxFormat: command.Format8})
		w.down = []int{1}
	}},
	{"node_unreachable", warns(cluster, "node2", "does not answer since 1970-01-01T00:00:01Z"), func(w *world) {
		w.node2.State, w.node2.HeardAt = "unreachable", time.Unix(1, 0)
	}},
	{"node_unreachable", warns(cluster, "node2", "when the maintenance of node2 is finished"), stopDrainedVoter},
	{"no_spare_voter", warns(cluster, "", "when the maintenance of node2 is finished"), stopDrainedVoter},
	{"link_down", warns(cluster, "node2,node3", "the link between node2 and node3 is down"), func(w *world) {
		w.node2.Network = &health.Network{Links: []health.Link{{Peer: w.nodes[2], State: health.LinkTimeout, Confirmed: true}}}
		w.others.Network = &health.Network{Serving: time.Hour}
	}},
	{"link_flapping", warns(cluster, "node2,node3", "with 4 outages"), func(w *world) {
		w.node2.Network = &health.Network{Links: []health.Link{{Peer: w.nodes[2], State: health.LinkUp, Flaps: 4}}}
	}},
	{"cut_off", warns(cluster, "n1", "use node2"), func(w *world) { w.status.Leader, w.node2.Staleness = "", new(time.Second) }},
	{"disk_full", critical(cluster, "node2", "is full"), func(w *world) { w.node2.DiskFull = true }},
	{"disk_filling", critical(cluster, "node2", "full in 1.0 days"), func(w *world) { w.node2.DiskFullIn = new(day) }},
	{"disk_filling", warns(cluster, "node2", "full in 13.0 days"), func(w *world) { w.node2.DiskFullIn = new(13 * day) }},
	{"disk_filling", nil, func(w *world) { w.node2.DiskFullIn = new(14 * day) }},
	{"disk_slow", warns(cluster, "node2", "a sync takes 1.5s, so its requests are delayed and can time out"), func(w *world) { w.node2.Disk = failingDisk }},
	{"disk_slow", critical(cluster, "node2", "still leads because of a test; if all other voters"), func(w *world) {
		w.promote(1, 2)
		w.node2.Disk, w.status.Leader = failingDisk, w.nodes[1]
	}},
	{"disk_slow", nil, func(w *world) { w.node2.Disk, w.node2.State = failingDisk, "unreachable" }},
	{"no_lease", nil, func(w *world) { w.node2.Disk, w.node2.LeaseUsable = failingDisk, false }},
	{"no_lease", nil, func(w *world) { w.others.Disk, w.node2.LeaseUsable = failingDisk, false }},
	{"no_lease", warns(cluster, "node2", "cannot sign"), func(w *world) { w.others.Disk, w.node2.LeaseUsable = slowDisk, false }},
	{"disk_low", warns(cluster, "node2", "only 39 MiB free"), func(w *world) { w.node2.DiskFree = 39 << 20 }},
	{"disk_low", nil, func(w *world) { w.node2.DiskFree = 256 << 20 }},
	{"disk_low", nil, func(w *world) { w.node2.DiskFree, w.node2.DiskFull = 39<<20, true }},
	{"guard_missing", warns(cluster, "node2", "neither its key store"), func(w *world) { w.node2.Guard = health.GuardUnsupported }},
	{"guard_missing", nil, func(w *world) { w.others.Guard = health.GuardPresent }},
	{"identity_plaintext", warns(cluster, "node2", "has not encrypted its identity"), func(w *world) {
		enableBackups(w)
		w.node2.AwaitsEncryption, w.others.BackupAt = true, 1
	}},
	{"identity_plaintext", nil, func(w *world) { enableBackups(w); w.node2.AwaitsEncryption = true }},
	{"identity_plaintext", nil, func(w *world) { enableBackups(w); w.others.BackupAt = 1 }},
	{"not_voting", critical(cluster, "node2", "its disk is old"), func(w *world) { w.node2.Probation = "its disk is old" }},
	{"not_voting", critical(cluster, "n1", "hint of no_leader"), loseGuards},
	{"no_leader", critical(cluster, "", "choose 2 of those nodes"), loseGuards},
	{"not_voting", critical(cluster, "node2", "so start node3"), func(w *world) {
		w.promote(1, 2)
		w.node2.Probation, w.down, w.status.Leader = "its disk is old", []int{2}, ""
	}},
	{"guard_behind", warns(cluster, "node2", "no room"), func(w *world) { w.node2.GuardTrouble = "no room" }},
	{"backup_failed", warns(cluster, "node2", "no room"), func(w *world) { enableBackups(w); w.node2.BackupTrouble = "no room" }},
	{"backup_failed", nil, func(w *world) { w.node2.BackupTrouble = "no recipients" }},
	{"idp_unreachable", warns(cluster, "github", "no route"), func(w *world) { w.node2.UnreachableIDPs = map[string]string{"github": "no route"} }},
	{"task_failing", warns(cluster, "node2", "keeps failing to sweep"), func(w *world) { w.node2.FailingTasks = map[string]string{"sweep": "refused"} }},
	{"keystore_saturated", warns(cluster, "node2", "faster than it signs"), func(w *world) { w.node2.Saturated = true }},
	{"keystore_slow", critical(cluster, "node2", "takes 3s or more"), func(w *world) {
		w.node2.KeyStoreSpeed = health.KeyStoreSpeed{Signature: 3 * time.Second, Slow: true, Failing: true}
	}},
	{"keystore_failed", critical(cluster, "node2", "token gone"), func(w *world) { w.node2.Keystore = hsm.Health{Why: "token gone"} }},
	{"instances_missing", critical(cluster, "node2", "2 key pairs"), func(w *world) { w.node2.Missing = 2 }},
	{"orphans", warns(cluster, "node2", "2 key pairs"), func(w *world) { w.node2.Orphans = 2 }},
	{"clock_off", critical(cluster, "node2", "off by -9s"), func(w *world) { w.node2.ClockOffset = new(-9 * time.Second) }},
	{"clock_off", nil, func(w *world) { w.node2.ClockOffset = new(5 * time.Second) }},
	{"certificate_expiring", warns(cluster, "node2", "was not renewed"), func(w *world) { w.node2.CertExpiresAt = w.Clock().Now().Add(47 * time.Hour) }},
	{"certificate_expiring", nil, func(w *world) { w.node2.CertExpiresAt = w.Clock().Now().Add(48 * time.Hour) }},
	{"no_lease", warns(cluster, "node2", "no lease (clock rate)"), func(w *world) { w.node2.LeaseUsable, w.node2.LeaseWhy = false, "clock rate" }},
	{"no_lease", warns(cluster, "node2", "catching up, and has 1 of "), func(w *world) {
		w.node2.LeaseUsable, w.node2.CatchingUp, w.node2.AppliedIndex = false, true, 1
	}},
	{"no_lease", nil, func(w *world) { w.node2.LeaseUsable, w.status.Leader = false, "" }},
	{"no_lease", nil, func(w *world) { w.node2.LeaseUsable = false; sealNode2(w) }},
	{"node_keys_pending", warns(cluster, "node2", "cannot sign with ci yet"), func(w *world) { w.activeKey(0) }},
	{"node_keys_pending", nil, func(w *world) { w.activeKey(0, 1) }},

	// Voters.
	{"no_quorum", critical(cluster, "", "start 1 more of node2; if they are lost for good, stop every remaining node, and run on n1: chancery recover --gone node2,node3 --plan"), func(w *world) {
		w.promote(1)
		w.down = []int{1}
	}},
	{"no_leader", critical(cluster, "", "1 of 2 voters answer and 2 are needed: nothing can be changed, and n1, node3 sign until their leases end"), func(w *world) {
		w.promote(1)
		w.down, w.status.Leader = []int{1}, ""
	}},
	{"no_leader", critical(cluster, "", "n1 knows of no leader"), func(w *world) { w.status.Leader = "" }},
	{"no_leader", nil, func(w *world) {
		w.status.Leader, w.status.Self, w.node2.Storage.Lost = "", w.nodes[1], &health.LostEntries{}
	}},
	{"no_spare_voter", warns(cluster, "", "2 voters and needs both"), func(w *world) { w.promote(1) }},
	{"no_spare_voter", warns(cluster, "", "start node3"), func(w *world) { w.promote(1, 2); w.down = []int{2} }},
	{"no_spare_voter", warns(cluster, "", "since the recovery one node has a vote"), func(w *world) { w.beginEpoch(false) }},
	{"no_spare_voter", nil, func(w *world) { w.promote(1, 2) }},
	{"no_spare_voter", nil, func(w *world) { w.promote(1); w.remove(1) }},
	{"timing_too_short", warns(cluster, "node2", "timing=wan"), roundTrip(lifecycle.TimingLocal, 80*time.Millisecond)},
	{"timing_too_short", warns(cluster, "node2", "a nearer node"), roundTrip(lifecycle.TimingWAN, 400*time.Millisecond)},
	{"timing_too_short", nil, roundTrip("", time.Millisecond)},
	{"timing_too_short", nil, roundTrip(lifecycle.TimingWAN, 220*time.Millisecond)},

	// The cluster as a whole.
	{"recovery_unconfirmed", critical(cluster, "", "confirm-recovery"), func(w *world) { w.beginEpoch(true) }},
	{"fence_open", critical(cluster, "corp", "node2 may still sign"), openFence(11 * time.Second)},
	{"fence_open", nil, openFence(10 * time.Second)},
	{"glass_broken", warns(cluster, "corp/1", "asleep"), breakGlass},
	{"glass_broken", nil, func(w *world) { breakGlass(w); w.pass(day) }},
	{"webhook_behind", warns(cluster, "chat", "status 502"), failWebhook(time.Minute)},
	{"webhook_behind", nil, failWebhook(59 * time.Second)},
	{"webhook_skipped", warns(cluster, "chat", "invalid_blocks"), skipMessage(23 * time.Hour)},
	{"webhook_skipped", nil, skipMessage(day)},
	{"credential_expiring", warns(cluster, "", "expires in 29d0h"), clientCertificate(365*day, 29*day)},
	{"credential_expiring", nil, clientCertificate(365*day, 31*day)},
	{"credential_expiring", nil, clientCertificate(7*day, 3*day)},
	{"credential_expiring", warns(principals, "bot", "admin bot expires in 9d0h"), apiTokens(lifecycle.Admin, 21*day, 30*day)},
	{"credential_expiring", nil, apiTokens(lifecycle.Admin, 19*day, 30*day)},
	{"credential_expiring", warns(principals, "bot", "admin bot expired at"), apiTokens(lifecycle.Admin, 31*day, 30*day)},
	{"credential_expiring", nil, apiTokens(lifecycle.Admin, 21*day, 30*day, 90*day)},
	{"credential_expiring", nil, apiTokens(lifecycle.Admin, 23*time.Hour, day)},
	{"credential_expiring", nil, apiTokens(lifecycle.Signer, 21*day, 30*day)},
	{"credential_expiring", nil, func(w *world) {
		apiTokens(lifecycle.Admin, 21*day, 30*day)(w)
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ops", Kind: lifecycle.Person,
			Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, Certs: []string{strings.Repeat("ab", 32)}}})
		w.do(&command.RevokeToken{ID: "bot-token-0"})
	}},
	{"node_tls_missing", warns(cluster, "", "does not exist"), setTLSIssuer("typo", 0)},
	{"node_tls_missing", warns(cluster, "", "missing or expiring on n1, node2"), setTLSIssuer("corp", time.Hour)},
	{"node_tls_missing", nil, setTLSIssuer("corp", time.Minute)},
	{"node_tls_missing", warns(cluster, "", "the settings of issuer root forbid them"), narrowedAboveTLSName("pki.corp.test")},
	{"node_tls_missing", nil, narrowedAboveTLSName("web.corp.test")},
	{"checkpoint_old", warns(cluster, "", "chancery log verify"), func(w *world) {
		w.do(&command.MarkCheckpoint{})
		for range 1001 {
			w.Do(w.t, &command.RevokeToken{ID: "unknown"}) // a refused entry counts too
		}
	}},
	{"checkpoint_old", nil, func(w *world) { w.do(&command.MarkCheckpoint{}) }},

	// Logs, journals and backups.
	{"audit_journal_failed", critical(cluster, "node2", "I/O error"), func(w *world) { w.node2.Storage.AuditError = "I/O error" }},
	{"audit_journal_damaged", warns(cluster, "node2", "segment 7"), func(w *world) { w.node2.Storage.AuditDamage = "segment 7" }},
	{"audit_retention_blocked", warns(cluster, "node2", "no backup"), func(w *world) { w.node2.Storage.AuditRetentionBlocked = "no backup" }},
	{"audit_records_lost", warns(cluster, "node2", "chancery audit acknowledge node2"), func(w *world) {
		report := command.ReportTally{Node: w.nodes[1], Seq: 7, Hash: make([]byte, 32), At: w.Clock().At()}
		restart := report
		restart.Seq, restart.Anew = 1, true
		w.do(&report, &restart)
	}},
	{"archive_file_unavailable", warns(cluster, "node2", "a file is missing"), func(w *world) { w.node2.Storage.ArchiveProblem = "a file is missing" }},
	{"certificate_retention_blocked", warns(cluster, "", "3 archive files"), func(w *world) { w.node2.Storage.ArchiveOverdue = 3 }},
	{"backups_local", warns(cluster, "", "left the nodes"), backupsAt(health.BackupsLocal, health.BackupsLocal)},
	{"backups_local", warns(cluster, "", "left the nodes"), backupsAt("", "")},
	{"backups_local", nil, backupsAt(health.BackupsOffNode, health.BackupsLocal)},
	{"backups_local", nil, backupsAt(health.BackupsDevelopment, health.BackupsDevelopment)},
	{"no_backup_node", warns(cluster, "", "no running node has a backup directory"), enableBackups},
	{"no_backup_node", nil, func(w *world) { enableBackups(w); w.node2.Storage.NoBackupDir = false }},
	{"entries_lost", critical(cluster, "node2", "chancery node reapply node2"), func(w *world) { w.node2.Storage.Lost = &health.LostEntries{} }},
	{"disk_rolled_back", warns(cluster, "node2", "by 9 entries"), func(w *world) { w.node2.Storage.Rollback = "by 9 entries" }},
	{"snapshot_rejected", warns(cluster, "node2", "unknown voters"), func(w *world) { w.node2.Storage.UnsignedSnapshot = "unknown voters" }},
	{"unsigned_change_rejected", critical(cluster, "", "may be compromised"), func(w *world) {
		w.Ledger, w.nodes = ledgertest.NewSigned(w.t, "node1", "node2", "node3")
		w.Do(w.t, &command.SetNodeRoles{ID: w.nodes[1]})
	}},

	// Keys.
	{"no_active_version", warns(key, "ci", "nothing signs"), func(w *world) { w.planKey("ci") }},
	{"no_active_version", nil, func(w *world) { w.activeKey(0, 1, 2); w.do(&command.DeactivateVersion{Key: "ci", Version: 1}) }},
	{"business_reason_stale", warns(key, "ci", "chancery key confirm ci"), func(w *world) {
		w.planKey("ci", func(c *command.CreateKey) { c.ConfirmBy = w.Clock().At().Add(lifecycle.Hour) })
		w.pass(2 * time.Hour)
	}},
	{"rotation_overdue", warns(key, "ci", "chancery key rotate ci"), func(w *world) { w.activeKey(0, 1, 2); w.pass(100 * day) }},
	{"rotation_paused", warns(key, "corp", "a verifier is down"), func(w *world) { w.do(&command.PauseRotation{Key: "corp", Reason: "a verifier is down"}) }},
	{"rotation_waiting", warns(key, "ci", "version 2 of ci waits to activate for consumer deploy"), func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(lifecycle.Required)
		w.do(&command.PrepareVersion{Key: "ci", Version: 2, Instances: w.intents("ci", 2)})
		w.bind("ci", 2, 0, 1, 2)
		w.do(&command.PublishVersion{Key: "ci", Version: 2})
		w.pass(time.Duration(w.View().Key("ci").Policy.Lead+lifecycle.Minute) * time.Millisecond)
		w.doAsSystem(&command.NoteWaiting{Key: "ci", Version: 2, For: "deploy"})
	}},
	{"key_near_limit", nil, rotatedWithProbe(42)},
	{"key_near_limit", warns(key, "ci", "129 published key pairs: above 256"), rotatedWithProbe(43)},
	{"erasure_blocked", warns(key, "ci", "no stored sample: 1"), eraseWithoutSamples},
	{"instance_not_made", warns(key, "ci", "node2 has no key pair of ci version 1: wiped"), func(w *world) { w.planKey("ci"); w.loseKeyPair(1) }},
	{"instance_lost", critical(key, "ci", "chancery node reprovision node2"), func(w *world) { w.activeKey(0, 1, 2); w.loseKeyPair(1) }},
	{"key_pairs_wait", critical(key, "ci", "chancery key activate ci --early"), func(w *world) { w.activeKey(1); w.remove(1) }},
	{"key_pairs_wait", nil, func(w *world) { w.activeKey(1); w.quarantine(1) }},
	{"leaked_key_trusted", critical(key, "ci", "deploy may still trust it"), leakKey(lifecycle.Required)},
	{"leaked_key_trusted", warns(key, "ci", "deploy may still trust it"), leakKey(lifecycle.Advisory)},
	{"revoked_certificate_accepted", warns(health.AboutConsumers, "deploy", "on web-1"), acceptRevoked(lifecycle.Required, lifecycle.Day)},
	{"revoked_certificate_accepted", nil, acceptRevoked(lifecycle.Required, -lifecycle.Day)},
	{"revoked_certificate_accepted", nil, acceptRevoked(lifecycle.Advisory, lifecycle.Day)},
	{"revoked_certificate_accepted", warns(health.AboutConsumers, "deploy", "on web-1"), acceptDistrustedKey(lifecycle.Superseded)},
	{"revoked_certificate_accepted", nil, acceptDistrustedKey(lifecycle.KeyCompromise)},
	{"probe_failing", warns(health.AboutConsumers, "deploy", "on web-1"), probed(lifecycle.Required, lifecycle.ProbeResult{Inconclusive: "timeout"})},
	{"probe_failing", warns(health.AboutConsumers, "deploy", "on web-1"), probed(lifecycle.Required, lifecycle.ProbeResult{RefusedKeys: []string{"next"}})},
	{"probe_failing", nil, probed(lifecycle.Advisory, lifecycle.ProbeResult{Inconclusive: "timeout"})},
	{"withdrawn_key_accepted", warns(health.AboutConsumers, "deploy", "of ci on web-1"), probed(lifecycle.Required, lifecycle.ProbeResult{Withdrawn: []string{"old"}})},
	{"leaked_certificate_trusted", critical(health.AboutConsumers, "edge", "edge of web-team may still accept a compromised certificate of corp on 1 machine"), leakCertificate(lifecycle.Required, 2*time.Minute)},
	{"leaked_certificate_trusted", nil, leakCertificate(lifecycle.Required, time.Minute)},
	{"leaked_certificate_trusted", nil, leakCertificate(lifecycle.Advisory, time.Hour)},
	{"consumer_untested", warns(health.AboutConsumers, "deploy", "next rotation"), probed(lifecycle.Required, lifecycle.ProbeResult{})},
	{"consumer_untested", nil, probed(lifecycle.Required, lifecycle.ProbeResult{HasRejected: true})},
	{"consumer_untested", warns(health.AboutConsumers, "edge", "--no-probe"), unprobed(false)},
	{"consumer_untested", nil, unprobed(true)},
	{"consumer_test_outdated", warns(health.AboutConsumers, "edge", "--probe-as"), testedEdge(true, 0)},
	{"consumer_test_outdated", nil, testedEdge(false, 0)},
	{"consumer_test_outdated", nil, testedEdge(true, 13*time.Hour)},
	{"test_identity_suspended", nil, grantedTestIdentity()},
	{"test_identity_suspended", warns(health.AboutConsumers, "edge", "olga was revoked\nchancery consumer register edge --again --probe-as probe --probe-dns probe.test"),
		grantedTestIdentity(&command.RevokePrincipal{Name: "olga"})},
	{"consumer_token_expiring", nil, consumerTokenAged(59 * day)},
	{"consumer_token_expiring", warns(health.AboutConsumers, "deploy", "expires in 8d0h"), consumerTokenAged(82 * day)},
	{"consumer_token_expiring", nil, consumerTokenAged(82*day, renewConsumerToken)},
	{"consumer_token_invalid", warns(health.AboutConsumers, "deploy", "consumer register deploy --again"), consumerTokenAged(90 * day)},
	{"consumer_token_invalid", nil, consumerTokenAged(0, revokeConsumerToken, renewConsumerToken)},
	{"consumer_token_invalid", nil, func(w *world) { w.activeKey(0, 1, 2); w.registerConsumer(lifecycle.Required) }},
	{"key_unavailable", critical(key, "ci", "node2 is quarantined"), func(w *world) { w.activeKey(1); w.quarantine(1) }},
	{"no_key_pair", critical(key, "rel", "node3 was removed"), func(w *world) { w.use(newKeyFixture(w.t, lifecycle.Singleton, nil)); w.remove(2) }},
	{"key_wrappable", warns(key, "ci", "token of n1 can export"), func(w *world) {
		w.planKey("ci", func(c *command.CreateKey) { c.Policy.Require = []string{lifecycle.NonExtractable} })
		bind := w.binding("ci", 1, 0)
		bind.Driver, bind.Attributes = "pkcs11", []string{"CKA_EXTRACTABLE=false", "CKA_NEVER_EXTRACTABLE=true", hsm.WrappableAttribute}
		w.do(bind, &command.ActivateVersion{Key: "ci", Version: 1})
	}},
	{"pinned_key_rotates", warns(key, "rel", "rotates in 30d0h"), func(w *world) { w.use(newKeyFixture(w.t, lifecycle.Singleton, nil)); w.pass(60 * day) }},
	{"single_holder", warns(key, "rel", "node1 is the only holder"), func(w *world) {
		w.use(newKeyFixture(w.t, lifecycle.Shared, nil))
		w.remove(1)
		w.remove(2)
	}},
	{"shared_key_exposed", critical(key, "rel", "key store of node3"), exposeSharedKey},
	{"holder_missing", warns(key, "rel", "node3 has no copy"), retireCopy},
	{"holder_missing", nil, exposeSharedKey},
	{"transfer_stuck", warns(key, "rel", "log of node3"), func(w *world) {
		retireCopy(w)
		w.do(&command.ShareKey{Key: "rel", Version: 1, Instance: command.Intent{Node: w.nodes[2], CKAID: ledgertest.CKAID("again")}})
		w.pass(time.Hour)
	}},
	{"crl_import_incomplete", critical(key, "rel", "7 entries"), func(w *world) { w.use(adoptRoot(w.t, 7)) }},
	{"imported_certificate_expiring", warns(key, "rel", "expires in"), func(w *world) {
		w.use(adoptRoot(w.t, 0))
		w.do(&command.ActivateVersion{Key: "rel", Version: 1})
	}},

	// Issuers.
	{"crl_expiring", warns(issuer, "corp", "node2 is unreachable"), func(w *world) { w.signCRLs(); w.down = []int{1} }},
	{"crl_expired", critical(issuer, "corp", "expired at"), func(w *world) { w.signCRLs(); w.pass(7 * time.Hour) }},
	{"revocation_unpublished", critical(issuer, "corp", "is not on the CRL"), func(w *world) {
		w.signCRLs()
		w.pki.Revoke(w.pki.Issue(1, "a.test").Serial(), lifecycle.Superseded)
		w.pass(2 * time.Minute)
	}},
	{"revocation_unpublished", critical(issuer, "corp", "previous status\nslow disk syncs on node2 delay CRLs"), func(w *world) {
		w.signCRLs()
		w.pki.Revoke(w.pki.Issue(1, "a.test").Serial(), lifecycle.Superseded)
		w.pass(2 * time.Minute)
		w.node2.Disk = slowDisk
	}},
	{"reissue_deadline", critical(issuer, "corp", "when its last CRL expires"), func(w *world) { w.signCRLs(); w.pki.Issue(1, "a.test"); w.remove(1) }},
	{"certificates_unverifiable", critical(issuer, "corp", "was revoked"), func(w *world) {
		w.pki.Issue(1, "a.test")
		w.do(&command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	}},
	{"issuer_cannot_issue", critical(issuer, "corp", "root, a CA in its chain, is revoked\ncreate a new root"), func(w *world) {
		w.do(&command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	}},
	{"issuer_cannot_issue", critical(issuer, "corp", "its CA certificate is revoked\nchancery key rotate corp"), revokeCACertificates(0, 1, 2)},
	{"issuer_cannot_issue", nil, revokeCACertificates(0, 2)},
	{"issuer_cannot_issue", critical(issuer, "corp", "expired at"), func(w *world) { w.pass(3000 * day) }},
	{"issuer_cannot_issue", critical(issuer, "corp", "root has not signed its CA certificate"), replaceCorp(2 * time.Minute)},
	{"issuer_cannot_issue", nil, replaceCorp(time.Second)},
	{"chain_expiring", warns(issuer, "tls", "the root CN=a0 above tls version 1 expires in 9d"), func(w *world) { newOutsideChain(w).certify("a", 10, 1825) }},
	{"revoked_ca_accepted", critical(issuer, "corp", "chancery cert revoke"), func(w *world) {
		w.do(&command.Revoke{Key: "corp", Node: w.nodes[1], Reason: lifecycle.KeyCompromise})
		w.pass(2 * time.Minute)
	}},
	{"revoked_ca_accepted", nil, func(w *world) { w.do(&command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise}) }},
	{"revocation_lost", warns(issuer, "gone", "a recovery lost the CA key gone"), func(w *world) {
		w.do(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{{Kind: lifecycle.CertificateRevoked, Key: "gone", At: w.Clock().At(), Reason: lifecycle.Superseded,
			Certificate: &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{KID: strings.Repeat("A", 43), Serial: "02"}}}}})
	}},

	// Certificates and profiles.
	{"certificates_ending", warns(certificates, "", "1 certificate ends within three days and nobody has renewed it: a.test\n"), lateCertificates(1)},
	{"certificates_ending", warns(certificates, "", "2 certificates end within three days and nobody has renewed them: a.test, ...\n"), lateCertificates(2)},
	{"certificates_late", warns(certificates, "", "within three days (1): web.test"), stoppedReplica(145)},
	{"certificates_late", nil, stoppedReplica(140)},
	{"certificates_expired", warns(certificates, "", "may still be served (1): web.test"), stoppedReplica(168)},
	{"certificates_outside_limits", warns(issuer, "corp", "which permit only other.test"), resignedRoot("other.test")},
	{"certificates_outside_limits", nil, resignedRoot("corp.test")},
	{"limits_not_enforced", warns(issuer, "corp", "any DNS names, not only web.corp.test"), narrowedSettings(command.Format9, "corp")},
	{"root_move_pending", warns(issuer, "corp", "chancery issuer move corp --parent root"), rotateRoot},
	{"root_move_pending", nil, func(w *world) { rotateRoot(w); w.do(&command.MoveIssuer{Issuer: "corp", Parent: "root"}) }},
	{"limits_not_enforced", nil, narrowedSettings(command.Format10, "corp")},
	{"renewals_unknown", warns(certificates, "", "could not read the certificates"), unreadableCertificates},
	{"profile_invalid", warns(certificates, "vpn", "chancery profile set vpn --file -"), setProfile(func(t *lifecycle.ProfileTerms) { t.Names = nil })},
	{"profile_invalid", nil, setProfile(func(*lifecycle.ProfileTerms) {})},
	{"profile_any_purpose", warns(certificates, "vpn", "including code signing"), setProfile(func(t *lifecycle.ProfileTerms) { t.ExtendedUsage = nil })},
	{"profile_any_purpose", nil, setProfile(func(*lifecycle.ProfileTerms) {})},

	// Deprecated requests.
	{"vault_role_unknown", warns(principals, "app", "the Vault role ops of the SSH key people"), unknownRole},
	{"vault_role_unknown", nil, createdRole},
	{"vault_role_unknown", nil, servedDeprecated(command.Format10, deprecated.UnknownSSHRole, "ops")},
	{"jwt_claims_deprecated", warns(principals, "app", `"EXP"`), servedDeprecated(command.Format9, deprecated.ClaimName, "EXP")},
	{"jwt_claims_deprecated", warns(principals, "app", "not a string"), servedDeprecated(command.Format9, deprecated.ClaimType, "sub")},
	{"jwt_claims_deprecated", warns(principals, "app", "TTL"), servedDeprecated(command.Format9, deprecated.LaterExpiry, "exp")},
	{"deprecated_requests_unlisted", warns(principals, "", "from node2"), func(w *world) { unknownRole(w); delete(w.status.Known.Deprecated, w.nodes[1]) }},
	{"deprecated_requests_unlisted", nil, unknownRole},

	// Identity providers.
	{"idp_no_keys", warns(principals, "github", "withdrawn all its keys"), func(w *world) {
		addGitHub(w)
		w.do(&command.AddIDP{Name: "github", Issuer: gitHub, Audience: "chancery", Replace: true, Keys: lifecycle.EmptyIDPKeys()})
	}},
	{"idp_no_keys", nil, addGitHub},
	{"compromised_key_registered", warns(principals, "dana", "is rejected"), reportKey("dana")},
	{"compromised_key_registered", critical(principals, "erin", "still works"), reportKey("erin")},
	{"compromised_key_registered", nil, reportKey()},
	{"compromise_pending", critical(principals, "dana", "still works: proposal p-000000000001 is waiting for approval"), proposeReport()},
	{"compromise_pending", critical(principals, "dana", "is out of date"), proposeReport(&command.AddPrincipal{Replace: true,
		Principal: command.PrincipalRecord{Name: "dana", Kind: lifecycle.Person, Certs: []string{stolenCert}}})},
	{"compromise_pending", nil, proposeReport(&command.RevokePrincipal{Name: "dana"})},
	{"jwt_rule_invalid", warns(principals, "job", `--jwt 'github repository_id=<ID> environment=ann'\''s'`), tokenRule("environment", "ann's")},
	{"jwt_rule_invalid", nil, tokenRule("repository_id", "1")},

	{"root_expiring", warns(issuer, "root", "redistribute"), func(*world) {}}, // the root is valid for two days
	{"root_expiring", nil, func(w *world) {
		w.do(&command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	}},
	{"team_root", warns(principals, "root", "trust lead"), addLead("ro*")},
	{"team_root", nil, addLead("corp")},
	{"team_ca_unconfined", warns(principals, "corp", "any DNS names, IP addresses, URIs, email addresses, purposes"), addLead("corp")},
	{"team_ca_unconfined", warns(principals, "corp", "any IP addresses, URIs"), func(w *world) {
		narrowedSettings(command.Format10, "corp")(w)
		addLead("corp")(w)
	}},
	{"team_ca_unconfined", nil, addLead("*")},
	{"team_holds_key", warns(principals, "pay-ca", "lead, who is not an admin of all keys, chose the escrow key"), escrowChosenBy("lead")},
	{"team_holds_key", nil, escrowChosenBy(ledgertest.Admin)},
	{"profile_any_purpose", warns(certificates, "vpn", "gives mesh a CA"), delegateCA()},
	{"profile_any_purpose", nil, delegateCA("serverAuth")},
	{"jwt_rule_overlap", warns(principals, "pay-job", "tokens of shop-job"), rulesOfTwoTeams("1")},
	{"jwt_rule_overlap", nil, rulesOfTwoTeams("2")},
	{"region_missing", warns(cluster, "node3", "other nodes have one"), setRegions(0, 1)},
	{"region_missing", warns(cluster, "node3", "--region eu-west"), replaceNodeInRegion},
	{"region_missing", nil, setRegions(0, 1, 2)},
	{"region_missing", nil, setRegions()},
	{"region_holds_quorum", warns(cluster, "us", "a third region is needed"), placeVoters("us", "us", "eu")},
	{"region_holds_quorum", nil, placeVoters("us", "eu", "ap")},
	{"region_holds_quorum", nil, placeVoters("us", "us", "us")},
	{"region_holds_quorum", nil, placeVoters("", "", "")},
	{"region_holds_key", warns(cluster, "us", "outside us has a live copy of rel"), shareKeyInOneRegion},
	{"region_holds_key", nil, func(w *world) { shareKeyInOneRegion(w); w.node2 = running }},
	{"region_holds_key", nil, placeVoters("us", "eu", "ap")},
	{"leader_region_without_voter", warns(cluster, "us-esat", "choose among eu, us"), preferRegion("us-esat")},
	{"leader_region_without_voter", warns(cluster, "ap", "chancery node promote node3 --voter"), preferRegion("ap")},
	{"leader_region_without_voter", nil, preferRegion("eu")},
}

const (
	sealID = "0011223344556677"
	gitHub = "https://token.actions.githubusercontent.com"
)

func giveUpNode2(w *world) {
	w.promote(1)
	w.beginEpoch(false, w.nodes[1])
	w.down = []int{1}
}

func loseGuards(w *world) {
	w.promote(1, 2)
	w.node2.Probation, w.others.Probation, w.status.Leader = "its rollback guard is gone", "its rollback guard is gone", ""
}

func sealNode2(w *world) {
	w.do(&command.ReportSeal{Node: w.nodes[1], ID: sealID, By: "root", SealedAt: w.Clock().At()})
}

func roundTrip(timing string, trip time.Duration) func(*world) {
	return func(w *world) {
		w.set(func(s *lifecycle.Settings) { s.Timing = timing })
		w.status.Known.RoundTrips = map[lifecycle.NodeID]time.Duration{w.nodes[1]: trip}
	}
}

func openFence(age time.Duration) func(*world) {
	return func(w *world) {
		w.HoldFences(true)
		w.do(&command.SuspendVersion{Key: "corp", Version: 1})
		w.status.FenceWaitsFor = map[uint64][]string{w.View().OpenFences()[0].Index: {"node2"}}
		w.pass(age)
	}
}

func breakGlass(w *world) {
	const sshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti"
	w.do(&command.SuspendVersion{Key: "corp", Version: 1}, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ann", Kind: lifecycle.Person,
		SSHKeys: []string{sshKey}, Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
	w.set(func(s *lifecycle.Settings) {
		s.BreakGlass = []string{ledgertest.Admin}
		for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApproveResume, lifecycle.ApprovePolicy, lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
			s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ann"}})
		}
	})
	w.do(&command.BreakGlass{Plan: command.PlanOf(&command.ResumeVersion{Key: "corp", Version: 1}), Reason: "asleep"})
}

func failWebhook(since time.Duration) func(*world) {
	return func(w *world) {
		w.set(func(s *lifecycle.Settings) {
			s.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "https://127.0.0.1/hook", Kinds: []string{"key"}}}
		})
		w.doAsSystem(&command.NoteDelivered{Items: []command.Delivered{{Webhook: "chat", After: w.View().Delivery("chat").After, Why: "status 502"}}})
		w.pass(since)
	}
}

func skipMessage(ago time.Duration) func(*world) {
	return func(w *world) {
		w.set(func(s *lifecycle.Settings) {
			s.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "https://127.0.0.1/hook", Kinds: []string{"key"}, Format: lifecycle.WebhookSlack}}
		})
		skipped := &lifecycle.SkippedMessages{Count: 1, At: w.Clock().At(), Kind: "key.revoked", Why: "it answered 400 (invalid_blocks)"}
		w.doAsSystem(&command.NoteDelivered{Items: []command.Delivered{{Webhook: "chat", Skipped: skipped}}})
		w.pass(ago)
	}
}

func backupsAt(node2, others health.BackupPlace) func(*world) {
	return func(w *world) {
		enableBackups(w)
		w.node2.Storage, w.others.Storage = health.Storage{BackupPlace: node2}, health.Storage{BackupPlace: others}
	}
}

func enableBackups(w *world) {
	w.set(func(s *lifecycle.Settings) { s.Backup = &lifecycle.Backup{Recipients: []string{"age1test"}} })
}

func setTLSIssuer(name string, since time.Duration) func(*world) {
	return func(w *world) {
		w.set(func(s *lifecycle.Settings) { s.TLSIssuer, s.TLSNames = name, []string{"pki.corp.test"} })
		w.pass(since)
	}
}

func leakKey(verifier lifecycle.ConsumerClass) func(*world) {
	return func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(verifier)
		w.do(&command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	}
}

// acceptRevoked reports a probe in which the service accepted a certificate with this remaining validity.
func acceptRevoked(verifier lifecycle.ConsumerClass, validity lifecycle.Milliseconds) func(*world) {
	return func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(verifier)
		w.reportAccepted(lifecycle.ProbedSample{KID: w.View().Instances("ci", 1)[0].KID, Index: 1, NotAfter: w.Clock().At().Add(validity)})
	}
}

func acceptDistrustedKey(reason lifecycle.Reason) func(*world) {
	return func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(lifecycle.Required)
		w.do(&command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: reason, Distrust: true})
		w.reportAccepted(lifecycle.ProbedSample{KID: w.View().Instances("ci", 1)[0].KID})
	}
}

func (w *world) reportAccepted(sample lifecycle.ProbedSample) {
	w.reportProbe(lifecycle.ProbeResult{Accepted: []lifecycle.ProbedSample{sample}})
}

func probed(class lifecycle.ConsumerClass, result lifecycle.ProbeResult) func(*world) {
	return func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(class)
		w.reportProbe(result)
	}
}

func (w *world) reportProbe(result lifecycle.ProbeResult, endpoints ...lifecycle.ProbedEndpoint) {
	report := &lifecycle.VerifierReport{Files: lifecycle.NoFiles, Probe: &result, Endpoints: endpoints}
	w.doAsSystem(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: "ci", Digest: "sha256:" + strings.Repeat("0", 64)}},
		Items: []command.ConfirmationItem{{Consumer: "deploy", Instance: "web-1", Report: report}}})
}

func exposeSharedKey(w *world) {
	w.use(newKeyFixture(w.t, lifecycle.Shared, []byte("escrow")))
	w.do(&command.Revoke{Key: "rel", Versions: []uint64{1}, Node: w.nodes[2], Reason: lifecycle.KeyCompromise, KeepShared: true})
}

func retireCopy(w *world) {
	w.use(newKeyFixture(w.t, lifecycle.Shared, []byte("escrow")))
	w.do(&command.Revoke{Key: "rel", Versions: []uint64{1}, Node: w.nodes[2], Reason: lifecycle.Superseded})
}

func lateCertificates(count int) func(*world) {
	return func(w *world) {
		w.status.LateCertificates = func(until lifecycle.Instant) (int, []string) {
			if want := w.Clock().At().Add(3 * lifecycle.Day); until != want {
				w.t.Errorf("searched until %s, want %s", until, want)
			}
			return count, []string{"a.test"}
		}
	}
}

func setProfile(change func(*lifecycle.ProfileTerms)) func(*world) {
	return func(w *world) {
		terms := pki.Builtin("client").Terms
		change(&terms)
		w.do(&command.SetProfile{Name: "vpn", Terms: terms})
	}
}

func addGitHub(w *world) {
	w.do(&command.AddIDP{Name: "github", Issuer: gitHub, Audience: "chancery", Keys: []lifecycle.IDPKey{{KID: "1", SPKI: w.pki.Root.Cert.RawSubjectPublicKeyInfo}}})
}

// tokenRule stores a rule in format 4, which accepts one that names no repository.
func tokenRule(claim, value string) func(*world) {
	return func(w *world) {
		w.Ledger = ledgertest.New(w.t)
		w.nodes = ledgertest.GenesisIn(w.t, w.Ledger, command.Format4, "node1")
		addGitHub(w)
		rule := lifecycle.Identity{IDP: "github", Claims: []lifecycle.Claim{{Name: claim, Value: value}}}
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "job", Kind: lifecycle.Service, Identities: []lifecycle.Identity{rule}}})
	}
}

// reportKey reports a key of dana in format 7, and then gives it to the holders.
func reportKey(holders ...string) func(*world) {
	return func(w *world) {
		w.Ledger = ledgertest.New(w.t)
		w.nodes = ledgertest.GenesisIn(w.t, w.Ledger, command.Format7, "node1")
		hash := strings.Repeat("5a", sha256.Size)
		for _, name := range []string{"dana", "erin"} {
			w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person}})
		}
		w.do(&command.RevokeSources{Sources: []lifecycle.Source{lifecycle.ClientCertSource(hash).UsedBy("dana")}})
		for _, name := range holders {
			w.do(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Certs: []string{hash}}})
		}
	}
}

var stolenCert = strings.Repeat("5b", sha256.Size)

// proposeReport proposes to remove and report an operator's certificate, and then applies more.
func proposeReport(more ...command.Body) func(*world) {
	return func(w *world) {
		const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti"
		dana := command.PrincipalRecord{Name: "dana", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "*"}}, Certs: []string{stolenCert}}
		w.do(&command.AddPrincipal{Principal: dana}, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ann", Kind: lifecycle.Person,
			SSHKeys: []string{key}, Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
		w.set(func(s *lifecycle.Settings) {
			for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
				s.Approvals = append(s.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ann"}})
			}
		})
		dana.Certs = nil
		removal := &command.AddPrincipal{Principal: dana, Replace: true, Compromised: []lifecycle.Source{lifecycle.ClientCertSource(stolenCert)}}
		w.do(&command.OpenProposal{ID: "p-000000000001", Plan: command.PlanOf(removal), Reason: "stolen", ExpiresAt: w.View().Clock().Add(lifecycle.Day)})
		w.do(more...)
	}
}

func clientCertificate(lifetime, left time.Duration) func(*world) {
	return func(w *world) {
		end := w.Clock().Now().Add(left)
		w.status.Certificate = &x509.Certificate{NotBefore: end.Add(-lifetime), NotAfter: end}
	}
}

// apiTokens gives the principal "bot" a token for each lifetime.
func apiTokens(role lifecycle.Role, age time.Duration, lifetimes ...time.Duration) func(*world) {
	return func(w *world) {
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "bot", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: role, Keys: "*"}}}})
		for i, lifetime := range lifetimes {
			id := fmt.Sprint("bot-token-", i)
			hash := sha256.Sum256([]byte(id))
			w.do(&command.AddToken{ID: id, Principal: "bot", Hash: hash[:], ExpiresAt: w.Clock().At().Add(lifecycle.Milliseconds(lifetime.Milliseconds()))})
		}
		w.pass(age)
	}
}

func revokeCACertificates(nodes ...int) func(*world) {
	return func(w *world) {
		for _, i := range nodes {
			w.pki.Revoke(lifecycle.Serial(w.View().CACert("corp", 1, w.nodes[i]).Serial), lifecycle.Superseded)
		}
	}
}

// replaceCorp activates a version of corp that the root does not certify.
func replaceCorp(ago time.Duration) func(*world) {
	return func(w *world) {
		w.do(&command.Replace{Key: "corp", Version: 2, Instances: w.intents("corp", 2), Reason: lifecycle.KeyCompromise})
		w.bind("corp", 2, 0, 1, 2)
		if w.View().Key("corp").Active != 2 {
			w.do(&command.ActivateVersion{Key: "corp", Version: 2})
		}
		w.pass(ago)
	}
}
