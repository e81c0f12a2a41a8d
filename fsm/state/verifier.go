package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/internal/verifier"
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
	Detail   string            // why it is not tested, or what its test has omitted
	TestedAt lifecycle.Instant // of the oldest rejection on which the state tested rests; 0 if unknown

	Unrepeated    bool // it was tested, but its probe no longer has a certificate to repeat that
	NeverAccepted bool // it rejected a later revocation, but was never seen to accept that certificate

	Untestable string // why its probe has given up; "" if it has not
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
	return check.machines(consumers)
}

// ActiveVerifiers is Verifiers without the retired consumers, so it visits only the consumers concerned.
func (v *View) ActiveVerifiers(r Revoked, now lifecycle.Instant) []Verifier {
	check := v.newReportCheck(r, now)
	if check == nil {
		return nil
	}
	return check.machines(check.consumers())
}

func (t *trustCheck) machines(consumers []*lifecycle.Consumer) (out []Verifier) {
	for _, c := range consumers {
		t.each(c, func(m Verifier) bool { out = append(out, m); return true })
	}
	return out
}

// HasHoldout reports whether Holdouts would return a consumer. It stops at the first one.
func (v *View) HasHoldout(r Revoked, now lifecycle.Instant) bool {
	check := v.newReportCheck(r, now)
	return check != nil && slices.ContainsFunc(check.consumers(), func(c *lifecycle.Consumer) bool {
		least := check.consumerState(c)
		return least != "" && !least.AtLeast(lifecycle.VerifierLoaded)
	})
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

// OmitsSiblings reports whether Verifiers omits a machine that may accept a revoked CA, because it is
// registered for another CA under the same root, and its reports cannot show the revocation.
func (v *View) OmitsSiblings(r Revoked, now lifecycle.Instant) bool {
	if r.CertIndex != 0 || v.Issuer(r.Key) == nil {
		return false
	}
	check := v.newReportCheck(r, now)
	if check == nil || len(check.kids) == 0 {
		return false
	}
	check.siblings = v.SiblingIssuers(r) // also if they count for no key pair
	for _, c := range check.consumers() {
		omitted := func(row *lifecycle.Confirmation) bool {
			if canShowSiblings(row.Reported()) {
				return false
			}
			m, presence := check.machine(c, row, check.kids)
			return presence != verifier.Omitted && m.State != lifecycle.VerifierExcused
		}
		for _, key := range check.keysOf(c) {
			if !slices.Contains(check.siblings, key) {
				continue
			}
			if len(check.siblingKIDs) < len(check.kids) || slices.ContainsFunc(v.ConfirmationsOf(c.Name, key), omitted) {
				return true
			}
		}
	}
	return false
}

// ConcernedKeys returns the keys whose consumers may accept what the key pairs of a key sign. The key
// itself comes first, and names may repeat.
func (v *View) ConcernedKeys(key lifecycle.KeyID, kids []string) []lifecycle.KeyID {
	check := trustCheck{Revoked: Revoked{Key: key, KIDs: kids}, rows: v.rows}
	if v.Issuer(key) != nil {
		check.crossSigned = v.issuersCrossSignedBy(key, v.Clock())
		check.siblings = v.SiblingIssuers(check.Revoked)
	}
	return slices.Concat(check.keyGroups()...)
}

// UntestedKIDs returns the key pairs for which a machine in the result of Verifiers is not tested.
func (v *View) UntestedKIDs(r Revoked, m Verifier, now lifecycle.Instant) (kids []string) {
	row := v.Confirmation(m.Consumer.Name, m.Key, m.Instance)
	for _, k := range v.newReportCheck(r, now).kids {
		if row == nil || k.StateOf(row, now).State != lifecycle.VerifierTested {
			kids = append(kids, k.KID)
		}
	}
	return kids
}

// trustCheck compares confirmations with one revocation.
type trustCheck struct {
	Revoked
	rows    rows
	now     lifecycle.Instant
	purpose lifecycle.Purpose
	kids    []verifier.Revocation

	// A consumer reports for the first of these groups of which it lists a key: the revoked key,
	// the CAs above and below it, other keys that it certifies, and its siblings. See keyGroups.
	groups [][]lifecycle.KeyID

	revokedLinks []CALink          // the CAs whose chains contain a revoked certificate
	crossSigned  []lifecycle.KeyID // the CAs below any cross-certificate that the revoked key has signed

	siblings    []lifecycle.KeyID     // the other CAs under the same root
	siblingKIDs []verifier.Revocation // those of kids for which their consumers count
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

// newReportCheck is newTrustCheck for readers. It adds what needs cold rows, and what the events of Apply omit.
func (v *View) newReportCheck(revoked Revoked, now lifecycle.Instant) *trustCheck {
	t := v.newTrustCheck(revoked, now)
	if t == nil {
		return nil
	}
	stands, urlsOf := v.cachedRejectionStands(), v.cachedURLReader()
	for n, k := range t.kids {
		t.kids[n].Stands = stands
		t.kids[n].URLGroups, t.kids[n].URLsOf = revoked.URLGroups, urlsOf
		if k.CertifiedAt != 0 { // a CA key, from format 8 on
			t.kids[n].NewPathAt = v.cachedNewestPathAt(k.KID, now)
		}
	}
	if revoked.CertIndex != 0 {
		if !revoked.IgnoreCAs {
			t.revokedLinks = v.LinksRevokedBy(revoked.Key, revoked.CertIndex)
		}
		return t
	}
	counted := Revoked{Key: revoked.Key}
	for _, k := range t.kids {
		// An upgrade must not reopen an incident that was closed without the siblings.
		afterUpgrade := v.Cluster().Format >= command.Format8 && v.kidRevokedAt(k.KID) > v.Cluster().Format8At
		if afterUpgrade && !v.LacksParent(k.KID) {
			k.Untestable = "it is registered for another CA under the same root, so its probe gets no samples of " + string(k.Key)
			t.siblingKIDs = append(t.siblingKIDs, k)
			counted.KIDs = append(counted.KIDs, k.KID)
		}
	}
	if len(t.siblingKIDs) > 0 {
		t.siblings = v.SiblingIssuers(counted)
	}
	if t.purpose == lifecycle.ForCertificate {
		t.crossSigned = v.issuersCrossSignedBy(revoked.Key, now)
	}
	return t
}

// cachedNewestPathAt searches on first use, and then returns the same result for every machine.
func (v *View) cachedNewestPathAt(kid string, now lifecycle.Instant) func() lifecycle.Instant {
	var at *lifecycle.Instant
	return func() lifecycle.Instant {
		if at == nil {
			at = new(v.NewestPathAt(kid, now))
		}
		return *at
	}
}

// cachedRejectionStands reads each certificate once, because all machines get the same samples.
func (v *View) cachedRejectionStands() func(lifecycle.ProbedSample) bool {
	cache := map[lifecycle.ProbedSample]bool{}
	return func(s lifecycle.ProbedSample) bool {
		if s.Index == 0 {
			return v.RejectionStands(s)
		}
		s.At, s.MissingSince = 0, 0
		if _, known := cache[s]; !known {
			cache[s] = v.RejectionStands(s)
		}
		return cache[s]
	}
}

// keyGroups computes groups on first use, because that visits every issuer.
func (t *trustCheck) keyGroups() [][]lifecycle.KeyID {
	if t.groups != nil {
		return t.groups
	}
	var below, certified []lifecycle.KeyID
	if t.CertIndex == 0 {
		below = slices.Concat(t.rows.IssuersBelow(t.Key), t.crossSigned, []lifecycle.KeyID{t.Key})
	}
	for _, link := range t.revokedLinks {
		below = append(below, link.CA.Issuer)
		below = append(below, t.rows.IssuersBelow(link.CA.Issuer)...)
	}
	for _, name := range below {
		if is := t.rows.Issuer(name); is != nil {
			certified = append(certified, is.Certifies...)
		}
	}
	t.groups = [][]lifecycle.KeyID{{t.Key}, slices.Concat(t.rows.IssuersAbove(t.Key), below), certified, t.siblings}
	return t.groups
}

// caUnusable reports whether kid is a CA key that no verifier accepts, because it never had a
// certificate or that has expired. Signatures on code and timestamps outlast the certificate.
func (r rows) caUnusable(kid string, now lifecycle.Instant) bool {
	if ver := r.VersionByKID(kid); ver == nil || r.Issuer(ver.Key) == nil {
		return false
	}
	ca, tally := r.caCertByKID(kid), get[lifecycle.CertTally](r.hot, TableTallies, kid)
	lasting := tally != nil && tally.Lasting
	return ca == nil || (now > r.RevocationDataUntil(ca) && !lasting)
}

func (t *trustCheck) describe(kid string) verifier.Revocation {
	k := verifier.Revocation{Key: t.Key, Purpose: t.purpose, KID: kid, At: t.At, CertIndex: t.CertIndex, ListedIndex: t.CertIndex,
		Untestable: t.Untestable, Stands: func(lifecycle.ProbedSample) bool { return true }}
	k.ClientsOnly = t.rows.verifiesOnlyClients
	for _, c := range t.Certificates {
		if c.KID == kid {
			k.Certificates = append(k.Certificates, c)
		}
	}
	ver := t.rows.VersionByKID(kid)
	if ver == nil {
		return k
	}
	if t.rows.Cluster().Format >= command.Format8 { // the events of Apply depend on it
		k.CertifiedAt = t.rows.ChainChangedAt(kid)
		k.Stands = t.rows.keyRejectionStands
	}
	record := ver.Revocation
	for _, i := range t.rows.Instances(ver.Key, ver.Number) {
		if own := i.KIDRevocation(ver); i.KID == kid && own != nil {
			record = own
		}
	}
	k.RemovedAt = t.At
	if record != nil && (t.CertIndex == 0 || record.At < t.At) {
		k.RemovedAt = record.At
	} else if ca := t.rows.caCertByKID(kid); t.CertIndex == 0 && ca != nil && ca.Revocation != nil {
		k.RemovedAt = ca.Revocation.At
	}
	if left := ver.LeftTrustSetAt(); left != 0 && left < k.RemovedAt {
		k.RemovedAt = left
	}
	if t.CertIndex == 0 && t.purpose == lifecycle.ForSSH && record != nil {
		k.ListedIndex = record.Index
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
		if !t.eachExpected(c, key, yield) {
			return
		}
	}
}

// eachExpected yields the machines that have reported for a key, and then those that should have. It
// returns false if yield did.
func (t *trustCheck) eachExpected(c *lifecycle.Consumer, key lifecycle.KeyID, yield func(Verifier) bool) bool {
	kids, isSibling := t.kids, slices.Contains(t.siblings, key)
	if isSibling {
		kids = t.siblingKIDs
	}
	missing, more := c.Expect, true
	ascend(t.rows.hot, TableConfirmations, confirmationPrefix(c.Name, key), func(row *lifecycle.Confirmation) bool {
		m, presence := t.machine(c, row, kids)
		if presence == verifier.Omitted {
			return true
		}
		if presence != verifier.Deleted && !isEvicted(row) {
			missing--
		}
		if !isSibling || canShowSiblings(row.Reported()) {
			more = yield(m)
		}
		return more
	})
	if !more || missing <= 0 || len(kids) == 0 {
		return more
	}
	m := Verifier{Consumer: c, Key: key, Machines: missing, State: lifecycle.VerifierSilent,
		Detail: fmt.Sprintf("%d of %d expected machines have not reported", missing, c.Expect)}
	if c.RetiredAt != 0 {
		m.State = lifecycle.VerifierExcused
	}
	return yield(m)
}

// canShowSiblings reports whether a machine's next report can show the revocation of a sibling CA. One that
// only probes or reports public keys cannot, and would block confirmed forever.
func canShowSiblings(last lifecycle.VerifierReport) bool {
	return last.CoversSiblings || last.Files == lifecycle.CRLFiles
}

func (t *trustCheck) machine(c *lifecycle.Consumer, row *lifecycle.Confirmation, kids []verifier.Revocation) (Verifier, verifier.Presence) {
	r := t.stateOf(row, kids)
	m := Verifier{Consumer: c, Key: row.Key, Instance: row.Instance, Machines: 1, At: row.At, State: r.State, Detail: r.Detail, TestedAt: r.TestedAt,
		Unrepeated: r.Unrepeated, NeverAccepted: r.NeverAccepted}
	presence := verifier.PresenceOf(c, row, r.State, t.At, t.now)
	switch presence {
	case verifier.Retired:
		m.State, m.Detail = lifecycle.VerifierExcused, "it was retired"
	case verifier.Deleted:
		m.State, m.Detail = lifecycle.VerifierExcused, "it is ephemeral, and its report has expired"
	}
	if m.State != lifecycle.VerifierExcused {
		m.Untestable = r.Untestable
	}
	return m, presence
}

// stateOf returns the least safe state of a machine for the key pairs, disregarding its retirement.
func (t *trustCheck) stateOf(row *lifecycle.Confirmation, kids []verifier.Revocation) verifier.Result {
	return t.leastSafe(row, kids, func(k *verifier.Revocation) verifier.Result { return k.StateOf(row, t.now) })
}

// leastSafe is stateOf for a whole machine or one of its endpoints.
func (t *trustCheck) leastSafe(row *lifecycle.Confirmation, kids []verifier.Revocation, stateFor func(*verifier.Revocation) verifier.Result) verifier.Result {
	least := verifier.Result{State: lifecycle.VerifierLoaded, Detail: "the CA has no valid certificate, so there is nothing to test"}
	for n := range kids {
		r := stateFor(&kids[n])
		if n == 0 {
			least = r
		}
		least = verifier.LessSafe(least, r)
	}
	switch {
	case least.State.AtLeast(lifecycle.VerifierLoaded) || row.Standing(t.now):
		return least
	case isEvicted(row):
		return verifier.Result{State: lifecycle.VerifierSilent, Detail: "the consumer had more machine names than are stored: raise --expect"}
	}
	return verifier.Result{State: lifecycle.VerifierSilent, Detail: "its report has expired"}
}
