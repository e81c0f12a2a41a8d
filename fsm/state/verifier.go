package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RetiredConsumerKept is how long reports list the machines of a retired consumer.
const RetiredConsumerKept = 30 * lifecycle.Day

// HasConsumers reports whether a consumer was ever registered.
func (r rows) HasConsumers() bool { return r.hot.table(TableConsumers).Len() > 0 }

// Verifier is the state of one machine of a consumer with respect to a revocation.
type Verifier struct {
	Consumer *lifecycle.Consumer
	Key      lifecycle.KeyID // that it reports for: the revoked key, or a related one
	Instance string          // "" for expected machines that have not reported
	Machines int             // 1, unless Instance is empty
	State    lifecycle.VerifierState
	At       lifecycle.Instant // of its last report
	Detail   string            // why it is not loaded or tested
}

// Verifiers returns the state of every machine that may have trusted what is revoked, by consumer
// and instance. Every report, wait and alert derives from it.
func (v *View) Verifiers(r Revoked, now lifecycle.Instant) (out []Verifier) {
	check := v.newReportCheck(r, now)
	if check == nil {
		return nil
	}
	consumers := check.consumers()
	for _, c := range v.Consumers() {
		if c.RetiredAt >= max(r.At, 1) && now < c.RetiredAt.Add(RetiredConsumerKept) {
			consumers = append(consumers, c)
		}
	}
	for _, c := range consumers {
		check.each(c, func(m Verifier) bool { out = append(out, m); return true })
	}
	return out
}

// Holdouts summarizes Verifiers: it returns the consumers with a machine that trusts what is revoked
// or is silent, by name. Still counts those machines, and Have the ones that have dropped it.
func (v *View) Holdouts(r Revoked, now lifecycle.Instant) (out []ConsumerStatus) {
	check := v.newReportCheck(r, now)
	if check == nil {
		return nil
	}
	for _, c := range check.consumers() {
		h := ConsumerStatus{Consumer: c, Expect: c.Expect}
		check.each(c, func(m Verifier) bool {
			h.LastAt = max(h.LastAt, m.At)
			if m.State.AtLeast(lifecycle.VerifierLoaded) {
				h.Have++
			} else if m.State != lifecycle.VerifierExcused {
				h.Still += m.Machines
			}
			return true
		})
		if h.Lapsed = h.LastAt != 0 && now >= h.LastAt.Add(c.Lifetime); h.Still > 0 {
			out = append(out, h)
		}
	}
	return out
}

// trustCheck compares confirmations with one revocation.
type trustCheck struct {
	Revoked
	rows    rows
	now     lifecycle.Instant
	purpose lifecycle.Purpose
	kids    []revokedKID

	// A consumer reports for the first of these groups of which it lists a key: the revoked key,
	// the CAs above and below it, and other keys that it certifies. See keyGroups.
	groups [][]lifecycle.KeyID

	revokedLinks []CALink // the CAs whose chains contain a revoked certificate
}

type revokedKID struct {
	kid         string
	listedIndex uint64            // a KRL or CRL with this entry rejects what is revoked; 0 = none does
	removedAt   lifecycle.Instant // when it was revoked, or left the trust set if that was earlier; 0 = neither
	certifiedAt lifecycle.Instant // see ChainChangedAt
}

// newTrustCheck returns nil if there is nothing that a verifier could accept, or no consumer.
func (r rows) newTrustCheck(revoked Revoked, now lifecycle.Instant) *trustCheck {
	key := r.Key(revoked.Key)
	if key == nil || len(revoked.KIDs) == 0 || !r.HasConsumers() {
		return nil
	}
	t := &trustCheck{Revoked: revoked, rows: r, now: now, purpose: key.Purpose}
	for _, kid := range revoked.KIDs {
		if t.CertIndex != 0 || !r.caUnusable(kid, now) {
			t.kids = append(t.kids, t.describe(kid))
		}
	}
	return t
}

// newReportCheck is newTrustCheck for readers. It also finds the CAs below revoked certificates, which
// needs cold rows.
func (v *View) newReportCheck(revoked Revoked, now lifecycle.Instant) *trustCheck {
	t := v.newTrustCheck(revoked, now)
	if t != nil && revoked.CertIndex != 0 {
		t.revokedLinks = v.LinksRevokedBy(revoked.Key, revoked.CertIndex)
	}
	return t
}

// keyGroups computes groups on first use, because that visits every issuer.
func (t *trustCheck) keyGroups() [][]lifecycle.KeyID {
	if t.groups != nil {
		return t.groups
	}
	var below, certified []lifecycle.KeyID
	if t.CertIndex == 0 {
		below = append(t.rows.IssuersBelow(t.Key), t.Key)
	}
	for _, link := range t.revokedLinks {
		below = slices.Concat(below, []lifecycle.KeyID{link.CA.Issuer}, t.rows.IssuersBelow(link.CA.Issuer))
	}
	for _, name := range below {
		if is := t.rows.Issuer(name); is != nil {
			certified = append(certified, is.Certifies...)
		}
	}
	t.groups = [][]lifecycle.KeyID{{t.Key}, slices.Concat(t.rows.IssuersAbove(t.Key), below), certified}
	return t.groups
}

