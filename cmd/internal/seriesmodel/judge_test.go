package seriesmodel

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The judge knows what each holder did, and decides from that which certificates must be valid. It uses
// no code of the product.

type reason string

const (
	keyCompromise reason = "keyCompromise"
	caCompromise  reason = "cACompromise"
	aaCompromise  reason = "aACompromise"
	superseded    reason = "superseded"
	hold          reason = "certificateHold"
	unspecified   reason = "unspecified"
)

// reasonCodes has the numbers of RFC 5280, section 5.3.1.
var reasonCodes = map[reason]int{
	unspecified: 0, keyCompromise: 1, caCompromise: 2, "affiliationChanged": 3, superseded: 4,
	"cessationOfOperation": 5, hold: 6, "privilegeWithdrawn": 9, aaCompromise: 10,
}

func (r reason) concernsIssuer() bool { return r == caCompromise || r == aaCompromise }

func (r reason) isCompromise() bool { return r == keyCompromise || r.concernsIssuer() }

type status string

const (
	good    status = "good"
	held    status = "on hold"
	revoked status = "revoked"
)

// A machine requests certificates with its credential. Replicas have the same host name and principal.
type machine struct {
	host      string
	principal string
	ssh       bool
	owner     *holder
	thieves   []*holder
	series    int  // how many it has started
	tainted   bool // a compromise was reported, so a renewal may need the credential
}

func (m *machine) holders() []*holder { return append([]*holder{m.owner}, m.thieves...) }

// A holder has private keys. A machine's owner also has its credential, and a thief has none.
type holder struct {
	name    string
	machine *machine
	keys    []*key

	stolen   *key // nil for an owner
	stolenAt time.Time

	lockedOut bool // until the owner uses its credential again
	reported  bool // a thief whose theft was reported is locked out for ever
}

func (h *holder) isThief() bool             { return h.stolen != nil }
func (h *holder) holds(c *certificate) bool { return slices.Contains(h.keys, c.key) }

type key struct {
	name         string
	reported     bool // with keyCompromise
	mayBeBlocked bool // see mayConcernKey
}

type certificate struct {
	name    string
	machine *machine
	key     *key

	predecessor  *certificate // nil unless the request named a certificate that the cluster had on record
	byCredential bool         // false if the predecessor's key alone obtained it
	source       string       // the credential that obtained it, or else that of its predecessor

	issuer, profile, node string
	version               int // of the issuer
	issuedAt, expiresAt   time.Time
	issuedEvent           int
	beforeRaise           bool // its link to the predecessor is only in its own record

	lost     bool // by a restore
	archived bool

	status        status
	revokedEvent  int  // when it got its status
	reportedEvent int  // when a compromise was last reported for a certificate with its key
	releasedEvent int  // the event of its last release
	holdUnknown   bool // a restore may have brought an earlier hold back
}

func (c *certificate) String() string { return c.name }
func (c *certificate) onRecord() bool { return !c.lost && !c.archived }

// recordedPredecessor returns nil for a lost certificate, because the link was lost with it.
func (c *certificate) recordedPredecessor() *certificate {
	if c.lost {
		return nil
	}
	return c.predecessor
}

// first returns the certificate that started the series of c.
func (c *certificate) first() *certificate {
	for c.recordedPredecessor() != nil {
		c = c.recordedPredecessor()
	}
	return c
}

// firstTraceable is like first, but stops where the archive has taken the only record of a link.
func (c *certificate) firstTraceable() *certificate {
	for c.recordedPredecessor() != nil && (!c.beforeRaise || !c.archived) {
		c = c.recordedPredecessor()
	}
	return c
}

func (c *certificate) leadsTo(other *certificate) bool {
	return c.onRecord() && c.firstTraceable() == other.firstTraceable()
}

// A violation is a broken rule. The model panics with it.
type violation struct{ rule, detail string }

func broken(rule, format string, args ...any) {
	panic(&violation{rule, fmt.Sprintf(format, args...)})
}

type set map[*certificate]bool

type judge struct {
	now          func() time.Time
	coversSeries bool // false until the cluster has raised its format
	machines     []*machine
	certs        []*certificate // in order of issuance
	events       int            // counts issuances, revocations and releases, to order them
	reach        func(string)   // records that a case has occurred
}

func (j *judge) expired(c *certificate) bool { return j.now().After(c.expiresAt) }
func (j *judge) valid(c *certificate) bool   { return c.status == good && !j.expired(c) }

