package cluster

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/cluster/internal/syncmeter"
)

// The directories whose syncs a node measures. They may be on different volumes.
const (
	raftVolume  = "raft"
	auditVolume = "audit"
)

// DiskReport describes the syncs of the slower one of a node's Raft log and audit journal.
type DiskReport struct {
	SyncUS  int64  `json:"sync_us,omitempty"` // typical time of a recent sync in microseconds; 0 = unknown
	Suspect bool   `json:"suspect,omitempty"` // the newest sync is slow, which may be a single stall
	Slow    bool   `json:"slow,omitempty"`
	Failing bool   `json:"failing,omitempty"` // so slow that requests fail; Slow is set too
	Volume  string `json:"volume,omitempty"`  // if it is slow: raft or audit

	// WhyLeading is the reason why a slow leader has not transferred leadership.
	WhyLeading string `json:"why_leading,omitempty"`
}

// Sync returns the typical time of a sync, or 0 if it is unknown.
func (r DiskReport) Sync() time.Duration { return time.Duration(r.SyncUS) * time.Microsecond }

// HandingOver reports whether a slow leader is transferring leadership.
func (r DiskReport) HandingOver() bool { return r.WhyLeading == leadsHandingOver }

// diskMeters measure a node's syncs.
type diskMeters struct {
	raft, audit *syncmeter.Meter
	seconds     *prometheus.HistogramVec
}

func newDiskMeters(now func() time.Duration) *diskMeters {
	seconds := newSyncHistogram()
	meter := func(volume string) *syncmeter.Meter {
		histogram := seconds.WithLabelValues(volume)
		return syncmeter.New(now, func(took time.Duration) { histogram.Observe(took.Seconds()) })
	}
	return &diskMeters{raft: meter(raftVolume), audit: meter(auditVolume), seconds: seconds}
}

// slower returns the reading of the slower volume. It is suspect if either volume is.
func (d *diskMeters) slower() (r syncmeter.Reading, volume string) {
	log, journal := d.raft.Read(), d.audit.Read()
	r, volume = log, raftVolume
	bothSlow := journal.Verdict == log.Verdict && log.Verdict != syncmeter.Fine // probably one volume, so keep its name stable
	if !bothSlow && cmp.Or(cmp.Compare(journal.Verdict, log.Verdict), cmp.Compare(journal.Typical, log.Typical)) > 0 {
		r, volume = journal, auditVolume
	}
	r.Suspect = log.Suspect || journal.Suspect
	return r, volume
}

// Disk returns what this node has measured of its own disks.
func (n *Node) Disk() DiskReport {
	r, volume := n.disks.slower()
	report := DiskReport{SyncUS: r.Typical.Microseconds(), Suspect: r.Suspect}
	if r.Verdict != syncmeter.Fine {
		report.Slow, report.Failing, report.Volume = true, r.Verdict == syncmeter.Failing, volume
		if why := n.slowLeader.whyLeading.Load(); why != nil {
			report.WhyLeading = *why
		}
	}
	return report
}

// BeginAuditSync starts to measure a sync of the audit journal. Call end after it.
func (n *Node) BeginAuditSync() (end func(succeeded bool)) { return n.disks.audit.Begin(1) }

func (n *Node) probeDisks(ctx context.Context) {
	n.running.Go(func() { n.disks.raft.Probe(ctx, func() error { return n.syncProbe(filepath.Dir(n.Dir.RaftLog())) }) })
	n.running.Go(func() { n.disks.audit.Probe(ctx, func() error { return n.syncProbe(n.Dir.Audit()) }) })
}

// measuredLog measures how long it takes to store entries.
type measuredLog struct {
	raft.LogStore
	meter *syncmeter.Meter
	syncs func() int // for each call
}

// StoreLogs implements raft.LogStore.
func (l measuredLog) StoreLogs(logs []*raft.Log) error {
	end := l.meter.Begin(l.syncs())
	err := l.LogStore.StoreLogs(logs)
	end(err == nil)
	return err
}
