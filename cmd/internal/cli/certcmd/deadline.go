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

// fetchRenewalInfo returns no advice for a certificate or route that the node does not know, unless
// the certificate cannot be renewed without its record.
func fetchRenewalInfo(ctx context.Context, c *client.Client, cert *renewable) (*wire.RenewalInfo, error) {
	serial, ok := lifecycle.SerialOf(cert.serial)
	if !ok {
		return &wire.RenewalInfo{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewalInfoTimeout)
	defer cancel()
	info, err := c.RenewalInfo(ctx, serial.String())
	if code := wire.CodeOf(err); code == wire.CertificateNotFound && cert.needsRecord {
		return nil, fmt.Errorf("the cluster has no record of it, so its renewal will fail: replace it with %s", cert.issueCommand)
	} else if code == wire.NotFound || code == wire.CertificateNotFound {
		return &wire.RenewalInfo{}, nil
	}
	return info, err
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
