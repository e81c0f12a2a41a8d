package daemon

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Labels are issuers, their instances (kid) and profiles, which only administrators can
// create.
var (
	pkiIssued   = pkiDesc("certificates_issued_total", "Certificates issued by this node.", "issuer", "profile")
	pkiRefused  = pkiDesc("certificates_refused_total", "Requests for certificates that this node refused.", "issuer", "profile")
	pkiRecorded = pkiDesc("certificates_recorded_total", "Certificates recorded cluster-wide, including revoked ones.", "issuer", "kid")
	pkiRevoked  = pkiDesc("certificates_revoked_total", "Certificates revoked permanently, cluster-wide.", "issuer", "kid")
	pkiHeld     = pkiDesc("certificates_held", "Certificates that are revoked temporarily, with the reason certificateHold.", "issuer", "kid")
	pkiIntents  = pkiDesc("intents_unfinished", "Certificates whose issuance has started but not completed.", "issuer", "kid")
	pkiEnding   = pkiDesc("certificates_ending", "Number of certificates that expire soon. The days label gives the period: 7 or 30 days. The count includes revoked and renewed certificates, and is updated every 5 minutes.", "issuer", "days")
	pkiCAEnds   = pkiDesc("ca_certificate_expires_seconds", "Time until the first certificate expires in the chain of one of the issuer's key pairs, including its own and an external root. It is negative once one of them has expired.", "issuer", "kid", "node")
	pkiEntries  = pkiDesc("crl_entries", "Number of revoked certificates that this CA key pair will list in its next CRL.", "issuer", "kid")
	pkiNumber   = pkiDesc("crl_number", "Sequence number (CRL Number extension) of the CRL that this node serves.", "issuer", "kid")
	pkiAge      = pkiDesc("crl_age_seconds", "Age of the CRL that this node serves.", "issuer", "kid")
	pkiNext     = pkiDesc("crl_next_update_seconds", "Time until the CRL that this node serves expires (its nextUpdate). The metric is absent if the node has no CRL.", "issuer", "kid")
	pkiAnswers  = pkiDesc("ocsp_responses_total", "OCSP responses sent by this node.", "kind")
	pkiTryLater = pkiDesc("ocsp_try_later_total", "OCSP requests about this CA key's certificates that this node answered with tryLater.", "issuer", "kid")
)

func pkiDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("chancery_pki_"+name, help, labels, nil)
}

// pkiCollector exports metrics about certificates. All but the number of expiring ones come
// from memory.
type pkiCollector struct {
	view      func() *state.View
	clock     func() time.Time
	issuing   *issuing.Service
	crls      *crl.Store
	responder *ocsp.Responder

	mu      sync.Mutex // protects the fields below
	ending  map[string][]uint64
	counted time.Time
}

// endingDays are the periods for which expiring certificates are counted, and endingEvery is
// how long the numbers are cached, because counting reads the index of a month.
var endingDays = []struct {
	days  lifecycle.Milliseconds
	label string
}{{7, "7"}, {30, "30"}}

const endingEvery = 5 * time.Minute

func newPKICollector(node ledger.Ledger, service *issuing.Service, crls *crl.Store, responder *ocsp.Responder) *pkiCollector {
	return &pkiCollector{view: node.View, clock: time.Now, issuing: service, crls: crls, responder: responder}
}

// Describe implements prometheus.Collector.
func (c *pkiCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{pkiIssued, pkiRefused, pkiRecorded, pkiRevoked, pkiHeld, pkiIntents, pkiEnding, pkiCAEnds,
		pkiEntries, pkiNumber, pkiAge, pkiNext, pkiAnswers, pkiTryLater} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *pkiCollector) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	for of, n := range c.issuing.Counts() {
		counter(pkiIssued, n.Issued, of.Issuer, of.Profile)
		counter(pkiRefused, n.Refused, of.Issuer, of.Profile)
	}
	for kind, n := range c.responder.Counters.Each() {
		counter(pkiAnswers, n, kind)
	}
	v, now := c.view(), c.clock()
	ending := c.endingSoon(v, now)
	sums := map[lifecycle.KeyID][]uint64{}
	for _, ca := range v.CACerts("") {
		c.instance(out, v, ca, now)
		exportChainEnd(out, v, ca, now)
		if sums[ca.Issuer] == nil {
			sums[ca.Issuer] = make([]uint64, len(endingDays))
		}
		for i, n := range ending[ca.KID] {
			sums[ca.Issuer][i] += n
		}
	}
	for issuer, sum := range sums {
		for i, n := range sum {
			out <- prometheus.MustNewConstMetric(pkiEnding, prometheus.GaugeValue, float64(n), string(issuer), endingDays[i].label)
		}
	}
}