func (j *judge) find(match func(*certificate) bool) (found []*certificate) {
	for _, c := range j.certs {
		if match(c) {
			found = append(found, c)
		}
	}
	return found
}

func (j *judge) seriesOf(c *certificate) []*certificate {
	return j.find(func(other *certificate) bool { return other.first() == c.first() })
}

func (j *judge) renewalsOf(c *certificate) []*certificate {
	return j.find(func(other *certificate) bool { return other.recordedPredecessor() == c })
}

// addRenewals adds c and what descends from it, except each spared renewal and its descendants.
func (j *judge) addRenewals(to set, c *certificate, spared func(*certificate) bool) {
	to[c] = true
	for _, renewal := range j.renewalsOf(c) {
		if !spared(renewal) {
			j.addRenewals(to, renewal, spared)
		}
	}
}

// A request asks for a certificate.
type request struct {
	by             *holder
	key            *key
	renews         *certificate // whose key signs the request; nil for an enrollment or an ACME order
	withCredential bool
}

// checkIssuance checks whether a request should have succeeded. overtaken is set if a revocation was
// committed after the node had admitted the request.
func (j *judge) checkIssuance(r request, refusal error, overtaken bool) {
	old := r.renews
	var forbidden string
	switch {
	case r.key.reported:
		forbidden = r.key.name + " was reported"
	case r.by.reported:
		forbidden = "the theft was reported"
	case r.withCredential && (old == nil || overtaken):
	case r.withCredential && old.lost && j.valid(old): // without a record, it is an enrollment
	case r.by.lockedOut:
		forbidden = "the series was revoked"
	case !j.valid(old):
		forbidden = old.name + " is not valid"
	case old.lost && !r.withCredential:
		forbidden = "the cluster has no record of " + old.name
	}
	if forbidden != "" {
		if refusal == nil {
			broken("locked-out-obtains-nothing", "%s obtained a certificate, although %s", r.by.name, forbidden)
		}
		j.reach("refused renewal")
		return
	}
	needsCredential := !r.withCredential && r.by.machine.tainted
	if refusal != nil && !needsCredential && !r.key.mayBeBlocked && !overtaken {
		broken("others-renew", "%s was refused: %v", r.by.name, refusal)
	}
}

func (j *judge) recordIssuance(c *certificate) {
	j.events++
	c.name = fmt.Sprint("c", len(j.certs)+1)
	c.status = good
	c.issuedAt = j.now()
	c.issuedEvent = j.events
	c.beforeRaise = !j.coversSeries
	j.certs = append(j.certs, c)
	if c.predecessor == nil {
		c.machine.series++
	}
	if c.byCredential {
		for _, h := range c.machine.holders() {
			h.lockedOut = false
		}
	}
}

// A revocation is what a caller asked for.
type revocation struct {
	selected     []*certificate
	reason       reason
	invalidSince time.Time // zero if not given
	onlySelected bool      // the selector or the protocol does not extend to renewals
}

func (j *judge) extendsToSeries(r revocation) bool {
	return j.coversSeries && !r.onlySelected && r.reason != superseded
}

// mayConcernKey reports whether a reason may be treated as a report of the key of c. A KRL has no reasons.
func (j *judge) mayConcernKey(why reason, c *certificate) bool {
	return why == keyCompromise || (why.concernsIssuer() && (c.machine.ssh || !j.coversSeries))
}

// coverage returns the certificates that a revocation must cover, and those that it may cover too.
func (j *judge) coverage(r revocation) (must, may set) {
	must, may = set{}, set{}
	for _, c := range r.selected {
		must[c] = true
		for _, other := range j.find(func(other *certificate) bool { return other.key == c.key }) {
			if r.reason == keyCompromise && !other.lost {
				must[other] = true
			} else if j.mayConcernKey(r.reason, c) {
				may[other] = true // a KRL can list the key itself, which covers lost certificates too
			}
		}
		switch {
		case !j.extendsToSeries(r):
		case r.reason == keyCompromise:
			j.coverCompromise(must, may, c, r.invalidSince)
		default:
			j.coverSeries(must, may, c, r.reason)
		}
	}
	return must, may
}

