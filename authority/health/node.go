package health

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ClusterStatus is what the cluster layer knows in addition to the replicated state.
type ClusterStatus struct {
	Reachable      map[lifecycle.NodeID]bool // voters that answered recently, including this node
	LastSnapshotAt time.Time
	Nodes          map[lifecycle.NodeID]NodeHealth    // what each node last reported about itself
	RoundTrips     map[lifecycle.NodeID]time.Duration // from this node to other voters, as far as known

	// Deprecated has the deprecated requests of each node that has responded. It is nil if none was asked.
	Deprecated map[lifecycle.NodeID]deprecated.Report
}

// NodeHealth is what one node last reported about itself. Missing values are nil.
type NodeHealth struct {
	State         string    // leader, follower, candidate, nonvoter, unreachable
	HeardAt       time.Time // time of its last report; zero = never to this node
	Version       string
	AppliedIndex  uint64
	Staleness     *time.Duration
	LeaseUsable   bool
	LeaseExpires  *time.Duration
	LeaseWhy      string
	CatchingUp    bool // it holds a lease for entries that it has not applied yet
	Keystore      hsm.Health
	KeyStoreSpeed KeyStoreSpeed
	Orphans       int
	Missing       int
	ClockOffset   *time.Duration
	CertExpiresAt time.Time
	DiskFull      bool
	DiskFullIn    *time.Duration // forecast
	DiskFree      uint64         // bytes; 0 = unknown
	Guard         GuardState
	Saturated     bool   // its key store has not kept up with requests for a minute
	Probation     string // why it does not vote, "" = it votes
	GuardTrouble  string // why its rollback guard is behind
	BackupTrouble string // why its backups are failing or overdue

	BackupAt lifecycle.Instant // of its newest backup; 0 = none or unknown

	AwaitsEncryption bool // its identity is in plaintext until the cluster has a backup

	UnreachableIDPs map[string]string // why it could not fetch the keys of identity providers
	FailingTasks    map[string]string // the last error of each background task that keeps failing

	Storage Storage
	Disk    DiskSpeed

	Silent     bool     // it has not responded to this node, even if it is still listed as the leader
	Relayed    bool     // this report is current, but another node had to fetch it
	LeaderLost bool     // the leader has not heard it for some seconds
	Network    *Network // nil if the report is not current
	// SigningAge is the age of the report if the node had a usable lease, which means that it was
	// neither starting nor stopping.
	SigningAge *time.Duration
}

// missing reports whether the node has sent no current report, directly or through another node.
func (h NodeHealth) missing() bool { return h.State == unreachable && !h.Relayed }

// GuardState says whether a node has a rollback guard. It is empty if the node has turned its
// guard off, or does not report it.
type GuardState string

// Guard states.
const (
	GuardPresent     GuardState = "present"
	GuardUnsupported GuardState = "unsupported" // it has no place for one
)

// unreachable is the NodeHealth.State of a node that does not answer.
const unreachable = string(Unreachable)

// nonvoter is the NodeHealth.State of a node without a vote in Raft. The node table can list it as a
// voter while it catches up after a rebuild or a replacement.
const nonvoter = "nonvoter"

// Outages returns the members of v that are unreachable or whose key store has failed.
func (s ClusterStatus) Outages(v *state.View) Outages {
	outages := Outages{}
	if s.Nodes == nil {
		return outages
	}
	for _, n := range v.Nodes() {
		switch h, heard := s.Nodes[n.ID]; {
		case n.Status == lifecycle.Removed:
		case !heard || h.missing():
			outages[n.ID] = Unreachable
		case !h.Keystore.OK:
			outages[n.ID] = KeyStoreFailed
		}
	}
	return outages
}

// EvidenceProblems reports forged entries, and audit records and backups that were lost or are not
// being kept.
func (s ClusterStatus) EvidenceProblems(v *state.View, now lifecycle.Instant) []EvidenceProblem {
	running := map[lifecycle.NodeID]Storage{}
	for id, h := range s.Nodes {
		if !h.missing() {
			running[id] = h.Storage
		}
	}
	return append(EvidenceProblems(v, running), RejectedEntries(v, now)...)
}

