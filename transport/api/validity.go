package api

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.RenewalInfo]("cert.renewal", wire.PathRenewalInfo, "Check whether a certificate must be renewed early", (*call).showRenewal).ofKind(open, 0))
}

// validity returns the certificate deadlines in the request's state.
func (c *call) validity() *health.Validity {
	if c.deadlines == nil {
		c.deadlines = c.localHealth(c.snap.View).Validity()
	}
	return c.deadlines
}

// applyDeadline corrects the description of a certificate whose chain fails before it expires.
// Its status is then unverifiable: clients take "revoked" to mean that it has its own revocation.
func (c *call) applyDeadline(w *wire.Certificate, cert *lifecycle.Certificate) {
	if window, early := c.validity().EarlyRenewal(cert); early {
		w.RenewAfter = min(w.RenewAfter, wire.Time(window.From))
	}
	d := c.validity().Deadline(cert)
	if d != nil && d.Cause == health.CAExpired {
		w.RenewAfter = min(w.RenewAfter, renewAfter(cert.Serial, cert.NotBefore, d.At))
	} else if d != nil {
		w.RenewAfter = min(w.RenewAfter, wire.Time(d.At))
	}
	w.Deadline = transport.ChainDeadline(d, c.now())
	w.Status = w.Deadline.Status(w.Status)
}

// applyLimits corrects the description of an unrevoked certificate that the limits of a CA reject. It leaves
// RenewAfter, because a renewal would not help. der is nil unless the certificate was imported.
func (c *call) applyLimits(w *wire.Certificate, cert *lifecycle.Certificate, der []byte) {
	if !w.Unrevoked() {
		return
	}
	check := c.validity().CheckLimits(cert, der)
	w.Warning = check.Warning
	if check.Deadline != nil {
		w.Deadline = transport.ChainDeadline(check.Or(c.validity().Deadline(cert)), c.now())
		w.Status = w.Deadline.Status(w.Status)
	}
}

// showRenewal needs no credential, like ACME renewal information: a host that renews with its
// certificate's key has none.
func (c *call) showRenewal() (any, error) {
	c.snap.View = c.Service.View()
	cert, err := c.certificateRow()
	if err != nil {
		return nil, err
	}
	info := wire.RenewalInfo{Serial: cert.Serial.String(), Deadline: transport.ChainDeadline(c.validity().Deadline(cert), c.now())}
	if window, early := c.validity().EarlyRenewal(cert); early {
		info.RenewEarlyAt = wire.Time(window.From)
	}
	if r := cert.Revocation; r != nil {
		info.RevocationReason = r.Reason
	}
	// A host that has a new credential moves off a compromised source before an admin revokes the rest.
	if k := c.snap.Key(cert.Issuer); k != nil && cert.Instance == "" && !cert.NodeTLS() {
		why, err := c.snap.RenewalNeedsCredentials(cert, k.Active)
		if err != nil {
			return nil, err
		}
		if why != "" {
			info.RenewEarlyAt = wire.Time(cert.IntentAt)
		}
	}
	if info.RenewEarlyAt == 0 {
		info.WaitReason = c.validity().RenewalObstacle(cert)
	}
	return info, c.validity().Err()
}

// findByEnd runs q with the request's ends_after and ends_before filters.
func (c *call) findByEnd(q state.CertQuery) (state.CertPage, error) {
	from, to, err := c.endRange()
	if err != nil {
		return state.CertPage{}, err
	}
	q.From = max(q.From, from)
	if to != 0 {
		lastExpiry := c.validity().LastExpiry(from, to) // the index is ordered by expiry
		q.To = min(cmp.Or(q.To, lastExpiry), lastExpiry)
	}
	page, err := c.snap.FindCertificates(q)
	page.Certificates = slices.DeleteFunc(page.Certificates, func(cert *lifecycle.Certificate) bool { return !c.endsWithin(cert, from, to) })
	return page, cmp.Or(err, c.validity().Err())
}

// endRange returns the request's ends_after and ends_before filters, or 0 for a missing one.
func (c *call) endRange() (from, to lifecycle.Instant, err error) {
	after, afterErr := c.instant(wire.QueryEndsAfter)
	before, beforeErr := c.instant(wire.QueryEndsBefore)
	return instantOf(after), instantOf(before), cmp.Or(afterErr, beforeErr)
}

func (c *call) endsWithin(cert *lifecycle.Certificate, from, to lifecycle.Instant) bool {
	end := c.validity().End(cert)
	return end >= from && (to == 0 || end <= to)
}
