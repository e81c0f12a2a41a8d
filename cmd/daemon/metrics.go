package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// registerMetrics registers the counters of the layers below the listeners. Their values are
// read for each scrape, so counting costs nothing elsewhere.
func (d *Daemon) registerMetrics() {
	gauge := func(name, help string, f func() float64) {
		d.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "chancery", Name: name, Help: help}, f))
	}
	counter := func(name, help string, f func() float64) {
		d.metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: "chancery", Name: name, Help: help}, f))
	}
	counter("signing_released_total", "Signatures that this node created and released to the caller.", func() float64 { return float64(d.signer.Released.Load()) })
	counter("signing_withheld_total", "Signing attempts that did not return a signature.", func() float64 { return float64(d.signer.Withheld.Load()) })
	counter("signing_expired_total", "Signatures that this node created but discarded, because the request's time limit passed before it could respond.", func() float64 { return float64(d.signer.Expired.Load()) })
	counter("publish_statements_total", "Number of status responses that this node has signed. A response reports whether a key is revoked, or which of its versions verifiers should trust.", func() float64 { return float64(d.attestor.Signed.Load()) })
	counter("webhook_sent_total", "Events delivered to webhooks by this node.", func() float64 { return float64(d.webhooks.Sent.Load()) })
	counter("webhook_failed_total", "Failed webhook deliveries from this node.", func() float64 { return float64(d.webhooks.Failed.Load()) })
	counter("webhook_skipped_total", "Events and reminders that this node skipped, because a chat server refused them.", func() float64 { return float64(d.webhooks.Skipped.Load()) })
	gauge("webhook_failing", "Webhooks whose deliveries are failing, cluster-wide.", func() float64 { return float64(failingWebhooks(d.node.View())) })
	gauge("publish_status_key_ok", "1 if this node has a valid certificate for signing revocation status responses.", func() float64 {
		_, _, ok := d.attestor.Ready(time.Now())
		return one(ok)
	})
	gauge("provision_orphans", "Key pairs in this node's key store that no key version uses.", func() float64 { return float64(d.provision.State().Orphans) })
	gauge("provision_missing", "Key pairs that this node should have, but that are missing from its key store.", func() float64 { return float64(d.provision.State().Missing) })
	gauge("provision_quarantined", "Key pairs that this node refuses to sign with, for example because the key store returns a different public key than the cluster recorded.", func() float64 { return float64(len(d.provision.State().Quarantined)) })
	gauge("keystore_ok", "1 if the key store is responding.", func() float64 { return one(d.store.Health().OK) })
	gauge("keystore_slow", "1 if the key store's recent signatures were slow, whether or not requests fail.", func() float64 { return one(d.signer.Speed().Slow) })
	gauge("keystore_too_slow", "1 if the key store's signatures exceed request_age, so that requests fail on this node.", func() float64 { return one(d.signer.Speed().Failing) })
	counter("keystore_busy_seconds_total", "Time that the key store would have needed for its signatures at its highest observed rate. The rate of this counter is its utilization.", func() float64 { return d.signer.QueueStats().Busy.Seconds() })
	counter("keystore_calls_total", "Signing calls that reached the key store.", func() float64 { return float64(d.signer.QueueStats().Calls) })
	counter("keystore_queue_seconds_total", "Time that signing calls waited for the key store.", func() float64 { return d.signer.QueueStats().Waited.Seconds() })
	counter("keystore_rejected_total", "Signing requests and batch items that were rejected because the key store had no time for them.", func() float64 { return float64(d.signer.QueueStats().Rejected) })
	gauge("keystore_queue_length", "Signing calls that are waiting for the key store.", func() float64 { return float64(d.signer.QueueStats().Waiting) })
	gauge("keystore_concurrency", "Signing calls that the node currently lets into the key store at a time.", func() float64 { return float64(d.signer.QueueStats().Slots) })
	counter("keystore_restarts_total", "Restarts of the PKCS#11 module's process.", func() float64 { return float64(restarts(d.store)) })
	gauge("disk_reserve_ok", "0 if the data_dir disk is full and the node accepts only revocations and similar restrictions.", func() float64 { return one(!d.full.Load()) })
	gauge("disk_free_bytes", "Free space on the data_dir disk.", func() float64 { return float64(d.diskForecast().FreeBytes) })
	gauge("disk_growth_bytes_per_day", "Long-term growth of the used space on the data_dir disk. The value is 0 if usage is not growing, or if there is no estimate yet.", func() float64 { return float64(d.diskForecast().BytesPerDay) })
	gauge("disk_full_in_seconds", "Estimated time until the data_dir disk is full. The value is +Inf if the estimate exceeds a year, or if there is no estimate yet.", d.secondsUntilDiskFull)
	gauge("audit_head_seq", "Sequence number of the newest audit record on disk.", func() float64 { return float64(d.journal.Head().Seq) })
	gauge("audit_ok", "1 while the audit journal can be written.", func() float64 { return one(d.journal.CheckStorage() == nil) })
	gauge("cluster_signer", "1 if this node has the role signer. Other nodes, such as read replicas, never hold a lease.", func() float64 {
		self := d.node.View().Node(d.node.NodeID())
		return one(self != nil && self.Signer)
	})
	gauge("cluster_log_size", "Number of events in the cluster's replicated log.", func() float64 { return float64(d.node.View().Position().LogSize) })
	d.metrics.MustRegister(d.node.Collector(), &findings{view: d.node.View, clock: time.Now}, newPKICollector(d.node, d.issuing, d.crls, d.responder),
		&healthCollector{cluster: d.clusterHealth}, evidenceCollector{d})
	gauge("cluster_certificate_expires_seconds", "Time until this node's TLS certificate expires.", func() float64 {
		return time.Until(d.cert.Leaf().NotAfter).Seconds()
	})
}

func newSignatureHistogram() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: "chancery_keystore_sign_seconds",
		Help:    "Time that the key store took for a signature, without waiting for its turn. A call that exceeds request_age counts until the node abandons it.",
		Buckets: []float64{.001, .005, .025, .1, .25, .5, 1, 1.5, 2.5, 5, 10}})
}

func one(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
