package daemon

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/api"
)

// clusterStatus asks the other nodes for their status, for the API.
func (d *Daemon) clusterStatus(ctx context.Context) api.ClusterStatus {
	s := d.node.Survey(ctx)
	out := api.ClusterStatus{Reachable: map[lifecycle.NodeID]bool{}, Nodes: map[lifecycle.NodeID]api.NodeHealth{}, LastSnapshotAt: d.node.LastSnapshotAt(),
		RoundTrips: d.node.RoundTrips()}
	voters, raftVoters := map[lifecycle.NodeID]bool{}, map[lifecycle.NodeID]bool{}
	for _, n := range d.node.View().Nodes() {
		voters[n.ID], raftVoters[n.ID] = n.Voter, n.Voter && s.Servers[n.ServerID()]
	}
	for _, r := range s.Reports {
		heard := !s.Silent[r.Node]
		if voters[r.Node] {
			out.Reachable[r.Node] = heard
		}
		h := nodeHealth(r, raftState(s, r.Node, d.node.NodeID(), raftVoters[r.Node], heard))
		if r.Node != d.node.NodeID() {
			h.LeaseUsable, h.LeaseWhy, h.LeaseExpires = leaseOf(r, heard || s.Relayed[r.Node], d.longestLease())
		}
		if r.Node == d.node.NodeID() { // before format 8, reports omit them
			h.FailingTasks = d.failingTasks()
			h.KeyStoreSpeed = d.keyStoreSpeed()
		}
		if !heard {
			h.ClockOffset = nil // unknown at present
		}
		h.Silent, h.Relayed, h.LeaderLost = !heard, s.Relayed[r.Node], s.LeaderLost[r.Node]
		h.Network = networkHealth(r.Network)
		if r.DiskFull && h.LeaseUsable {
			h.LeaseWhy = diskFull
		} else if r.Lease.Usable {
			h.SigningAge = new(time.Duration(r.AgeMS) * time.Millisecond)
		}
		h.HeardAt = time.Now().Add(-time.Duration(r.AgeMS) * time.Millisecond)
		out.Nodes[r.Node] = h
	}
	return out
}

// networkHealth converts a report, which may be nil, and adds its age to the durations.
func networkHealth(r *cluster.NetworkReport) *health.Network {
	if r == nil {
		return nil
	}
	out := &health.Network{Leader: r.Leader, Term: r.Term}
	if r.Serving > 0 {
		out.Serving = r.Serving + r.Age
	}
	for _, l := range r.Links {
		out.Links = append(out.Links, health.Link{Peer: l.Peer, State: health.LinkState(l.State), For: l.For + r.Age, RoundTrip: l.RoundTrip,
			Checked: l.Checked + r.Age, Confirmed: l.Confirmed, Incoming: l.Incoming, Flaps: l.Flaps})
	}
	return out
}

// reportRisks adds the free disk space, the state of the rollback guard, the backups and the identity,
// and the load on the key store.
func (d *Daemon) reportRisks(r *cluster.Report) {
	r.DiskFree, r.Guard = d.reserve.Free(), string(d.guardState())
	if c := d.node.View().Cluster(); c != nil && c.Format >= command.Format10 {
		r.BackupPlace = string(d.backupPlace())
		r.AwaitsEncryption = d.awaitsEncryption()
		if s := d.backups.Load(); s != nil {
			r.BackupAsOfMS = int64(s.StoredAsOf())
		}
	}
	if signer := d.releasing.Load(); signer != nil {
		r.Saturated = signer.QueueStats().Saturated
	}
}

func (d *Daemon) guardState() health.GuardState {
	switch {
	case d.config.Guard == guardOff:
		return ""
	case d.node.GuardUnsupported():
		return health.GuardUnsupported
	}
	return health.GuardPresent
}

// longestLease returns the longest lease that a node may have at present.
func (d *Daemon) longestLease() time.Duration {
	c := d.node.View().Cluster()
	if c == nil {
		return 0
	}
	lease, _ := c.LongestTerms()
	return time.Duration(lease) * time.Millisecond
}

func raftState(s cluster.Status, id, self lifecycle.NodeID, voter, heard bool) string {
	switch {
	case id == s.Leader:
		return "leader"
	case !heard:
		return "unreachable"
	case id == self && s.Leadership.Leader == "":
		return s.State
	case !voter:
		return "nonvoter"
	}
	return "follower"
}