func (p *problems) nodes() {
	for _, n := range p.Members() {
		h, heard := p.Known.Nodes[n.ID]
		switch {
		case n.Status == lifecycle.Quarantined && n.DrainedUntil != 0:
			p.add(warning, codeNodeDrained, n.Name, "chancery node resume "+n.Name+" lets it sign again sooner",
				"%s is drained until %s and does not sign", n.Name, n.DrainedUntil)
		case p.leftOut(n) && (!heard || h.State == unreachable):
			p.add(warning, codeNodeGivenUp, n.Name, "with its HSM: chancery node token --adopt "+n.Name+"; without: chancery node token --replace "+n.Name,
				"%s was left out of the cluster when epoch %d began", n.Name, p.View.Cluster().Epoch)
			continue
		case n.Status == lifecycle.Quarantined:
			p.add(warning, codeNodeQuarantined, n.Name, "chancery node quarantine "+n.Name+" --release lets it sign again; chancery node remove "+n.Name+" takes it out",
				"%s is quarantined%s and does not sign", n.Name, p.quarantinedSince(n))
		}
		for _, s := range n.Seals {
			p.sealed(n, s)
		}
		if p.Known.Nodes != nil {
			p.health(n, h, heard)
		}
	}
}

// leftOut reports whether a recovery went on without the node, and nobody has let it back in.
func (p *problems) leftOut(n *lifecycle.Node) bool {
	r := p.View.Cluster().Recovery
	return r != nil && n.Status == lifecycle.Quarantined && slices.Contains(r.Gone, n.ID)
}

func (p *problems) quarantinedSince(n *lifecycle.Node) string {
	if f := p.View.Fence(n.QuarantineIndex); f != nil {
		return " since " + f.OpenedAt.String()
	}
	return "" // the fence was forgotten, which happens after a day
}

// sealed reports a seal that is in force.
func (p *problems) sealed(n *lifecycle.Node, s lifecycle.Seal) {
	if s.LiftedAt != 0 {
		return
	}
	what, reason := "nothing", ": "+s.Reason
	if s.Key != "" && p.mayName(s.Key) {
		what = "nothing with " + string(s.Key)
	} else if s.Key != "" {
		what, reason = "nothing with a key that you may not read", ""
	}
	p.add(warning, codeNodeSealed, n.Name, "chancery unseal "+n.Name+" --id "+s.ID+" --reason TEXT", "%s signs %s: sealed at %s by %s%s", n.Name, what, s.At, s.By, reason)
}

// sealedWhole reports whether a seal stops the node from signing with any key.
func sealedWhole(n *lifecycle.Node) bool {
	return slices.ContainsFunc(n.Seals, func(s lifecycle.Seal) bool { return s.LiftedAt == 0 && s.Key == "" })
}