// coverSeries adds what a reason other than keyCompromise covers.
func (j *judge) coverSeries(must, may set, c *certificate, why reason) {
	required, allowed := set{}, set{}
	j.addRenewals(required, c.first(), func(renewal *certificate) bool { return returnedAfter(c, renewal) })
	// A compromise that is reported for a revoked certificate may count as its new revocation.
	j.addRenewals(allowed, c.first(), func(renewal *certificate) bool {
		spared := returnedAfter(c, renewal) && renewal.issuedEvent > c.reportedEvent && !why.concernsIssuer()
		j.reachIf(spared && j.valid(renewal), "spared: credential after an earlier revocation")
		return spared
	})
	for member := range allowed {
		if why.concernsIssuer() && member.version != c.version {
			j.reachIf(j.valid(member), "spared: another version of the CA")
			continue
		}
		may[member] = true
		if required[member] && c.leadsTo(member) {
			must[member] = true
		}
	}
}

// returnedAfter reports whether the owner has obtained a renewal with its credential since c was revoked.
func returnedAfter(c, renewal *certificate) bool {
	return c.status == revoked && renewal.byCredential && renewal.issuedEvent > c.revokedEvent
}

// coverCompromise adds what the holders of the key of c, or of its earlier keys, could obtain.
func (j *judge) coverCompromise(must, may set, c *certificate, invalidSince time.Time) {
	starts := j.find(func(other *certificate) bool { return other.key == c.key && !other.lost })
	if c.onRecord() {
		for p := c.predecessor; p != nil; p = p.predecessor {
			starts = append(starts, p)
		}
	}
	spared := func(renewal *certificate) bool {
		switch {
		case renewal.key == c.key:
			return false
		case renewal.issuedAt.Before(invalidSince):
			j.reachIf(j.valid(renewal), "spared: before --invalid-since")
			return true
		case renewal.byCredential && renewal.key != renewal.predecessor.key:
			j.reachIf(j.valid(renewal), "spared: new key with a credential")
			return true
		}
		return false
	}
	// A repeated report need not undo what the first one has left to the owner.
	sparedEarlier := func(renewal *certificate) bool {
		return spared(renewal) || (renewal.key != c.key && returnedAfter(c, renewal))
	}
	// Of a renewal from before the raise whose predecessor is archived, only the first key is known.
	for _, member := range j.certs {
		sameOrigin := slices.ContainsFunc(starts, func(start *certificate) bool { return start.key == c.key && start.firstKey() == member.firstKey() })
		if j.beganBeforeRaise() && sameOrigin && member.predecessor != nil && member.predecessor.archived {
			j.addUntraceable(may, member, c, spared)
		}
	}
	for _, start := range starts {
		j.addRenewals(may, start, spared)
		required := set{}
		j.addRenewals(required, start, sparedEarlier)
		for member := range required {
			if j.keyLeadsTo(c.key, start) && start.firstTraceable() == member.firstTraceable() {
				must[member] = true
			}
		}
		j.addUntraceable(may, start, c, spared)
	}
}

// addUntraceable adds the members of the series of start that a report of c may cover, because the cluster
// cannot tell which keys lay on a path through archived certificates.
func (j *judge) addUntraceable(may set, start, c *certificate, spared func(*certificate) bool) {
	for _, member := range j.seriesOf(start) {
		followsArchived := member.predecessor != nil && member.predecessor.archived && !spared(member)
		if followsArchived || j.mayPrecedeThroughArchive(member, c) {
			j.addRenewals(may, member, spared)
		}
	}
}

func (j *judge) beganBeforeRaise() bool {
	return slices.ContainsFunc(j.certs, func(c *certificate) bool { return c.beforeRaise })
}

// firstKey returns the key with which a credential last obtained c or a predecessor.
func (c *certificate) firstKey() *key {
	for !c.byCredential {
		c = c.predecessor
	}
	return c.key
}

// mayPrecedeThroughArchive reports whether the remaining records leave open that member is a predecessor of c.
func (j *judge) mayPrecedeThroughArchive(member, c *certificate) bool {
	if member.first() != c.first() || len(j.renewalsOf(member)) == 0 {
		return false
	}
	for p := c.recordedPredecessor(); p != nil; p = p.recordedPredecessor() {
		if p.archived {
			return member.issuedEvent < p.issuedEvent
		}
	}
	return false
}

// keyLeadsTo reports whether the cluster has the records that connect a key with a certificate.
func (j *judge) keyLeadsTo(k *key, c *certificate) bool {
	return slices.ContainsFunc(j.certs, func(start *certificate) bool { return start.key == k && start.leadsTo(c) })
}

func (j *judge) reachIf(occurred bool, name string) {
	if occurred {
		j.reach(name)
	}
}