func nodeHealth(r cluster.Report, state string) api.NodeHealth {
	h := api.NodeHealth{State: state, Version: r.Version, AppliedIndex: r.Index, Orphans: r.KeyStore.Orphans, Missing: r.KeyStore.Missing,
		Keystore: hsm.Health{OK: r.KeyStore.OK, Why: r.KeyStore.Why}, CertExpiresAt: time.UnixMilli(r.CertExpiresMS), DiskFull: r.DiskFull,
		Probation: r.Probation, GuardTrouble: r.GuardTrouble, BackupTrouble: r.BackupTrouble, UnreachableIDPs: r.UnreachableIDPs}
	h.Storage.AuditError, h.Storage.NoBackupDir = r.AuditError, r.NoBackupDir
	h.Storage.AuditDamage, h.Storage.AuditRetentionBlocked = r.AuditDamage, r.AuditRetentionBlocked
	h.Storage.ArchiveProblem, h.Storage.ArchiveOverdue = r.ArchiveProblem, r.ArchiveOverdue
	h.Storage.Rollback, h.BackupAt = r.Rollback, lifecycle.Instant(r.BackupMS)
	h.Storage.BackupPlace = health.BackupPlace(r.BackupPlace)
	h.Storage.BackupAsOf = lifecycle.Instant(r.BackupAsOfMS)
	h.AwaitsEncryption = r.AwaitsEncryption
	h.FailingTasks = r.FailingTasks
	h.Disk = health.DiskSpeed{Sync: r.Disk.Sync(), Slow: r.Disk.Slow, Failing: r.Disk.Failing, Volume: r.Disk.Volume, WhyLeading: r.Disk.WhyLeading,
		HandingOver: r.Disk.HandingOver()}
	h.KeyStoreSpeed = reportedKeyStoreSpeed(r.KeyStore)
	h.DiskFree, h.Guard, h.Saturated = r.DiskFree, health.GuardState(r.Guard), r.Saturated
	if s := r.RejectedSnapshot; s != nil && s.Unsigned { // the leader resolves the other reasons by itself
		h.Storage.UnsignedSnapshot = s.Reason
	}
	if r.DiskFullInMS > 0 {
		h.DiskFullIn = new(time.Duration(r.DiskFullInMS) * time.Millisecond)
	}
	if c := r.Conflict; c != nil {
		h.Storage.Lost = &health.LostEntries{Count: c.Count, Withdrawals: c.Withdrawals, Reapplied: c.Reapplied}
	}
	if r.StalenessMS >= 0 {
		stale := time.Duration(r.StalenessMS+r.AgeMS) * time.Millisecond
		h.Staleness = &stale
	}
	offset := time.Duration(r.OffsetMS) * time.Millisecond
	h.ClockOffset = &offset
	h.LeaseUsable, h.LeaseWhy, h.LeaseExpires = r.Lease.Usable, r.Lease.Why, nil
	h.CatchingUp = r.Lease.ExpiresInMS > 0 && r.Lease.MinIndex > r.Index
	if left := time.Duration(r.Lease.ExpiresInMS) * time.Millisecond; left > 0 {
		h.LeaseExpires = &left
	}
	return h
}

// leaseOf returns what this node knows about another node's lease. longest is the duration
// that a leader grants. A node reports before it gets its next lease, so it may sign for that
// long after its report. A node that reports only to others gets its leases from them.
func leaseOf(r cluster.Report, heard bool, longest time.Duration) (usable bool, why string, left *time.Duration) {
	if rest := longest - time.Duration(r.AgeMS)*time.Millisecond; rest > 0 && (r.Lease.Usable || !heard) {
		return true, "", &rest
	}
	if !heard {
		return false, "this node does not hear from it, and its last known lease has ended", nil
	}
	return r.Lease.Usable, r.Lease.Why, nil
}

// fencing returns how far an open fence is with each node. The times are wall times for
// people; the fence itself uses another clock.
func (d *Daemon) fencing(index uint64) (nodes []api.FenceProgress, complete lifecycle.Instant) {
	now := time.Now()
	outcomes, complete := d.node.Fencing(index)
	for _, o := range outcomes {
		p := api.FenceProgress{Node: o.Node, Outcome: o.Outcome}
		if o.Outcome == "" {
			p.By = now.Add(o.Left)
		} else {
			p.At = time.UnixMilli(int64(o.At))
		}
		nodes = append(nodes, p)
	}
	return nodes, complete
}