// caUnusable reports whether kid is a CA key that no verifier accepts, because it never had a
// certificate or that has expired. Signatures on code and timestamps outlast the certificate.
func (r rows) caUnusable(kid string, now lifecycle.Instant) bool {
	if ver := r.VersionByKID(kid); ver == nil || r.Issuer(ver.Key) == nil {
		return false
	}
	ca, tally := r.caCertByKID(kid), get[lifecycle.CertTally](r.hot, TableTallies, kid)
	return ca == nil || now > ca.NotAfter && (tally == nil || !tally.Lasting)
}

func (t *trustCheck) describe(kid string) revokedKID {
	k := revokedKID{kid: kid, listedIndex: t.CertIndex}
	ver := t.rows.VersionByKID(kid)
	if ver == nil {
		return k
	}
	if t.rows.Cluster().Format >= command.Format8 { // the events of Apply depend on it
		k.certifiedAt = t.rows.ChainChangedAt(kid)
	}
	record := ver.Revocation
	for _, i := range t.rows.Instances(ver.Key, ver.Number) {
		if own := i.KIDRevocation(ver); i.KID == kid && own != nil {
			record = own
		}
	}
	k.removedAt = t.At
	if record != nil && (t.CertIndex == 0 || record.At < t.At) {
		k.removedAt = record.At
	} else if ca := t.rows.caCertByKID(kid); t.CertIndex == 0 && ca != nil && ca.Revocation != nil {
		k.removedAt = ca.Revocation.At
	}
	if left := ver.LeftTrustSetAt(); left != 0 && left < k.removedAt {
		k.removedAt = left
	}
	if t.CertIndex == 0 && t.purpose == lifecycle.ForSSH && record != nil {
		k.listedIndex = record.Index
	}
	return k
}

