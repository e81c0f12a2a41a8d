package daemon

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	custodyProblems = prometheus.NewDesc("chancery_custody_problems", "Number of key and CRL problems that chancery status reports, by problem code.", []string{"code", "severity"}, nil)
	leakedVerifiers = prometheus.NewDesc("chancery_leaked_key_verifiers", "Number of verifier machines in each state, summed over all compromised keys. Those that trust or are silent may still accept one. It is recounted every 30 seconds.", []string{"class", "state"}, nil)
	leakedCerts     = prometheus.NewDesc("chancery_leaked_certificate_verifiers", "Number of machines of required consumers that lack the revocation of a compromised certificate after two minutes, or are silent about it, summed over all CAs.", nil, nil)
	probeNotices    = prometheus.NewDesc("chancery_consumer_probe_notice", "1 for each required consumer with the notice probe_failing, withdrawn_key_accepted, consumer_untested or consumer_test_outdated.", []string{"consumer", "code"}, nil)
	pkiCRLSigners   = pkiDesc("crl_signers", "Number of running nodes that can sign this CRL.", "issuer", "kid")
	pkiCRLOutdated  = pkiDesc("crl_outdated", "1 if the CRL that this node serves is missing a revocation, or still lists a reinstated certificate.", "issuer", "kid")
	pkiCRLInUse     = pkiDesc("crl_in_use", "1 if verifiers still need this CRL. They need it as long as the CA key issues certificates, or any of its certificates is valid.", "issuer", "kid")
	pkiCAActive     = pkiDesc("ca_active", "1 if this CA key belongs to its issuer's active version, and a node of the cluster holds it.", "issuer", "kid")
	pkiDeadline     = pkiDesc("reissue_deadline_seconds", "Time left to reissue certificates after a CA key is lost. When the CA's last CRL expires, verifiers reject every certificate that chains to the lost key.", "issuer")
)

// keyProblemsTTL limits how often a scrape visits every key.
const keyProblemsTTL = 30 * lifecycle.Second

type problemLabels struct {
	code     health.Code
	critical bool
}

type verifierLabels struct {
	class lifecycle.ConsumerClass
	state lifecycle.VerifierState
}

// healthCollector exports the problems of package health.
type healthCollector struct {
	cluster    func() health.Cluster
	dependents health.Dependents
	lists      health.RevocationLists

	mu        sync.Mutex // protects the fields below
	keyCounts map[problemLabels]int
	verifiers map[verifierLabels]int // replaced, never modified
	countedAt lifecycle.Instant
	outages   health.Outages // at countedAt
}

func (d *Daemon) clusterHealth() health.Cluster {
	status, v := d.clusterStatus(context.Background()), d.node.View() // the survey has its own timeout
	return health.Cluster{View: v, Now: lifecycle.Instant(time.Now().UnixMilli()), Outages: status.Outages(v), Served: d.crls.Served}
}

func (d *Daemon) unavailableNodes(ctx context.Context) []lifecycle.NodeID {
	status := d.clusterStatus(ctx)
	outages := status.Outages(d.node.View())
	for id, h := range status.Nodes {
		if h.Relayed && h.Silent { // it is running, but this node cannot give it any work
			outages[id] = health.Unreachable
		}
	}
	return slices.Collect(maps.Keys(outages))
}

// Describe implements prometheus.Collector.
func (c *healthCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{custodyProblems, leakedVerifiers, leakedCerts, probeNotices, pkiCRLSigners, pkiCRLOutdated, pkiCRLInUse, pkiCAActive, pkiDeadline} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *healthCollector) Collect(out chan<- prometheus.Metric) {
	emit := func(d *prometheus.Desc, value int, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	h := c.cluster()
	h.Lists = &c.lists
	counts, verifiers := c.scanKeys(h)
	for _, class := range lifecycle.ConsumerClasses {
		for _, state := range lifecycle.VerifierStates {
			emit(leakedVerifiers, verifiers[verifierLabels{class, state}], string(class), string(state))
		}
	}
	late := 0
	for _, holdout := range h.StillAccepting().LeakedCertificates() {
		late += holdout.Machines
	}
	emit(leakedCerts, late)
	for _, n := range h.ProbeNotices() {
		emit(probeNotices, 1, n.Subject, string(n.Code))
	}
	deadlines := map[lifecycle.KeyID]lifecycle.Instant{}
	for _, p := range h.IssuerProblems(&c.dependents) {
		counts[problemLabels{p.Code, p.Critical}]++
		if first, ok := deadlines[p.Key]; p.Code == health.ReissueDeadline && (!ok || p.Deadline < first) {
			deadlines[p.Key] = p.Deadline
		}
	}
	for _, code := range health.Codes {
		emit(custodyProblems, counts[problemLabels{code, false}], string(code), wire.Warning)
		emit(custodyProblems, counts[problemLabels{code, true}], string(code), wire.Critical)
	}
	for issuer, at := range deadlines {
		emit(pkiDeadline, int(lifecycle.Milliseconds(at-h.Now)/lifecycle.Second), string(issuer))
	}
	for _, ca := range h.View.CACerts("") {
		if h.Now > h.View.RevocationDataUntil(ca) {
			continue
		}
		l, signers := h.CRL(ca), 0
		if !l.Blocked() {
			signers = l.Holders.Running()
		}
		emit(pkiCRLSigners, signers, string(ca.Issuer), ca.KID)
		emit(pkiCAActive, oneIf(h.View.Key(ca.Issuer).Active == ca.Version && len(l.Holders.Remaining()) > 0), string(ca.Issuer), ca.KID)
		emit(pkiCRLOutdated, oneIf(l.Outdated), string(ca.Issuer), ca.KID)
		emit(pkiCRLInUse, oneIf(c.dependents.InUse(h, ca)), string(ca.Issuer), ca.KID)
	}
}

// scanKeys counts the problems and verifiers of all keys. The caller may modify the first map.
func (c *healthCollector) scanKeys(h health.Cluster) (map[problemLabels]int, map[verifierLabels]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.Now < c.countedAt || h.Now >= c.countedAt.Add(keyProblemsTTL) || !maps.Equal(h.Outages, c.outages) {
		c.keyCounts, c.countedAt, c.outages = map[problemLabels]int{}, h.Now, h.Outages
		c.verifiers = map[verifierLabels]int{}
		h.View.EachKey("", func(k *lifecycle.Key) bool {
			for _, m := range h.LeakVerifiers(k.ID) {
				c.verifiers[verifierLabels{m.Consumer.Class, m.State}] += m.Machines
			}
			for _, p := range h.KeyProblems(k) {
				c.keyCounts[problemLabels{p.Code, p.Critical}]++
			}
			return true
		})
		for _, p := range h.CeremonyProblems(h.Ceremony()) {
			c.keyCounts[problemLabels{p.Code, p.Critical}]++
		}
	}
	return maps.Clone(c.keyCounts), c.verifiers
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