// statusAfter returns the status of c once a revocation has covered it.
func statusAfter(c *certificate, why reason) status {
	if why == hold && c.status != revoked {
		return held
	}
	return revoked
}

// dismisses reports whether a routine revocation still applies to an expired certificate.
func (j *judge) dismisses(why reason, c *certificate) bool {
	routine := why != hold && !why.isCompromise()
	renewed := slices.ContainsFunc(j.certs, func(next *certificate) bool { return next.predecessor == c })
	return routine && j.coversSeries && c.status == good && !renewed && j.now().Sub(c.expiresAt) <= 7*24*time.Hour
}

// checkRefusal checks that a revocation that failed had nothing to do, or could not be done.
func (j *judge) checkRefusal(r revocation, refusal error) {
	unknown := func(c *certificate) bool {
		return c.archived || (j.expired(c) && (c.lost || !j.coversSeries))
	}
	if slices.ContainsFunc(r.selected, unknown) {
		return
	}
	must, _ := j.coverage(r)
	for _, c := range j.certs {
		if must[c] && !j.expired(c) && statusAfter(c, r.reason) != c.status {
			broken("revocation-accepted", "the revocation was refused, and %s is %s: %v", c, c.status, refusal)
		}
	}
	for _, c := range r.selected {
		if r.reason == keyCompromise && !c.key.reported && !c.key.mayBeBlocked {
			broken("revocation-accepted", "the report of %s was refused: %v", c.key.name, refusal)
		}
	}
}

// An observation is the status that verifiers get for each unexpired certificate.
type observation map[*certificate]status

// recordRevocation applies an accepted revocation. Where the rules leave a choice, it takes that from seen.
// It returns the unexpired certificates whose status has changed, and all that may be counted as covered.
func (j *judge) recordRevocation(r revocation, seen observation) (changed []*certificate, covered set) {
	j.events++
	must, may := j.coverage(r)
	j.lockOut(r)
	for _, c := range j.certs {
		next := statusAfter(c, r.reason)
		switch {
		case next == c.status:
			continue
		case j.expired(c):
			takesEffect := r.reason == keyCompromise || j.dismisses(r.reason, c)
			if !takesEffect || !slices.Contains(r.selected, c) {
				continue
			}
		case must[c] || (may[c] && seen[c] == next):
			changed = append(changed, c)
			j.noteCovered(r, c)
		default:
			continue
		}
		c.status = next
		c.revokedEvent = j.events
		c.holdUnknown = false
	}
	for c := range may {
		must[c] = true
	}
	for _, c := range j.certs {
		if r.reason.isCompromise() && hasSelectedKey(r, c) {
			c.reportedEvent = j.events
			c.key.mayBeBlocked = c.key.mayBeBlocked || j.mayConcernKey(r.reason, c)
		}
	}
	return changed, must
}

func hasSelectedKey(r revocation, c *certificate) bool {
	return slices.ContainsFunc(r.selected, func(selected *certificate) bool { return selected.key == c.key })
}

// lockOut marks the holders whom a revocation is meant to stop. It does not depend on coverage, so each of
// the two checks the other.
func (j *judge) lockOut(r revocation) {
	for _, c := range r.selected {
		m := c.machine
		m.tainted = m.tainted || r.reason.isCompromise()
		// Before the raise, any compromise blocks the key, and a further report changes nothing.
		isRepeat := !j.coversSeries && c.status == revoked && c.key.mayBeBlocked
		c.key.reported = c.key.reported || (r.reason == keyCompromise && !isRepeat)
		switch {
		case !j.extendsToSeries(r) || r.reason == hold || r.reason.concernsIssuer():
		case r.reason == keyCompromise:
			for _, thief := range m.thieves {
				traceable := func(own *certificate) bool { return j.keyLeadsTo(c.key, own) }
				if thief.stolen == c.key && !r.invalidSince.After(thief.stolenAt) && j.allUsable(thief, traceable) {
					thief.reported = true
					j.reachIf(len(thief.keys) > 1, "locked out: thief with a key of its own")
				}
			}
		case m.series == 1 && c.onRecord() && c.status != revoked:
			for _, h := range m.holders() {
				h.lockedOut = h.lockedOut || j.allUsable(h, c.leadsTo)
			}
			j.reachIf(m.owner.lockedOut, "locked out: machine")
		}
	}
}