func (p *problems) health(n *lifecycle.Node, h NodeHealth, heard bool) {
	show := "chancery node show " + n.Name
	if !heard || h.missing() {
		if p.topology().running[n.ID] {
			return // see link_down
		}
		since := ", and was not heard since " + p.SelfName + " started"
		if !h.HeardAt.IsZero() {
			since = " since " + h.HeardAt.UTC().Format("2006-01-02T15:04:05Z")
		}
		hint := "start it, on " + n.Name + ": systemctl start chancery"
		if n.MaxFormat < p.View.Cluster().Format { // it was down during a migration, and would stop again
			hint = "upgrade and " + hint
		}
		if p.Leader != "" { // otherwise nobody can remove it
			hint += "; " + lostNodeHint(n.Name)
		}
		hint = p.partitionHint(n, hint)
		if isDrained(n) {
			hint = maintenanceHint(n.Name)
		}
		p.add(warning, codeNodeUnreachable, n.Name, hint, "%s does not answer%s", n.Name, since)
		return
	}
	if h.DiskFull {
		p.add(critical, codeDiskFull, n.Name, "free some space under data_dir on "+n.Name, "the disk of %s is full: it signs only CRLs and OCSP responses, and uses its reserve only for revocations and similar changes", n.Name)
	}
	if !h.DiskFull && h.DiskFree != 0 && h.DiskFree < lowDiskBytes {
		p.add(warning, codeDiskLow, n.Name, "free some space under data_dir on "+n.Name+", or enlarge its volume",
			"the disk of %s has only %d MiB free, and the node stops signing when it is full", n.Name, h.DiskFree>>20)
	}
	p.diskFilling(n, h)
	if h.Probation != "" {
		p.add(critical, codeNotVoting, n.Name, p.probationHint(),
			"%s does not vote, because it may lack acknowledged changes: %s", n.Name, h.Probation)
	}
	if h.GuardTrouble != "" {
		p.add(warning, codeGuardBehind, n.Name, "check the token or the directory that holds the guard of "+n.Name,
			"%s could not write its rollback guard, so an older copy of its data directory might not be noticed: %s", n.Name, h.GuardTrouble)
	}
	p.guardMissing(n, h)
	if h.AwaitsEncryption && p.hasBackup() { // it waits for one, and other rules report why there is none
		p.add(warning, codeIdentityPlaintext, n.Name, "wait some seconds: chancery status --watch",
			"%s has not encrypted its identity yet, so a copy of its data directory can impersonate it", n.Name)
	}
	if h.BackupTrouble != "" && p.View.Cluster().Settings.Backup != nil { // otherwise see backupsOff
		p.add(warning, codeBackupFailed, n.Name, "fix the cause, then run on "+n.Name+": chancery backup now", "the backups of %s are not in order: %s", n.Name, h.BackupTrouble)
	}
	for _, name := range slices.Sorted(maps.Keys(h.UnreachableIDPs)) {
		p.add(warning, codeIDPUnreachable, name, "look at the way from "+n.Name+" to its address: chancery idp show "+name,
			"the keys of identity provider %s cannot be fetched, so only those that are known count: %s", name, h.UnreachableIDPs[name])
	}
	for _, task := range slices.Sorted(maps.Keys(h.FailingTasks)) {
		problem := Problem{Code: codeTaskFailing, Message: n.Name + " keeps failing to " + task, Hint: "read its log, on " + n.Name + ": journalctl -u chancery"}
		p.record(problem, n.Name, h.FailingTasks[task]) // the error can name any team's keys
	}
	p.lease(n, h)
	if n.Signer && !h.Keystore.OK {
		p.add(critical, codeKeyStoreFailed, n.Name, "look at its log, on "+n.Name+": journalctl -u chancery; when the server is stopped: chancery keystore check", "the key store of %s does not work: %s", n.Name, h.Keystore.Why)
	}
	p.failingKeyStore(n, h)
	if h.Saturated && h.Keystore.OK && !h.KeyStoreSpeed.Failing {
		p.add(warning, codeKeyStoreSaturated, n.Name, "give clients the addresses of all nodes; if all are saturated, add a signing node: chancery node token --help",
			"the key store of %s has delayed or rejected requests for over a minute, because they arrive faster than it signs", n.Name)
	}
	if h.Missing > 0 {
		p.add(critical, codeInstancesMissing, n.Name, show, "%d key pairs that the log knows are not in the key store of %s", h.Missing, n.Name)
	}
	if h.Orphans > 0 {
		p.add(warning, codeOrphans, n.Name, "chancery node orphans "+n.Name, "%d key pairs in the key store of %s belong to nothing; they are not used and not removed", h.Orphans, n.Name)
	}
	if d := h.ClockOffset; d != nil && d.Abs() > ledger.MaxClockOffset {
		p.add(critical, codeClockOff, n.Name, "set the clock of "+n.Name+", for example with chrony", "the clock of %s is off by %s", n.Name, d.Round(time.Millisecond))
	}
	if expires := lifecycle.Instant(h.CertExpiresAt.UnixMilli()); !h.CertExpiresAt.IsZero() && expires < p.Now.Add(2*lifecycle.Day) {
		p.add(warning, codeCertificateExpiring, n.Name, "look at its log, on "+n.Name+": journalctl -u chancery", "the node certificate of %s expires at %s and was not renewed", n.Name, expires)
	}
}

