package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ChainExpiry returns the deadline of a certificate that ca issues now, if its chain expires before
// notAfter, and otherwise nil. It reads no CRLs, so it is cheap enough for every issuance.
func ChainExpiry(v *state.View, ca *lifecycle.CACert, notAfter lifecycle.Instant) *Deadline {
	end := report.ChainEnd(v, ca)
	if end >= notAfter {
		return nil
	}
	return &Deadline{At: end, Since: ca.BoundAt, Cause: CAExpired, CA: ca}
}

// renewalBeforeChainEnd is EarlyRenewal for a chain that expires at d.
func (v *Validity) renewalBeforeChainEnd(cert *lifecycle.Certificate, d *Deadline) (w Window, ok bool) {
	view := v.cluster.View
	var possibleSince lifecycle.Instant
	for _, ca := range v.issuingCAs(cert.Issuer) {
		end := report.ChainEnd(view, ca)
		if other := v.ChainDeadline(ca.KID); other != nil {
			end = min(end, other.At)
		}
		if end > max(d.At, v.cluster.Now) {
			ok = true
			possibleSince = max(possibleSince, view.ChainChangedAt(ca.KID), view.Version(ca.Issuer, ca.Version).ActivatedAt)
		}
	}
	if !ok {
		return Window{}, false
	}
	start := min(cert.IssuedAt, d.At.Add(-lifecycle.Minute))
	w = Window{start + (d.At-start)/2, lifecycle.RenewAfter(start, d.At)}
	// A certificate from after the change came from a key pair that still has the old chain, and so may
	// its successor. The others wait only while a new root has time to reach the trust stores.
	if from := max(possibleSince, d.At.Add(-expiryNotice)); cert.IssuedAt <= possibleSince && from < w.From {
		w = Window{from, from + (d.At-from)/3}
	}
	return w, true
}

// RenewalObstacle returns why a successor of cert would not verify for longer than cert does, or "" if
// it may. Automatic renewal waits meanwhile, because it would obtain ever shorter certificates.
func (v *Validity) RenewalObstacle(cert *lifecycle.Certificate) string {
	if _, early := v.EarlyRenewal(cert); early || cert.Revocation != nil {
		return ""
	}
	var last lifecycle.Instant
	for _, ca := range v.issuingCAs(cert.Issuer) {
		last = max(last, report.ChainEnd(v.cluster.View, ca))
	}
	if last == 0 || last > v.End(cert) {
		return ""
	}
	return fmt.Sprintf("the chain of issuer %s is valid only until %s, so a new certificate would not last longer", cert.Issuer, last)
}

// limitingCA returns the highest certificate with which the issuer's longest chain expires. It returns
// nil if the cluster renews that one.
func (v *Validity) limitingCA(issuer lifecycle.KeyID) (limit *report.CAExpiry) {
	view := v.cluster.View
	var last lifecycle.Instant
	for _, ca := range v.issuingCAs(issuer) {
		end := report.ChainEnd(view, ca)
		if end <= last {
			continue
		}
		last, limit = end, nil
		for _, above := range view.CAChain(ca) {
			for _, e := range report.CurrentExpiries(view, above, v.cluster.Now) {
				isHigher := limit == nil || limit.CA != above || e.Part != report.OwnCertificate
				if e.Due == end && isCurrentCertificate(e) && isHigher {
					limit = &e
				}
			}
		}
	}
	return limit
}

// issuingCAs returns the key pairs with which an issuer signs new certificates. An SSH CA has none.
func (v *Validity) issuingCAs(issuer lifecycle.KeyID) (cas []*lifecycle.CACert) {
	for _, ca := range v.cluster.View.CACerts(issuer) {
		if v.cluster.issues(ca) {
			cas = append(cas, ca)
		}
	}
	return cas
}
