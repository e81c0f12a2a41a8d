package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newTestPKICollector makes a collector over a cluster in memory.
func newTestPKICollector(t *testing.T) (*pkitest.PKI, *pkiCollector) {
	p := pkitest.NewPKI(t, 2)
	crls, err := crl.OpenStore(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	service := issuing.New(issuing.Config{Ledger: p.Ledger})
	c := newPKICollector(p.Ledger, service, crls, ocsp.NewResponder(ocsp.Config{}))
	c.clock = p.Ledger.Clock().Now
	return p, c
}

// values gathers what the collector shows: name and labels, and the number.
func values(t *testing.T, c prometheus.Collector) map[string]float64 {
	t.Helper()
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				if l.GetName() != "kid" {
					name += " " + l.GetValue()
				}
			}
			out[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return out
}

func TestCAExpiryMetricOutlastsAnActiveCA(t *testing.T) {
	p, c := newTestPKICollector(t)
	c.clock = func() time.Time { return p.Corp[0].Cert.NotAfter.Add(time.Hour) }
	if left := values(t, c)["chancery_pki_ca_certificate_expires_seconds corp n1"]; left >= 0 {
		t.Errorf("an hour after the expiry, the metric is %v", left)
	}
}

func TestCAExpiryMetricCoversTheChain(t *testing.T) {
	p, c := newTestPKICollector(t)
	p.External("partner", time.Hour)
	if left := values(t, c)["chancery_pki_ca_certificate_expires_seconds partner n1"]; left < 3599 || left > 3600 {
		t.Errorf("the root expires in an hour, but the metric is %v", left)
	}
}

func TestCRLMetricsContinueWithEarlierCACertificate(t *testing.T) {
	p, c := newTestPKICollector(t)
	p.MoveToShortLivedRoot("short", time.Hour)
	p.Ledger.Pass(t, 2*time.Hour)
	got := values(t, c)
	if _, exported := got["chancery_pki_crl_entries corp"]; !exported {
		t.Error("corp still signs CRLs, but has no metrics for them")
	}
	if left, exported := got["chancery_pki_ca_certificate_expires_seconds corp n1"]; !exported || left >= 0 {
		t.Errorf("corp cannot issue, but its expiry metric is %v (exported: %t), which ends the alert", left, exported)
	}
}

func TestPKIMetrics(t *testing.T) {
	p, c := newTestPKICollector(t)
	for i := range 3 {
		p.Issue(0, fmt.Sprintf("h%d.test", i))
	}
	p.Announce(1, "open.test")
	gone := p.Issue(1, "gone.test")
	serial, _ := lifecycle.SerialOf(gone.Cert.SerialNumber.Bytes())
	p.Revoke(serial, lifecycle.Superseded)
	if _, err := c.issuing.Issue(t.Context(), issuing.Order{Issuer: "made-up", Profile: "server"}); err == nil {
		t.Fatal("issued nothing from nobody")
	}
	c.responder.Malformed()
	got := values(t, c)
	for name, want := range map[string]float64{
		"chancery_pki_certificates_recorded_total corp":   4,
		"chancery_pki_certificates_recorded_total root":   2, // the CA certificates
		"chancery_pki_certificates_revoked_total corp":    1,
		"chancery_pki_certificates_held corp":             0,
		"chancery_pki_intents_unfinished corp":            1,
		"chancery_pki_crl_entries corp":                   1,
		"chancery_pki_certificates_refused_total  server": 1, // the name that somebody made up is not kept
		"chancery_pki_ocsp_responses_total malformed":     1,
		"chancery_pki_ocsp_responses_total signed":        0,
	} {
		if n, ok := got[name]; !ok || n != want {
			t.Errorf("%s is %v (there: %t), want %v", name, n, ok, want)
		}
	}
	for _, name := range []string{"chancery_pki_ca_certificate_expires_seconds corp n1", "chancery_pki_ca_certificate_expires_seconds corp node2"} {
		if got[name] <= 0 {
			t.Errorf("%s is %v of %v", name, got[name], got)
		}
	}
	if got["chancery_pki_certificates_ending 30 corp"] < got["chancery_pki_certificates_ending 7 corp"] {
		t.Errorf("more certificates end in a week than in a month: %v", got)
	}
	p.Ledger.Clock().Advance(100 * 365 * 24 * time.Hour)
	for name := range values(t, c) {
		if name == "chancery_pki_crl_entries corp" {
			t.Error("an instance whose CA certificate has expired is still shown")
		}
	}
}

func TestHealthMetrics(t *testing.T) {
	p := pkitest.NewPKI(t, 2)
	p.Revoke(p.Issue(0, "a.test").Serial(), lifecycle.Superseded)
	got := values(t, &healthCollector{cluster: func() health.Cluster {
		return health.Cluster{View: p.Ledger.View(), Now: p.Ledger.Clock().At(), Outages: health.Outages{p.Nodes[0]: health.Unreachable}}
	}})
	for name, want := range map[string]float64{
		"chancery_pki_crl_signers root":                             0,
		"chancery_pki_crl_signers corp":                             1,
		"chancery_pki_crl_outdated corp":                            1,
		"chancery_pki_crl_in_use root":                              1,
		"chancery_custody_problems revocation_unpublished critical": 1,
		"chancery_custody_problems key_unavailable warning":         1,
		"chancery_custody_problems no_key_pair critical":            0,
	} {
		if n, ok := got[name]; !ok || n != want {
			t.Errorf("%s = %v (exported: %t), want %v", name, n, ok, want)
		}
	}
}

func TestLeakedCertificateMetric(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	l := p.Ledger
	l.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 2, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: l.Clock().At().Add(lifecycle.Day)}})
	collector := &healthCollector{cluster: func() health.Cluster { return health.Cluster{View: l.View(), Now: l.Clock().At()} }}
	p.Revoke(p.Issue(0, "leaked.test").Serial(), lifecycle.KeyCompromise)
	for _, want := range []float64{0, 2} {
		if got, served := values(t, collector)["chancery_leaked_certificate_verifiers"]; got != want || !served {
			t.Errorf("got %v (served: %t), want %v", got, served, want)
		}
		l.Pass(t, 2*time.Minute)
	}
}