// consumers returns the active consumers that the revocation concerns, by name.
func (t *trustCheck) consumers() (out []*lifecycle.Consumer) {
	for _, key := range slices.Concat(t.keyGroups()...) {
		for _, row := range list[NameRow](t.rows.hot, TableDependents, string(key)+"\x00") {
			if c := t.rows.Consumer(row.Name); c != nil {
				out = append(out, c)
			}
		}
	}
	slices.SortFunc(out, func(a, b *lifecycle.Consumer) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Compact(out)
}

// keysOf returns the keys whose confirmations decide for a consumer.
func (t *trustCheck) keysOf(c *lifecycle.Consumer) (keys []lifecycle.KeyID) {
	for _, group := range t.keyGroups() {
		for _, key := range c.Keys {
			if slices.Contains(group, key) {
				keys = append(keys, key)
			}
		}
		if len(keys) > 0 {
			break
		}
	}
	return keys
}

// each calls yield for the machines of a consumer until it returns false.
func (t *trustCheck) each(c *lifecycle.Consumer, yield func(Verifier) bool) {
	for _, key := range t.keysOf(c) {
		missing, more := c.Expect, true
		ascend(t.rows.hot, TableConfirmations, confirmationPrefix(c.Name, key), func(row *lifecycle.Confirmation) bool {
			m := Verifier{Consumer: c, Key: key, Instance: row.Instance, Machines: 1, At: row.At}
			m.State, m.Detail = t.stateOf(row)
			dropped, deleted := m.State.AtLeast(lifecycle.VerifierLoaded), c.Ephemeral && t.now >= row.ExpiresAt
			counts := !isEvicted(row)
			switch retiredAt := cmp.Or(row.RetiredAt, c.RetiredAt); {
			case retiredAt != 0 && retiredAt < t.At, deleted && (dropped || row.ExpiresAt < t.At):
				return true
			case dropped:
			case retiredAt != 0:
				m.State, m.Detail = lifecycle.VerifierExcused, "it was retired"
			case deleted:
				m.State, m.Detail = lifecycle.VerifierExcused, "it is ephemeral, and its report has expired"
				counts = false // otherwise a fleet that lost its token would be excused as a whole
			}
			if counts {
				missing--
			}
			more = yield(m)
			return more
		})
		if more && missing > 0 && len(t.kids) > 0 {
			m := Verifier{Consumer: c, Key: key, Machines: missing, State: lifecycle.VerifierSilent,
				Detail: fmt.Sprintf("%d of %d expected machines have not reported", missing, c.Expect)}
			if c.RetiredAt != 0 {
				m.State = lifecycle.VerifierExcused
			}
			more = yield(m)
		}
		if !more {
			return
		}
	}
}

// stateOf returns the state of a machine, disregarding its retirement.
func (t *trustCheck) stateOf(row *lifecycle.Confirmation) (lifecycle.VerifierState, string) {
	state, detail := lifecycle.VerifierTested, ""
	if len(t.kids) == 0 {
		state = lifecycle.VerifierLoaded
	}
	for n := range t.kids {
		if s, d := t.stateOfKID(row, &t.kids[n]); !s.AtLeast(state) {
			state, detail = s, d
		}
	}
	switch {
	case state.AtLeast(lifecycle.VerifierLoaded) || row.Standing(t.now):
		return state, detail
	case isEvicted(row):
		return lifecycle.VerifierSilent, "the consumer had more machine names than are stored: raise --expect"
	}
	return lifecycle.VerifierSilent, "its report has expired"
}

// stateOfKID combines the probe and the files. If they disagree, the less safe one counts.
func (t *trustCheck) stateOfKID(row *lifecycle.Confirmation, k *revokedKID) (lifecycle.VerifierState, string) {
	state, detail := t.stateOfFiles(row, k)
	probe := row.Reported().Probe
	if probe == nil {
		return state, detail
	}
	// Lists only grow, so a service that rejects a certificate also rejects those revoked before it.
	accepted := slices.ContainsFunc(probe.Accepted, func(s lifecycle.ProbedSample) bool {
		return s.KID == k.kid && (s.Index == 0) == (t.CertIndex == 0) && s.Index <= t.CertIndex
	})
	rejected := slices.ContainsFunc(probe.Rejected, func(s lifecycle.ProbedSample) bool {
		return s.KID == k.kid && (s.Index == 0 || t.CertIndex != 0 && s.Index >= t.CertIndex)
	})
	switch {
	case accepted && probe.Inconclusive != "":
		return lifecycle.VerifierTrusts, "the running service accepted a sample, and its last probe is inconclusive: " + probe.Inconclusive
	case accepted:
		return lifecycle.VerifierTrusts, "the running service accepted a sample"
	case state == lifecycle.VerifierTrusts:
		return state, detail
	case probe.Inconclusive != "":
		return lifecycle.VerifierSilent, "its probe is inconclusive: " + probe.Inconclusive
	case rejected:
		return lifecycle.VerifierTested, ""
	case len(probe.Accepted) > 0:
		return lifecycle.VerifierSilent, "the running service accepted a sample of another revocation"
	case state == lifecycle.VerifierLoaded:
		return state, "its probe had no sample of this revocation, so the service may still accept it"
	}
	return state, detail
}

func (t *trustCheck) stateOfFiles(row *lifecycle.Confirmation, k *revokedKID) (lifecycle.VerifierState, string) {
	report, hasKey := row.Reported(), listed(row.KIDs, k.kid)
	covers := func(list *lifecycle.LoadedList) bool {
		return list != nil && k.listedIndex != 0 && list.Index >= k.listedIndex
	}
	switch {
	case report.Files == lifecycle.NoFiles && hasKey && t.CertIndex == 0:
		return lifecycle.VerifierTrusts, "the running service accepted the key"
	case report.Files == lifecycle.NoFiles:
		return lifecycle.VerifierSilent, "it reports no files, and has not been probed with a sample of this revocation"
	case report.Files == lifecycle.CRLFiles:
		// A root that was absent may have been added since, so an expired report must postdate the revocation.
		recent := row.Standing(t.now) || row.At >= k.removedAt
		// So must one from before the CA got another chain, which may lead to one of the machine's roots.
		sawChain := row.At >= min(k.certifiedAt, max(t.At, k.removedAt))
		if (recent && sawChain && slices.Contains(report.RejectedCAs, k.kid)) || covers(report.List(k.kid)) {
			return lifecycle.VerifierLoaded, ""
		}
		return lifecycle.VerifierTrusts, "its roots and CRLs accept it"
	case t.purpose == lifecycle.ForCertificate:
		return lifecycle.VerifierSilent, "it reports public keys, not CRLs: run consumer run --format crl for " + string(t.Key)
	case covers(report.List("")):
		return lifecycle.VerifierLoaded, ""
	case hasKey && t.CertIndex == 0:
		return lifecycle.VerifierTrusts, "it has the key"
	case hasKey && report.List("") != nil:
		return lifecycle.VerifierTrusts, "it has an older KRL"
	case hasKey:
		return lifecycle.VerifierSilent, "it reports no KRL: run consumer run --format ssh of this release"
	case k.removedAt == 0 && row.Standing(t.now), k.removedAt != 0 && row.At >= k.removedAt:
		return lifecycle.VerifierLoaded, ""
	}
	return lifecycle.VerifierSilent, "it may have loaded the key after its last report"
}
