package camodel

import (
	"crypto/x509"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// expiryNotice is how long before a chain expires docs/reference/problems.md promises a finding.
const expiryNotice = 30 * day

// expiryProblems announce that a part of a chain expires.
var expiryProblems = []string{"chain_expiring", "imported_certificate_expiring", "root_expiring", "ceremony_due"}

// firstExpiry returns when the first of some certificates expires.
func firstExpiry(certs []*x509.Certificate) time.Time {
	return slices.MinFunc(certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// signingKeys returns the certified keys with which the operator expects the issuers to sign.
func (w *world) signingKeys() (keys []*caKey) {
	for _, is := range w.issuers {
		for _, k := range w.activeKeys(is) {
			ch := k.currentChain()
			if len(ch) == 0 || k.ended || ch.condemned() || ch.hasDestroyedKey() {
				continue
			}
			root := ch[len(ch)-1]
			expiredInUse := !w.published.current(root.Certificate) && !root.key.disturbed
			if expiredInUse || slices.Contains(w.published.roots, root.Certificate) { // and so is not withdrawn
				keys = append(keys, k)
			}
		}
	}
	return keys
}

// hasDestroyedKey reports whether a CA of the chain can never sign a CRL again. No renewal repairs that.
func (ch chain) hasDestroyedKey() bool {
	return slices.ContainsFunc(ch, func(c *certificate) bool { return c.key.issuer != nil && c.key.inState(lifecycle.Destroyed) })
}

// toRenew returns the certificates of a chain that only a person can replace.
func (w *world) toRenew(ch chain) (certs chain) {
	for i, c := range ch {
		ownIntermediate := !c.isRoot() && c.key.issuer != nil
		// A CA that signs no more needs no certificate, if what it has signed is replaced by then.
		retired := ownIntermediate && !slices.Contains(w.activeKeys(c.key.issuer), c.key)
		if retired && (!firstExpiry(ch[:i].parsed()).After(c.NotAfter) || ch[i-1].isRenewedBefore(c.NotAfter)) {
			continue
		}
		// The cluster has two thirds of the lifetime to renew what it has issued to its own issuers.
		renewedBy := c.NotAfter.Add(-c.NotAfter.Sub(c.NotBefore) / 3)
		if ownIntermediate && c.key.issuer.Kind == lifecycle.IssuingIssuer && w.clock.Now().Before(renewedBy) {
			continue
		}
		certs = append(certs, c)
	}
	return certs
}

// isRenewedBefore reports whether the cluster begins to replace a CA certificate by some time.
func (c *certificate) isRenewedBefore(at time.Time) bool {
	halfLife := c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 2)
	return c.key.issuer != nil && c.key.issuer.Kind == lifecycle.IssuingIssuer && halfLife.Before(at)
}

func (w *world) expiresSoon(c *certificate) bool {
	return c.NotAfter.Before(w.clock.Now().Add(expiryNotice))
}

// checkExpiries requires that no view shows a later date than the certificates have, or is silent about one.
func (w *world) checkExpiries(status wire.Status, trustMap []wire.TrustNode, late []wire.DueRenewal) {
	all := aboutCAs(w.renewals(""))
	late = aboutCAs(late)
	// The date keeps the node from responding with a cached calendar.
	calendar := must(call[wire.Calendar](w.leader(), wire.PathCalendar+"?"+wire.QueryExpires+"="+w.inDays(35), nil))
	keys := w.signingKeys()
	for _, k := range keys {
		w.checkChainEnd(k, trustMap)
		for _, c := range w.toRenew(k.currentChain()) {
			w.checkRenewalListed("renewal-missing", k, c, all)
			if !w.expiresSoon(c) {
				continue
			}
			w.checkAnnounced(k, c, status)
			w.checkRenewalListed("renewal-not-late", k, c, late)
			if !strings.Contains(strings.Join(calendar.Warnings, "\n"), wire.AsTime(c.NotAfter).String()) {
				broken("calendar-ca", "%s, in the chain of %s, expires at %s, but the calendar has only %q", c, k, c.NotAfter, calendar.Warnings)
			}
		}
	}
	w.checkCalendarCounts(calendar)
	w.checkLateRenewals(late)
	for _, p := range status.Problems {
		isCause := func(c *certificate) bool { return w.expiresSoon(c) && c.NotAfter.Equal(p.Deadline.Time()) }
		inUse := slices.ContainsFunc(w.keys, func(k *caKey) bool {
			return k.issuer != nil && slices.Contains(w.activeKeys(k.issuer), k) && slices.ContainsFunc(k.currentChain(), isCause)
		})
		if p.Code == "chain_expiring" && !inUse {
			broken("expiry-false", "no issuer signs with a chain that expires then, but status reports: %s", p.Message)
		}
	}
}

func (w *world) inDays(n time.Duration) string {
	return w.clock.Now().Add(n * day).UTC().Format(time.RFC3339)
}

// renewals returns the rows of report renewals, which the reminders also present.
func (w *world) renewals(query string) []wire.DueRenewal {
	path := wire.PathRenewalReport + "?limit=1000&" + wire.QueryExpires + "=" + w.inDays(5000) + query
	return must(call[wire.List[wire.DueRenewal]](w.leader(), path, nil)).Items
}

func aboutCAs(rows []wire.DueRenewal) []wire.DueRenewal {
	return filter(rows, func(r wire.DueRenewal) bool { return r.Kind == "root" || r.Kind == "ca" || r.Kind == "crl" })
}

// checkChainEnd compares the trust map and issuer show, whose date is also that of the expiry metric.
func (w *world) checkChainEnd(k *caKey, trustMap []wire.TrustNode) {
	end := firstExpiry(k.currentChain().parsed())
	for _, n := range trustMap {
		if n.Name == k.issuer.Name && n.ExpiresAt != 0 && n.ExpiresAt.Time().After(end) {
			broken("trust-map-expiry", "the chain %v expires at %s, but the trust map shows %s", k.currentChain(), end, n.ExpiresAt)
		}
	}
	for _, i := range k.issuer.Instances {
		if i.KID == k.kid && !i.ChainNotAfter.Time().Equal(end) {
			broken("issuer-expiry", "the chain %v expires at %s, but issuer show has %s", k.currentChain(), end, i.ChainNotAfter)
		}
	}
}

// checkRenewalListed requires a row for an issuer of the chain of k that is due when c expires, or earlier.
func (w *world) checkRenewalListed(rule string, k *caKey, c *certificate, rows []wire.DueRenewal) {
	listed := slices.ContainsFunc(rows, func(r wire.DueRenewal) bool {
		inChain := slices.ContainsFunc(k.currentChain(), func(link *certificate) bool { return link.key.caName() == r.Name })
		sameRoot := c.isRoot() && r.Kind == "root" && r.Name == c.key.caName() && r.Due.Time().Before(c.NotAfter) // an earlier copy
		return sameRoot || (inChain && r.Kind != "crl" && r.Due.Time().Equal(c.NotAfter))
	})
	if !listed {
		broken(rule, "%s, in the chain of %s, expires at %s, but the renewals are %v", c, k, c.NotAfter, rows)
	}
}

// checkAnnounced requires a problem with the date of c or an earlier one. For a root that the cluster
// re-signs, a notice is enough.
func (w *world) checkAnnounced(k *caKey, c *certificate, status wire.Status) {
	if c.isRoot() && c.key.issuer == nil && w.published.current(c.Certificate) {
		w.done["outside-root-expires"] = true
		if c.key.outside.crl == nil {
			w.done["outside-root-expires-without-kit"] = true
		}
	}
	ch := k.currentChain()
	if w.clock.Now().After(firstExpiry(ch.parsed())) && w.reports([]string{"issuer_cannot_issue"}, ch) {
		return
	}
	announces := func(p wire.Problem) bool {
		if p.Code == "ceremony_due" { // it has one deadline for all its reasons
			return strings.Contains(p.Message, wire.AsTime(c.NotAfter).String())
		}
		about := slices.ContainsFunc(ch, func(link *certificate) bool { return link.key.caName() == p.Subject })
		return about && slices.Contains(expiryProblems, p.Code) && !p.Deadline.Time().After(c.NotAfter)
	}
	ownRoot := filter(status.Notices, func(p wire.Problem) bool { return p.Code == "root_expiring" })
	if !slices.ContainsFunc(slices.Concat(status.Problems, ownRoot), announces) {
		broken("expiry-unannounced", "%s, in the chain of %s, expires at %s, but status does not report that", c, k, c.NotAfter)
	}
}

// checkLateRenewals requires that status reports every late renewal of a CA.
func (w *world) checkLateRenewals(late []wire.DueRenewal) {
	for _, r := range late {
		reported := slices.ContainsFunc(w.problems, func(p wire.Problem) bool {
			if p.Code == "issuer_cannot_issue" {
				return r.Due.Time().Before(w.clock.Now()) || (p.Subject == r.Name && w.chainHasExpired(r))
			}
			earlier := p.Subject == r.Name && p.Deadline <= r.Due
			return slices.Contains(expiryProblems, p.Code) && (earlier || strings.Contains(p.Message, r.Due.String()))
		})
		if !reported {
			broken("late-unreported", "status does not report the late renewal %v", r)
		}
	}
}

// chainHasExpired reports whether a renewal is that of a key whose chain has expired above it. Status
// reports only the first date of a chain.
func (w *world) chainHasExpired(r wire.DueRenewal) bool {
	k := w.keyByKID(string(r.ID))
	return k != nil && w.clock.Now().After(firstExpiry(k.path()))
}

// endOf returns until when a leaf verifies with the chain that came with it, if nothing is revoked. ok is
// false if it is rejected already.
func (w *world) endOf(l *leaf) (end time.Time, ok bool) {
	delivered := l.delivered.parsed()
	if w.published.verify(delivered) != accepted {
		return end, false
	}
	return firstExpiry(w.published.path(delivered)), true
}

// checkCalendarCounts requires that the calendar counts each leaf in use on the day of its end, or earlier.
func (w *world) checkCalendarCounts(calendar wire.Calendar) {
	var days []string
	for _, l := range w.leaves {
		if l.unrecorded || l.renewed || l.revoked != "" || firstExpiry(append(l.delivered.parsed(), l.rootCertificate())).After(calendar.Until.Time()) {
			continue
		}
		if end, ok := w.endOf(l); ok && end.Before(calendar.Until.Time()) && !w.isReissued(l) {
			days = append(days, end.UTC().Format(time.DateOnly))
		}
	}
	slices.Sort(days)
	for i, last := range days {
		counted := 0
		for _, d := range filter(calendar.Days, func(d wire.CalendarDay) bool { return d.Day <= last }) {
			counted += d.Ending
		}
		if counted <= i {
			broken("calendar-count", "certificates stop verifying on %v, but the calendar counts only %d until %s", days, counted, last)
		}
	}
}

// rootCertificate returns the newest certificate of the CA at the top of the leaf's own hierarchy.
func (l *leaf) rootCertificate() *x509.Certificate {
	direct := l.delivered.direct()
	return direct[len(direct)-1].signer.current.Certificate
}

// checkDeadline requires that a view of a leaf has a deadline if its chain expires first.
func (w *world) checkDeadline(view string, l *leaf, end time.Time, d *wire.ChainDeadline) {
	if !end.Before(l.NotAfter) {
		return
	}
	w.done["chain-ends-first"] = true
	if d == nil || d.At.Time().After(end) {
		broken("deadline-late", "%s stops verifying at %s, but %s has the deadline %v", l.describe(), end, view, d)
	}
}

// checkIssuedDates compares the response to a request for a certificate with the chain in it.
func (w *world) checkIssuedDates(l *leaf, issued wire.IssuedCertificate) {
	end := firstExpiry(append(l.delivered.direct().parsed(), l.rootCertificate()))
	if issued.RenewAfter.Time().After(end) {
		broken("renew-after", "%s stops verifying at %s, but was issued with renew_after %s", l.describe(), end, issued.RenewAfter)
	}
	w.checkDeadline("cert issue", l, end, issued.Deadline)
}

// checkLeafDates compares cert show with a leaf whose chain expires first, or that is in the last sixth
// of the time for which it verifies. A renewal is late by then, whatever its grace period.
func (w *world) checkLeafDates(l *leaf, lateRenewals []wire.DueRenewal) {
	end, ok := w.endOf(l)
	if !ok || l.unrecorded {
		return
	}
	overdue := w.clock.Now().After(end.Add(-end.Sub(l.seenAt) / 6))
	if !overdue && end.Equal(l.NotAfter) {
		return
	}
	shown := must(call[wire.Certificate](w.leader(), wire.Path(wire.PathCertificate, hex.EncodeToString(l.SerialNumber.Bytes())), nil))
	w.checkDeadline("cert show", l, end, shown.Deadline)
	if shown.RenewAfter.Time().After(end) {
		broken("renew-after", "%s stops verifying at %s, but cert show has renew_after %s", l.describe(), end, shown.RenewAfter)
	}
	if !overdue || l.renewed || l.revoked != "" || w.isReissued(l) {
		return
	}
	w.done["late-leaf"] = true
	late := must(call[wire.List[wire.Certificate]](w.leader(), wire.PathCertificates+"?state=late&"+wire.QueryName+"="+l.DNSNames[0], nil)).Items
	if !slices.ContainsFunc(late, func(c wire.Certificate) bool { return c.Serial == shown.Serial && c.Late }) {
		broken("leaf-not-late", "%s stops verifying at %s, but cert list --status late omits it", l.describe(), end)
	}
	if !slices.ContainsFunc(lateRenewals, func(r wire.DueRenewal) bool { return string(r.ID) == shown.Serial && !r.Due.Time().After(end) }) {
		broken("leaf-not-late", "%s stops verifying at %s, but the late renewals omit it, or have a later date", l.describe(), end)
	}
}

// outlastsCA reports whether the current certificate has expired of an issuer's key that has signed a
// part of the chain.
func (w *world) outlastsCA(ch chain) bool {
	return slices.ContainsFunc(ch, func(c *certificate) bool {
		return c.signer.issuer != nil && w.clock.Now().After(c.signer.current.NotAfter)
	})
}

// noteOutlastedCA records that a certificate outlasts the current certificate of a CA. The other rules
// require that it verifies, and that OCSP responds.
func (w *world) noteOutlastedCA(l *leaf) {
	ch := l.delivered.direct()
	if w.outlastsCA(ch) && !l.unrecorded && w.intact(ch) && !l.forbiddenBy(ch.toRoot()) {
		w.done["outlasts-ca"] = true
	}
}

// TestMoveBelowRootThatExpiresSooner waits until a moved CA's newest certificate has expired, and then
// revokes a certificate with its earlier chain. Random histories rarely get there.
func TestMoveBelowRootThatExpiresSooner(t *testing.T) {
	var history []step
	for name := range strings.FieldsSeq("create-root create offline-root import move wait raise-format revoke-leaf revoke-leaf wait") {
		history = append(history, step{len(history) + 1, operationNamed(name)})
	}
	for name, seed := range map[string]int{"shared key": 304, "distributed key": 356} { // they begin in format 9
		t.Run(name, func(t *testing.T) {
			r := play(t, scenario{seed: seed, varied: true}, history)
			if r.violation != nil || !r.done["outlasts-ca"] || !r.done["revoke-leaf"] {
				t.Errorf("want certificates that outlast their CA: %s", r)
			}
		})
	}
}
