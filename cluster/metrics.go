package cluster

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// reachableFor is how long a node counts as reachable after its last report.
const reachableFor = 3 * time.Second

var (
	leaderDesc    = clusterDesc("leader", "1 if this node is the Raft leader and is ready to serve requests.")
	termDesc      = clusterDesc("term", "Current Raft term on this node.")
	indexDesc     = clusterDesc("fsm_index", "Index of the newest Raft entry visible to reads on this node.")
	stalenessDesc = clusterDesc("staleness_seconds", "Time since this node last knew that its copy of the cluster's data was up to date. The metric is absent until the node first catches up with the leader.")
	reachableDesc = clusterDesc("peers_reachable", "Number of other nodes that were in contact with the leader in the last 3 s, according to this node's latest information.")
	datedDesc     = clusterDesc("wall_clock_usable", "1 if this node's clock is accurate enough to sign data that contains a time, such as JWTs and certificates.")
	waitingDesc   = clusterDesc("proposals_waiting", "Changes submitted to Raft that have not completed.")

	diskSlowDesc    = prometheus.NewDesc("chancery_disk_slow", "1 if syncs of this node's Raft log or audit journal typically take 250 ms or more.", nil, nil)
	diskFailingDesc = prometheus.NewDesc("chancery_disk_too_slow", "1 if syncs of this node's Raft log or audit journal typically take a second or more, which makes requests fail.", nil, nil)

	peerUpDesc   = clusterDesc("peer_reachable", "1 if the peer responds to this node, and 0 after two consecutive requests have failed.", "peer", "peer_region")
	peerTripDesc = clusterDesc("peer_round_trip_seconds", "Round-trip time from this node to the peer. The metric is absent while the peer does not respond.", "peer", "peer_region")

	usableDesc   = clusterDesc("lease_usable", "1 if this node has a valid lease. A lease is a time-limited permission to sign, granted by the leader.")
	expiresDesc  = clusterDesc("lease_expires_seconds", "Time until this node's lease (its permission to sign, which the leader renews) expires. The value is 0 if the node has no lease.")
	openDesc     = clusterDesc("fences_open", "Number of revocations and other restrictions that some node may not be enforcing yet.")
	settlingDesc = clusterDesc("fences_settling", "Number of revocations and other restrictions that are waiting for earlier signing requests to finish or time out. Every node already enforces these restrictions.")
	grantedDesc  = clusterDesc("leases_granted_total", "Times that this node, as leader, granted or renewed a node's permission to sign (its lease).")
	refusedDesc  = clusterDesc("leases_refused_total", "Times that this node, as leader, refused a node's request for permission to sign (a lease).", "reason")
	rejectedDesc = clusterDesc("lease_messages_rejected_total", "Invalid messages that this node rejected in the lease protocol. The leader uses that protocol to renew each node's permission to sign.", "role", "reason")
)

func clusterDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("chancery_cluster_"+name, help, labels, nil)
}

func newSyncHistogram() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "chancery_disk_sync_seconds",
		Help:    "Time to sync a write to the disk, without waiting for a CPU. The `volume` label is `raft` for the Raft log and `audit` for the audit journal.",
		Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5},
	}, []string{"volume"})
}

// fenceMetrics measure the phases of the fences that this node has completed.
type fenceMetrics struct{ *prometheus.HistogramVec }

func newFenceMetrics() *fenceMetrics {
	return &fenceMetrics{prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "chancery_cluster_fence_seconds",
		Help: "Time from committing a revocation or other restriction until the point that the `phase` label specifies. At `bounded`, the leader starts waiting for the nodes. At `done`, every node enforces the restriction or cannot sign. At `recorded`, the leader has logged that result. At `settled`, all earlier signing requests have finished or timed out.",
		// The buckets range from one fsync to the wait for the longest lease.
		Buckets: []float64{.001, .0025, .005, .01, .02, .03, .04, .05, .075, .1, .25, .5, 1, 2, 4, 8, 16, 75},
	}, []string{"phase"})}
}

func (m *fenceMetrics) phase(name string, after time.Duration) {
	m.WithLabelValues(name).Observe(after.Seconds())
}

// Collector returns metrics about this node's part in the cluster, read at each scrape.
func (n *Node) Collector() prometheus.Collector { return collector{n} }

type collector struct{ node *Node }

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{leaderDesc, termDesc, indexDesc, stalenessDesc, reachableDesc, datedDesc, waitingDesc, peerUpDesc, peerTripDesc,
		usableDesc, expiresDesc, openDesc, settlingDesc, grantedDesc, refusedDesc, rejectedDesc, diskSlowDesc, diskFailingDesc} {
		out <- d
	}
	c.node.fences.metrics.Describe(out)
	c.node.disks.seconds.Describe(out)
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
	s := c.node.Status()
	gauge(leaderDesc, truth(s.Ready))
	gauge(termDesc, float64(s.Term))
	gauge(indexDesc, float64(c.node.View().Position().Index))
	if p := c.node.freshest.Load(); p != nil {
		gauge(stalenessDesc, (c.node.Elapsed() - p.begun).Seconds())
	}
	reachable := 0.0
	for _, r := range s.Reports {
		if r.Node != c.node.ID && r.AgeMS < reachableFor.Milliseconds() {
			reachable++
		}
	}
	gauge(reachableDesc, reachable)
	gauge(datedDesc, truth(c.node.CheckClock() == nil))
	gauge(waitingDesc, float64(len(c.node.proposals)))
	c.leases(out, gauge)
	disk := c.node.Disk()
	gauge(diskSlowDesc, truth(disk.Slow))
	gauge(diskFailingDesc, truth(disk.Failing))
	c.node.disks.seconds.Collect(out)
	c.links(out)
}

func (c collector) links(out chan<- prometheus.Metric) {
	v := c.node.View()
	for _, k := range c.node.networkReport().Links {
		peer := v.Node(k.Peer)
		if peer == nil || peer.Status == lifecycle.Removed {
			continue
		}
		if k.State == LinkUp {
			out <- prometheus.MustNewConstMetric(peerTripDesc, prometheus.GaugeValue, k.RoundTrip.Seconds(), peer.Name, peer.Region)
		}
		out <- prometheus.MustNewConstMetric(peerUpDesc, prometheus.GaugeValue, truth(!k.Confirmed), peer.Name, peer.Region)
	}
}

func (c collector) leases(out chan<- prometheus.Metric, gauge func(*prometheus.Desc, float64)) {
	v := c.node.View()
	r := c.node.leaseReport(v.Position().Index)
	gauge(usableDesc, truth(r.Usable))
	gauge(expiresDesc, float64(r.ExpiresInMS)/1000)
	gauge(openDesc, float64(len(v.OpenFences())))
	gauge(settlingDesc, float64(len(v.UnsettledFences())))
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	granted, refused, rejected := c.node.leaseGrants.counts()
	counter(grantedDesc, granted)
	for reason, n := range refused {
		counter(refusedDesc, n, reason)
	}
	for reason, n := range rejected {
		counter(rejectedDesc, n, "leader", reason)
	}
	for reason, n := range c.node.holder.Rejected() {
		counter(rejectedDesc, n, "holder", reason)
	}
	c.node.fences.metrics.Collect(out)
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