// allUsable reports whether a condition holds for each certificate that h could still renew.
func (j *judge) allUsable(h *holder, condition func(*certificate) bool) bool {
	return !slices.ContainsFunc(j.certs, func(c *certificate) bool {
		return h.holds(c) && c.onRecord() && !j.expired(c) && c.status != revoked && !condition(c)
	})
}

// noteCovered records the cases that a covered certificate stands for.
func (j *judge) noteCovered(r revocation, c *certificate) {
	if slices.Contains(r.selected, c) {
		return
	}
	for _, selected := range r.selected {
		if selected.first() != c.first() {
			j.reachIf(selected.key == c.key, "covered: same key in another series")
			continue
		}
		j.reachIf(c.issuedEvent < selected.issuedEvent, "covered: earlier renewal")
		j.reachIf(c.issuedEvent > selected.issuedEvent, "covered: later renewal")
		j.reachIf(c.predecessor != nil && c.predecessor == selected.predecessor, "covered: branch")
		j.reachIf(c.predecessor != nil && c.predecessor.archived, "covered: beyond an archived certificate")
		j.reachIf(j.expired(selected), "covered: by an expired certificate")
		j.reachIf(selected.status == revoked && selected.revokedEvent < j.events, "covered: by a revoked certificate")
		j.reachIf(c.machine.ssh, "covered: SSH")
	}
}

// recordRelease applies an accepted release of c.
func (j *judge) recordRelease(c *certificate, seen observation) {
	j.events++
	began, unknown := c.revokedEvent, c.holdUnknown
	for _, member := range j.seriesOf(c) {
		switch {
		case member.status != held:
			continue
		case member == c:
		case !j.coversSeries:
			continue
		case member.revokedEvent >= began && !c.leadsTo(member), unknown, member.holdUnknown:
			if seen[member] == held {
				continue
			}
		case member.revokedEvent < began:
			j.reach("spared: another hold")
			continue
		default:
			j.reach("released together")
		}
		member.status = good
		member.releasedEvent = j.events
	}
}

// A checkpoint is the judge's part of a backup.
type checkpoint struct {
	event        int
	coversSeries bool
	archived     []*certificate
}

func (j *judge) checkpoint() checkpoint {
	return checkpoint{j.events, j.coversSeries, j.find(func(c *certificate) bool { return c.archived })}
}

// recordRestore applies a restore that has the lost log as evidence. It loses the later issuances and
// releases, and no revocation.
func (j *judge) recordRestore(backup checkpoint, observe func() observation) {
	j.coversSeries = backup.coversSeries
	for _, c := range j.certs {
		c.lost = c.lost || c.issuedEvent > backup.event
		c.archived = slices.Contains(backup.archived, c)
	}
	seen := observe()
	for _, c := range j.certs {
		j.reachIf(c.status == revoked && c.revokedEvent > backup.event, "restore reapplies a revocation")
		if !backup.coversSeries && c.reportedEvent > backup.event { // the older format reapplies the report
			c.key.mayBeBlocked = true
			if seen[c] == revoked && c.status != revoked {
				c.status = revoked
				c.revokedEvent = j.events
			}
		}
		if c.releasedEvent > backup.event && c.status != revoked {
			c.holdUnknown = true
			if seen[c] == held {
				c.status = held
			}
		}
	}
}

// check compares what verifiers see with the rules.
func (j *judge) check(seen observation) {
	for _, m := range j.machines {
		for _, h := range m.holders() {
			// No revocation can find a certificate whose record was lost, and its key cannot renew it.
			kept := j.find(func(c *certificate) bool { return seen[c] == good && h.holds(c) && !c.lost })
			if len(kept) > 0 && h.reported {
				broken("thief-keeps-nothing", "the theft of %s was reported, and %s still has %s", h.stolen.name, h.name, names(kept))
			}
			if len(kept) > 0 && h.lockedOut {
				broken("locked-out-keeps-nothing", "the only series of %s was revoked, and %s still has %s", m.owner.name, h.name, names(kept))
			}
		}
	}
	for _, c := range j.certs {
		switch {
		case j.expired(c) || seen[c] == c.status:
		case c.status == good || seen[c] == revoked:
			broken("others-lose-nothing", "%s is %s, and must be %s", c, seen[c], c.status)
		default:
			broken("covers-series", "%s is %s, and must be %s", c, seen[c], c.status)
		}
	}
}

func names(certs []*certificate) string {
	var all []string
	for _, c := range certs {
		all = append(all, c.name)
	}
	return strings.Join(all, " ")
}
