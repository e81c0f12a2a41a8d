// Package renewalfleet replays the requests of clients that renew their own certificates, over months
// of simulated time, and checks what Slack and the API tell their operator.
//
// The ACME, EST, Vault and API handlers and the webhook sender are the real ones. Raft and the audit
// journal are stand-ins.
package renewalfleet

import (
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	day = 24 * time.Hour

	step    = 2 * time.Hour
	runTime = 92 * day // certbot's first certificate expires in it
	stopAt  = 20 * day
)

// A machine runs one client.
type machine struct {
	name    string
	renewAt float64 // the part of a certificate's lifetime after which the client replaces it
	request requestFunc

	cert *x509.Certificate
}

func (m *machine) isDue() bool {
	if m.cert == nil {
		return true
	}
	lifetime := m.cert.NotAfter.Sub(m.cert.NotBefore)
	return time.Since(m.cert.NotBefore) >= time.Duration(m.renewAt*float64(lifetime))
}

func (m *machine) serial() string { return serialOf(m.cert) }

func serialOf(cert *x509.Certificate) string {
	serial, _ := lifecycle.SerialOf(cert.SerialNumber.Bytes()) // the cluster has issued it
	return serial.String()
}

// newFleet returns two replicas of each client. Replicas have the same principal and names. One more
// server has a certificate for each of two key algorithms.
func newFleet(c *cluster) (fleet []*machine) {
	for _, replica := range []string{"a", "b"} {
		fleet = append(fleet,
			// Its timer fires twice a day, so it can be twelve hours past two thirds of 90 days.
			&machine{name: "certbot-" + replica, renewAt: 60.5 / 90, request: c.newCertbot()},
			// It draws an instant between 85% and 95%.
			&machine{name: "vault-agent-" + replica, renewAt: 0.945, request: c.newVaultAgent()},
			&machine{name: "est-device-" + replica, renewAt: 2.0 / 3, request: c.newESTDevice()},
			// It adds a random delay of up to 5%.
			&machine{name: "daemon-" + replica, renewAt: 2.0/3 + 0.05, request: c.newRenewalDaemon()},
		)
	}
	withRSA, withECDSA := c.newDualCertbot()
	return append(fleet,
		&machine{name: "dual-rsa", renewAt: 60.5 / 90, request: withRSA},
		&machine{name: "dual-ecdsa", renewAt: 60.5 / 90, request: withECDSA},
	)
}

func TestHealthyFleetGetsNoReminder(t *testing.T) {
	slack := startSlack(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, slack.url)
		fleet := newFleet(c)
		for c.age() < runTime {
			c.runDue(fleet)
			if messages := slack.take(); len(messages) > 0 {
				t.Fatalf("after %s, Slack got %q", c.age(), messages)
			}
			if late, findings := c.lateRenewals(), c.renewalFindings(); len(late)+len(findings) > 0 {
				t.Fatalf("after %s, the report has %+v, and status %+v", c.age(), late, findings)
			}
		}
	})
}

func TestReplacedCertificateIsGoodButNotCurrent(t *testing.T) {
	slack := startSlack(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, slack.url)
		fleet := newFleet(c)
		var wantGood, wantCurrent []string
		for _, m := range fleet {
			m.cert = m.request(nil)
			wantGood = append(wantGood, m.serial())
		}
		c.pass(time.Hour)
		for _, m := range fleet {
			m.cert = m.request(m.cert) // as with certbot renew --force-renewal
			wantGood = append(wantGood, m.serial())
			wantCurrent = append(wantCurrent, m.serial())
		}
		for state, want := range map[string][]string{wire.Good: wantGood, wire.CertificateCurrent: wantCurrent} {
			slices.Sort(want)
			if got := c.serials(state); !slices.Equal(got, want) {
				t.Errorf("the %s certificates are %q, want %q", state, got, want)
			}
		}
	})
}

func TestStoppedClientIsReportedInTime(t *testing.T) {
	for name, wantNotice := range map[string]time.Duration{
		"certbot-a":     14 * day,
		"certbot-b":     14 * day,
		"dual-rsa":      14 * day,
		"vault-agent-a": 12 * time.Hour,
		"vault-agent-b": 12 * time.Hour,
		"est-device-a":  4 * day,
		"daemon-b":      day,
	} {
		t.Run(name, func(t *testing.T) {
			slack := startSlack(t)
			synctest.Test(t, func(t *testing.T) { stopClient(t, slack, name, wantNotice) })
		})
	}
}

// stopClient runs the fleet until the last certificate of one stopped machine expires.
func stopClient(t *testing.T, slack *slackServer, name string, wantNotice time.Duration) {
	c := newCluster(t, slack.url)
	fleet := newFleet(c)
	for c.age() < stopAt {
		c.runDue(fleet)
	}
	n := slices.IndexFunc(fleet, func(m *machine) bool { return m.name == name })
	stopped := fleet[n]
	fleet = slices.Delete(fleet, n, n+1)

	reportedAt := map[string]time.Time{} // by view
	note := func(view string) {
		if _, known := reportedAt[view]; !known {
			reportedAt[view] = time.Now()
		}
	}
	for time.Until(stopped.cert.NotAfter) > step {
		c.runDue(fleet)
		for _, message := range slack.take() {
			if !strings.Contains(message, "Certificates to renew: 1") || !strings.Contains(message, stopped.serial()) {
				t.Fatalf("after %s, Slack got %q, want only %s", c.age(), message, stopped.serial())
			}
			note("Slack")
		}
		for _, r := range c.lateRenewals() {
			if string(r.ID) != stopped.serial() {
				t.Fatalf("after %s, the report has %+v, want only %s", c.age(), r, stopped.serial())
			}
			note("report renewals")
		}
	}
	if len(reportedAt) != 2 {
		t.Errorf("it was reported in %q, want Slack and the report", slices.Sorted(maps.Keys(reportedAt)))
	}
	for view, at := range reportedAt {
		if notice := stopped.cert.NotAfter.Sub(at); notice < wantNotice {
			t.Errorf("%s reported it %s before its expiry, want at least %s", view, notice, wantNotice)
		}
	}
	c.wantLateEverywhere(stopped.serial())
	for time.Since(stopped.cert.NotAfter) < day {
		c.runDue(fleet)
	}
	c.wantLateEverywhere(stopped.serial())
	if !slices.ContainsFunc(get[wire.Status](c, wire.PathStatus).Problems, func(p wire.Problem) bool { return p.Code == "certificates_expired" }) {
		t.Error("status has no problem a day after the certificate has expired")
	}
	c.revoke(stopped.serial())
	c.pass(step)
	c.wantLateEverywhere()
}

// The job's certificates overlap like renewals, but it needs none once it has finished.
func TestSigningJobIsNeverLate(t *testing.T) {
	slack := startSlack(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, slack.url)
		sign := c.newSigningJob()
		for range 3 {
			sign(nil)
			c.pass(step)
		}
		c.pass(step)
		c.wantLateEverywhere()
	})
}