// exportChainEnd exports when the chain of a key pair expires. It continues after the expiry while the issuer
// depends on that key pair, so that an alert does not end when issuance fails.
func exportChainEnd(out chan<- prometheus.Metric, v *state.View, ca *lifecycle.CACert, now time.Time) {
	if ca.Revocation != nil {
		return
	}
	if expired := !time.UnixMilli(int64(ca.NotAfter)).After(now); expired {
		isActive := v.Key(ca.Issuer).Active == ca.Version && len(health.Cluster{View: v}.CAHolders(ca).Remaining()) > 0
		if !isActive {
			return
		}
	}
	node := ca.Node.Short()
	if n := v.Node(ca.Node); n != nil {
		node = n.Name
	}
	chainLeft := time.UnixMilli(int64(report.ChainEnd(v, ca))).Sub(now)
	out <- prometheus.MustNewConstMetric(pkiCAEnds, prometheus.GaugeValue, chainLeft.Seconds(), string(ca.Issuer), ca.KID, node)
}

// instance exports the metrics of one instance of an issuer. It omits instances that no longer
// sign CRLs, because a rotated issuer would have more and more of them.
func (c *pkiCollector) instance(out chan<- prometheus.Metric, v *state.View, ca *lifecycle.CACert, now time.Time) {
	if !time.UnixMilli(int64(v.RevocationDataUntil(ca))).After(now) {
		return
	}
	issuer := string(ca.Issuer)
	show := func(d *prometheus.Desc, kind prometheus.ValueType, value float64) {
		out <- prometheus.MustNewConstMetric(d, kind, value, issuer, ca.KID)
	}
	t := v.CertTally(ca.KID)
	show(pkiRecorded, prometheus.CounterValue, float64(t.Issued))
	show(pkiRevoked, prometheus.CounterValue, float64(t.Revoked))
	show(pkiTryLater, prometheus.CounterValue, float64(c.responder.TryLaterCount(ca.KID)))
	show(pkiHeld, prometheus.GaugeValue, float64(t.Held))
	show(pkiIntents, prometheus.GaugeValue, float64(t.Intents))
	show(pkiEntries, prometheus.GaugeValue, float64(t.OnCRL))
	if p := c.crls.Get(ca.KID, 0); p != nil {
		show(pkiNumber, prometheus.GaugeValue, float64(p.Number))
		signed := p.ThisUpdate.Add(time.Duration(lifecycle.Backdate) * time.Millisecond)
		show(pkiAge, prometheus.GaugeValue, max(now.Sub(signed), 0).Seconds())
		show(pkiNext, prometheus.GaugeValue, p.NextUpdate.Sub(now).Seconds())
	}
}

// endingSoon returns the number of expiring certificates, and counts again if the cached one
// is too old. If the state cannot be read, it returns nothing.
func (c *pkiCollector) endingSoon(v *state.View, now time.Time) map[string][]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ending != nil && now.Sub(c.counted) < endingEvery {
		return c.ending
	}
	from := lifecycle.Instant(now.UnixMilli())
	until := make([]lifecycle.Instant, len(endingDays))
	for i, e := range endingDays {
		until[i] = from.Add(e.days * lifecycle.Day)
	}
	ending, err := v.Ending(from, until...)
	if err != nil {
		return nil
	}
	c.ending, c.counted = ending, now
	return ending
}