// hasBackup reports whether backups are enabled, and a node has written one.
func (p *problems) hasBackup() bool {
	hasWritten := func(n *lifecycle.Node) bool { return p.Known.Nodes[n.ID].BackupAt != 0 }
	return p.View.Cluster().Settings.Backup != nil && slices.ContainsFunc(p.Members(), hasWritten)
}

// probationHint returns how a node on probation gets its vote back.
func (p *problems) probationHint() string {
	q := p.Quorum()
	switch {
	case p.topology().hasLeader():
	case q.deadlocked():
		return "follow the hint of no_leader"
	case len(q.silent) > 0:
		return "it votes again once a leader has brought it up to date, so start " + strings.Join(q.silent, ", ")
	}
	return "it votes again once a leader has brought it up to date: chancery status --watch"
}

// guardMissing reports a node that has found no place for its rollback guard.
func (p *problems) guardMissing(n *lifecycle.Node, h NodeHealth) {
	if h.Guard != GuardUnsupported {
		return
	}
	p.add(warning, codeGuardMissing, n.Name, `in chancery.toml on `+n.Name+`, set guard = "file:DIR" with DIR on a persistent volume, or guard = "off" to accept the risk, and restart the node`,
		"%s has no rollback guard, so an older copy of its data directory would not be noticed: neither its key store nor a directory beside data_dir can hold one", n.Name)
}

// lowDiskBytes is four times the reserve that a node holds for revocations, so the warning comes
// before the node needs its reserve, and stays while there is no room for one.
const lowDiskBytes = 256 << 20

// The shipped Prometheus rules use the same thresholds.
const (
	diskWarning  = 14 * 24 * time.Hour
	diskCritical = 2 * 24 * time.Hour
)

// diskFilling reports a disk that is forecast to be full soon.
func (p *problems) diskFilling(n *lifecycle.Node, h NodeHealth) {
	if h.DiskFull || h.DiskFullIn == nil || *h.DiskFullIn >= diskWarning {
		return
	}
	severity := warning
	if *h.DiskFullIn < diskCritical {
		severity = critical
	}
	p.add(severity, codeDiskFilling, n.Name, "enlarge the data_dir volume of "+n.Name+", or keep less history: chancery cluster set audit_retention=DURATION",
		"at its current rate of growth, the disk of %s is full in %.1f days, and the node then stops signing", n.Name, h.DiskFullIn.Hours()/24)
}

// Signs reports whether the node releases signatures to callers. On a full disk, it uses its lease only
// for CRLs and OCSP responder certificates.
func (h NodeHealth) Signs() bool { return h.LeaseUsable && !h.DiskFull }

// lease reports a node that cannot sign, unless another problem explains it: without a leader
// no node gets a lease, and a seal, a broken link or a key store that fails is a problem of its own.
func (p *problems) lease(n *lifecycle.Node, h NodeHealth) {
	switch t := p.topology(); {
	case t.separates(n.ID, t.leader) || (n.ID == p.Self && p.Leader == ""):
	case !n.Signs() || h.LeaseUsable || !h.Keystore.OK || t.leader == "" || sealedWhole(n) || p.View.AwaitsConfirmation():
	case p.diskDelaysLease(n):
	case h.CatchingUp && h.AppliedIndex < p.View.Position().Index:
		p.add(warning, codeNoLease, n.Name, "wait some seconds: chancery status --watch", "%s does not sign yet: it is catching up, and has %d of %d entries",
			n.Name, h.AppliedIndex, p.View.Position().Index)
	default:
		p.add(warning, codeNoLease, n.Name, "look at its log, on "+n.Name+": journalctl -u chancery; the other nodes sign", "%s cannot sign: %s", n.Name, leaseWhy(h))
	}
}

func leaseWhy(h NodeHealth) string {
	if h.LeaseWhy == "" {
		return "it holds no lease"
	}
	return "no lease (" + h.LeaseWhy + ")"
}
