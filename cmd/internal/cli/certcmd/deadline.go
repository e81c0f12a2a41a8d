package certcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// renewalInfoInterval is well below the default lifetime of a CRL.
	renewalInfoInterval = 15 * time.Minute
	renewalInfoTimeout  = 5 * time.Second
)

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
	if wire.CodeOf(err) == wire.NotFound {
		return &wire.RenewalInfo{}, nil
	} else if err != nil {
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
	}
	return info, nil
}

// renewalAdvice is the cluster's last response about one certificate.
type renewalAdvice struct {
	serial    string
	renewAt   wire.Time
	checkedAt time.Time
}

// advance returns scheduled, or the earlier time at which the cluster wants cert renewed. A new
// certificate is first checked at the next interval, which limits the rate of early renewals.
func (r *renewer) advance(ctx context.Context, cert *renewable, scheduled time.Time) time.Time {
	if serial := string(cert.serial); serial != r.advice.serial {
		r.advice.serial, r.advice.renewAt = serial, 0
	}
	if now := r.now(); now.Before(scheduled) && now.Sub(r.advice.checkedAt).Abs() >= renewalInfoInterval {
		r.advice.checkedAt = now
		if info, err := r.info(ctx, cert); err != nil {
			r.log.Warn("cannot check whether the certificate needs early renewal", "file", r.file, "err", err)
		} else {
			r.advice.renewAt = info.RenewEarlyAt
			switch info.RevocationReason {
			case "":
			case lifecycle.CertificateHold: // the daemon continues, because the hold may end
				r.log.Warn("the certificate is on hold, and verifiers reject it", "file", r.file)
			default: // the renewal fails, and reports the revocation
				r.advice.renewAt = wire.Time(cert.notBefore.UnixMilli())
			}
			if d := info.Deadline; d != nil {
				r.log.Warn("the certificate stops verifying before it expires", "file", r.file, "at", d.At.String(), "cause", d.Detail, "renewal_helps", info.RenewEarlyAt != 0)
			}
		}
	}
	if at := r.advice.renewAt; at != 0 && at.Time().Before(scheduled) {
		return at.Time()
	}
	return scheduled
}

func formatDeadline(d *wire.ChainDeadline) string {
	if d == nil {
		return ""
	}
	return fmt.Sprintf("%s: %s", output.Time(d.At), d.Detail)
}