func TestProbeNoticeMetric(t *testing.T) {
	l := pkitest.NewPKI(t, 1).Ledger
	l.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 2, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: l.Clock().At().Add(lifecycle.Day)}})
	collector := &healthCollector{cluster: func() health.Cluster { return health.Cluster{View: l.View(), Now: l.Clock().At()} }}
	for _, step := range []struct {
		probe lifecycle.ProbeResult
		want  float64
	}{
		{lifecycle.ProbeResult{Inconclusive: "timeout", Withdrawn: []string{"old"}}, 1},
		{lifecycle.ProbeResult{HasRejected: true}, 0},
	} {
		// A series for each machine would be a duplicate, which fails the whole scrape.
		report := &lifecycle.VerifierReport{Files: lifecycle.NoFiles, Probe: &step.probe}
		cmd := l.Command(&command.RecordConfirmations{
			Sets:  []command.LoadedSet{{Key: "corp", Digest: "sha256:" + strings.Repeat("0", 64)}},
			Items: []command.ConfirmationItem{{Consumer: "edge", Instance: "a", Report: report}, {Consumer: "edge", Instance: "b", Report: report}}})
		cmd.Header.Actor = "system"
		if o, err := l.Propose(t.Context(), cmd); err != nil || !o.OK() {
			t.Fatal(o, err)
		}
		got := values(t, collector)
		for _, code := range []string{"probe_failing", "withdrawn_key_accepted", "consumer_untested"} {
			if n := got["chancery_consumer_probe_notice "+code+" edge"]; n != step.want {
				t.Errorf("after %+v: %s = %v, want %v", step.probe, code, n, step.want)
			}
		}
	}
}
