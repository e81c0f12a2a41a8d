package certcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// renewalInfoInterval is well below the default lifetime of a CRL.
	renewalInfoInterval    = 15 * time.Minute
	minRenewalInfoInterval = 5 * time.Second
	renewalInfoTimeout     = 5 * time.Second
)

// chainHint shows which CA of a chain must be renewed.
const chainHint = "chancery report renewals"

// fetchRenewalInfo returns no advice if the node does not know the route.
func fetchRenewalInfo(ctx context.Context, c *client.Client, cert *renewable) (*wire.RenewalInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, renewalInfoTimeout)
	defer cancel()
	serial, ok := lifecycle.SerialOf(cert.serial)
	if !ok {
		return untrackedRenewalInfo(ctx, c, cert)
	}
	info, err := c.RenewalInfo(ctx, serial.String())
	switch wire.CodeOf(err) {
	case wire.CertificateNotFound:
		return untrackedRenewalInfo(ctx, c, cert)
	case wire.NotFound:
		return &wire.RenewalInfo{}, nil
	}
	return info, err
}

// untrackedRenewalInfo derives advice from the public status of a certificate that has no record.
func untrackedRenewalInfo(ctx context.Context, c *client.Client, cert *renewable) (*wire.RenewalInfo, error) {
	if cert.x509 == nil {
		return nil, fmt.Errorf("the cluster has no record of it, so its renewal will fail: replace it with %s", cert.issueCommand)
	}
	status, err := c.CertificateStatusByIssuer(ctx, cert.x509)
	if err != nil {
		return nil, err
	}
	info := new(wire.RenewalInfo)
	if r := status.Revocation; r != nil {
		info.RevocationReason = r.Reason
	}
	if d := status.Deadline; d != nil && d.Passed {
		info.Deadline = d
		// Otherwise the certificate was issued with a failing chain, and its successor would be too.
		if d.OriginalChain || !bornAt(cert).After(d.At.Time()) {
			info.RenewEarlyAt = wire.AsTime(cert.notBefore)
		}
	} else if d != nil && d.Cause == string(health.CAExpired) {
		info.Deadline = d
		if d.OriginalChain { // the successor gets another chain
			born := bornAt(cert)
			info.RenewEarlyAt = wire.AsTime(born.Add(d.At.Time().Sub(born) / 2))
		}
	}
	return info, nil
}

// renewalAdvice is the cluster's last response about one certificate.
type renewalAdvice struct {
	serial     string
	renewAt    wire.Time
	waitReason string    // why a renewal would not help now
	end        time.Time // when the certificate stops verifying; zero before the first response
	checkedAt  time.Time
}

// nextCheck returns when to request new advice. The interval shrinks as the end approaches, so that a
// chain that is renewed at the last moment is still noticed in time.
func (a *renewalAdvice) nextCheck() time.Time {
	interval := renewalInfoInterval
	if left := a.end.Sub(a.checkedAt); left > 0 {
		interval = min(interval, max(left/4, minRenewalInfoInterval))
	}
	return a.checkedAt.Add(interval)
}

// advance returns when to renew cert: as scheduled, earlier if the cluster wants that, or not before the
// next check while no longer certificate is possible. A new certificate is first checked at the next
// interval or when it is due, which limits the rate of early renewals.
func (r *renewer) advance(ctx context.Context, cert *renewable, scheduled time.Time) time.Time {
	if serial := string(cert.serial); serial != r.advice.serial {
		r.advice = renewalAdvice{serial: serial, checkedAt: r.advice.checkedAt}
	}
	now := r.now()
	clockWasSetBack := r.advice.checkedAt.Sub(now) >= renewalInfoInterval
	outdated := !now.Before(r.advice.nextCheck()) || clockWasSetBack
	switch {
	case now.Before(scheduled) || r.advice.waitReason != "":
		if outdated {
			r.fetchAdvice(ctx, cert)
		}
	case cert.x509 != nil && r.advice.checkedAt.Before(scheduled): // only X.509 has a chain to wait for
		r.fetchAdvice(ctx, cert)
	}
	if at := r.advice.renewAt; at != 0 && at.Time().Before(scheduled) {
		return at.Time()
	}
	if r.advice.waitReason != "" && !now.Before(scheduled) {
		return r.advice.nextCheck()
	}
	return scheduled
}

// fetchAdvice updates r.advice, and logs what is wrong with cert. After an error, the renewal no longer
// waits, because the reason may have ended.
func (r *renewer) fetchAdvice(ctx context.Context, cert *renewable) {
	r.advice.checkedAt = r.now()
	r.advice.waitReason = ""
	info, err := r.info(ctx, cert)
	if err != nil {
		r.log.Warn("cannot check whether the certificate needs early renewal", "file", r.file, "err", err)
		return
	}
	r.advice.renewAt = info.RenewEarlyAt
	r.advice.waitReason = info.WaitReason
	r.advice.end = cert.notAfter
	switch info.RevocationReason {
	case "":
	case lifecycle.CertificateHold: // the daemon continues, because the hold may end
		r.log.Warn("the certificate is on hold, and verifiers reject it", "file", r.file)
	default: // the renewal fails, and reports the revocation
		r.advice.renewAt = wire.Time(cert.notBefore.UnixMilli())
	}
	if d := info.Deadline; d != nil {
		r.advice.end = d.At.Time()
		r.log.Warn("the certificate stops verifying before it expires", "file", r.file, "at", d.At.String(), "cause", d.Detail, "renewal_helps", info.RenewEarlyAt != 0)
	}
	if info.WaitReason != "" && !r.now().Before(r.advice.effectiveDue(cert, r.share)) {
		r.log.Warn("the renewal waits until the issuer has a longer chain", "file", r.file, "cause", info.WaitReason, "next", chainHint)
	}
}

// effectiveDue returns when the given share of the time has passed for which cert verifies.
func (a *renewalAdvice) effectiveDue(cert *renewable, share float64) time.Time {
	born := bornAt(cert)
	return born.Add(time.Duration(share * float64(a.end.Sub(born))))
}

func formatDeadline(d *wire.ChainDeadline) string {
	if d == nil {
		return ""
	}
	return fmt.Sprintf("%s: %s", output.Time(d.At), d.Detail)
}
