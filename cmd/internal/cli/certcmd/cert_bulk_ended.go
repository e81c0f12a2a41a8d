package certcmd

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A selection can contain a certificate that has expired or is already revoked. Revoking it still has an
// effect if its series has valid members, if it reports the key as compromised, or if it dismisses a
// certificate that is reported as late.

// filtersReportKeys reports whether the filters also select revoked certificates.
func filtersReportKeys(s *cmdutil.Session, reason lifecycle.Reason) bool {
	return reason == lifecycle.KeyCompromise && !selectsWhatRenewalsCorrect(s)
}

// addUnreported is add for a revoked certificate that matches the filters of a keyCompromise. Unless that
// was its reason, the key can still sign, log in and be certified.
func (b *bulk) addUnreported(c *wire.Certificate) {
	r := c.Revocation
	if r != nil && r.Reason != lifecycle.KeyCompromise && !r.Unrecorded && c.SPKISHA256 != "" && !b.isSpared(c) {
		b.add(c)
	}
}

// addLapsed is add for the expired certificates that match the filters and are still reported as late, if
// the reason dismisses them. It needs a filter that specifies their holder, because a broader revocation
// must not end the alert about a service that has stopped renewing.
func addLapsed(s *cmdutil.Session, c *client.Client, b *bulk, filters []client.Option) error {
	now := wire.AsTime(time.Now()).Instant()
	specifiesHolder := s.String("name") != "" || s.String("requester") != ""
	if !specifiesHolder || !b.reason.Dismisses(now, now) {
		return nil
	}
	return client.All(func(page ...client.Option) (wire.List[wire.Certificate], error) {
		return c.Certificates(s.Ctx, slices.Concat(filters, page, []client.Option{client.Query(wire.QueryState, wire.CertificateLate)})...)
	}, func(cert wire.Certificate) error {
		if cert.Late && !cert.Unrevoked() {
			b.hasLapsed = true
			b.add(&cert)
		}
		return nil
	})
}

// noteEnded remembers a skipped certificate whose revocation may have such an effect. Only the cluster can tell.
func (b *bulk) noteEnded(c *wire.Certificate) {
	hasRenewals := c.Replaces != "" || c.ReplacedBy != ""
	if b.reason.IsCompromise() || c.Late || (hasRenewals && b.reason != lifecycle.Superseded) {
		b.ended[c.Issuer] = append(b.ended[c.Issuer], c)
	}
}

// selectEnded adds those of the remembered certificates whose revocation has an effect.
func selectEnded(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, b *bulk) error {
	in.CA = true // include leaves them out if they are not meant
	for _, issuer := range output.SortedKeys(b.ended) {
		in.Issuer = issuer
		for batch := range slices.Chunk(b.ended[issuer], describedBatch) {
			effective, err := findEffective(s, c, in, batch)
			if err != nil {
				return err
			}
			for _, cert := range effective {
				if b.Skipped[cert.Status]--; b.Skipped[cert.Status] == 0 {
					delete(b.Skipped, cert.Status)
				}
				b.include(cert)
			}
		}
	}
	return nil
}

// reportsEach reports whether the reason is news for every certificate, so that no bisection is needed.
func reportsEach(reason lifecycle.Reason, certs []*wire.Certificate) bool {
	return reason.IsCompromise() && !slices.ContainsFunc(certs, func(c *wire.Certificate) bool {
		return c.Revocation == nil || c.Revocation.Reason.IsCompromise() || c.NotAfter.Time().Before(time.Now())
	})
}

// dismissesEach is reportsEach for expired certificates that are still reported as late.
func dismissesEach(reason lifecycle.Reason, certs []*wire.Certificate) bool {
	now := wire.AsTime(time.Now()).Instant()
	return !slices.ContainsFunc(certs, func(c *wire.Certificate) bool { return !c.Late || !reason.Dismisses(c.NotAfter.Instant(), now) })
}

// findEffective plans the revocation of certs, and bisects them unless it would change nothing. That
// takes one request for each batch of a command that is being repeated. It omits a certificate that the
// caller may not revoke, which would otherwise keep the valid ones from being revoked.
func findEffective(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, certs []*wire.Certificate) ([]*wire.Certificate, error) {
	in.Serials = nil
	for _, cert := range certs {
		in.Serials = append(in.Serials, cert.Serial)
	}
	_, err := c.RevokeCertificates(s.Ctx, in, client.Plan())
	code := wire.CodeOf(err)
	refusedForOne := code == wire.CertificateExpired || code == wire.Denied || code == wire.FormatTooLow // such as an archived one
	switch {
	case code == wire.CertificateRevoked, refusedForOne && len(certs) == 1:
		return nil, nil
	case err != nil && !refusedForOne:
		return nil, err
	case len(certs) == 1, err == nil && (reportsEach(in.Reason, certs) || dismissesEach(in.Reason, certs)):
		return certs, nil
	}
	first, err := findEffective(s, c, in, certs[:len(certs)/2])
	if err != nil {
		return nil, err
	}
	second, err := findEffective(s, c, in, certs[len(certs)/2:])
	return slices.Concat(first, second), err
}
