// Package rehearsal schedules the tests that show whether a service enforces its revocation list.
//
// A test has two log entries. The first offers an unused spare certificate to each consumer's probe, and
// the service accepts it. The second revokes those spares. A service that then rejects its spare also has
// every revocation that preceded the offer, even if it caches statuses. Package issuing signs the spares.
//
// Plan is a pure function of the state and the time, so a new leader continues where the last one stopped.
// A faulty leader can test too often or never. Neither makes a machine look safe, because only the
// machine's own report shows a rejection.
package rehearsal

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// acceptTimeout is how long a test waits for the machines to accept their spares.
	acceptTimeout = lifecycle.Minute
	// minInterval separates two tests of a CA, and so the updates of its revocation lists.
	minInterval = lifecycle.Minute
	// revocationInterval separates the tests after revocations that are no compromise. It leaves a minute
	// for an open test.
	revocationInterval = 14 * lifecycle.Minute

	// maxRetries limits the repetitions of a test that no machine took part in.
	maxRetries = 3
	// keptForCompromises is how many reserves only a compromise may use.
	keptForCompromises = 2
)

// A cause is why a series needs a test. A later one is more urgent.
type cause int

const (
	noCause cause = iota
	afterRevocation
	daily // or the first test
	retry
	afterCompromise
)

// maxListed is how many revoked certificates a series may have when a test starts. Frequent tests stop
// first. The rest of lifecycle.MaxTestCertificates is for the valid certificates.
var maxListed = map[cause]int{afterRevocation: 176, retry: 176, afterCompromise: 216, daily: 224}

// Plan returns the next command, or nil if nothing is due.
func Plan(v *state.View, now lifecycle.Instant) command.Body {
	p := planner{view: v, now: now, series: v.AllTestSeries()}
	if serials := p.suspended(); len(serials) > 0 {
		return &command.RevokeTestCertificates{Serials: batch(serials), Suspended: true}
	}
	if serials := p.ended(); len(serials) > 0 {
		return &command.RevokeTestCertificates{Serials: batch(serials)}
	}
	p.readHistory()
	if serials := p.completed(); len(serials) > 0 {
		return &command.RevokeTestCertificates{Serials: batch(serials)}
	}
	if serials := p.offers(); len(serials) > 0 {
		return &command.OfferTestCertificates{Serials: batch(serials)}
	}
	return nil
}

func batch(serials []lifecycle.Serial) []lifecycle.Serial {
	slices.SortFunc(serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
	return serials[:min(len(serials), command.MaxRevokeItems)]
}

type planner struct {
	view    *state.View
	now     lifecycle.Instant
	series  []*lifecycle.TestSeries
	history map[lifecycle.KeyID]*history
}

// history describes the tests of one CA, for all its consumers and key pairs.
type history struct {
	open            bool
	any             lastTest
	afterRevocation lastTest // see lifecycle.TestCertificate.AfterRevocation
}

type lastTest struct{ offeredAt, revokedAt lifecycle.Instant }

func (t *lastTest) add(c *lifecycle.TestCertificate) {
	t.offeredAt = max(t.offeredAt, c.OfferedAt)
	if c.Completed {
		t.revokedAt = max(t.revokedAt, c.RevokedAt)
	}
}

func (p *planner) readHistory() {
	p.history = map[lifecycle.KeyID]*history{}
	for _, s := range p.series {
		if p.history[s.Key] == nil {
			p.history[s.Key] = new(history)
		}
		h := p.history[s.Key]
		for n := range s.Certificates {
			c := &s.Certificates[n]
			h.open = h.open || c.IsOffered()
			h.any.add(c)
			if c.AfterRevocation {
				h.afterRevocation.add(c)
			}
		}
	}
}

// suspended returns the certificates that are still in use, although their identity is suspended.
func (p *planner) suspended() (serials []lifecycle.Serial) {
	for _, s := range p.series {
		if !testgrant.IsSuspended(p.view, s.Consumer, s.Key) {
			continue
		}
		for _, c := range s.Certificates {
			if p.now <= c.NotAfter && (c.RevokedIndex == 0 || c.Completed) {
				serials = append(serials, c.Serial)
			}
		}
	}
	return serials
}

// ended returns the certificates of identities that have ended, and the expired ones of series that have no
// valid certificate left. Apply only removes the latter from their series.
func (p *planner) ended() (serials []lifecycle.Serial) {
	for _, s := range p.series {
		var expired []lifecycle.Serial
		anyValid := false
		for n := range s.Certificates {
			c := &s.Certificates[n]
			switch {
			case p.now > c.NotAfter:
				if c.RevokedIndex == 0 {
					expired = append(expired, c.Serial)
				}
			case c.RevokedIndex != 0 && !c.Completed:
			case p.view.HasEnded(s, c):
				serials = append(serials, c.Serial)
			case c.RevokedIndex == 0:
				anyValid = true
			}
		}
		if !anyValid {
			serials = append(serials, expired...)
		}
	}
	return serials
}

// An openTest has the spares that one entry has offered. They are revoked together, so that the servers
// reload only once.
type openTest struct {
	serials         []lifecycle.Serial
	keys            []lifecycle.KeyID
	waits           bool // for a machine
	afterRevocation bool
}

// completed returns the offered spares that are due for revocation.
func (p *planner) completed() (serials []lifecycle.Serial) {
	tests := map[uint64]*openTest{}
	for _, s := range p.series {
		for _, c := range s.Certificates {
			if !c.IsOffered() {
				continue
			}
			if tests[c.OfferedIndex] == nil {
				tests[c.OfferedIndex] = new(openTest)
			}
			t := tests[c.OfferedIndex]
			t.serials = append(t.serials, c.Serial)
			t.keys = append(t.keys, s.Key)
			t.afterRevocation = t.afterRevocation || c.AfterRevocation
			t.waits = t.waits || (p.now < c.OfferedAt.Add(acceptTimeout) && !p.allAccepted(s, c.Serial))
		}
	}
	for _, t := range tests {
		tooSoon := func(key lifecycle.KeyID) bool {
			last := p.history[key].any
			if t.afterRevocation { // a leak does not wait for a daily test, or for a new consumer's first
				last = p.history[key].afterRevocation
			}
			return p.now < last.revokedAt.Add(minInterval)
		}
		if !t.waits && !slices.ContainsFunc(t.keys, tooSoon) {
			serials = append(serials, t.serials...)
		}
	}
	return serials
}

// probingMachines returns the current reports of the machines that can take part in a test.
func (p *planner) probingMachines(s *lifecycle.TestSeries) []*lifecycle.Confirmation {
	return slices.DeleteFunc(p.view.ConfirmationsOf(s.Consumer, s.Key), func(row *lifecycle.Confirmation) bool {
		return row.RetiredAt != 0 || !row.Standing(p.now) || len(row.Reported().Endpoints) == 0
	})
}

func (p *planner) allAccepted(s *lifecycle.TestSeries, serial lifecycle.Serial) bool {
	for _, row := range p.probingMachines(s) {
		if slices.ContainsFunc(row.Report.Endpoints, func(e lifecycle.ProbedEndpoint) bool { return !e.HasAccepted(serial) }) {
			return false
		}
	}
	return true
}

// offers returns the spares for the tests that are due. Once a CA has a test, it includes all series that
// need one.
func (p *planner) offers() (serials []lifecycle.Serial) {
	spares, due := map[lifecycle.KeyID][]lifecycle.Serial{}, map[lifecycle.KeyID]bool{}
	for _, s := range p.series {
		h := p.history[s.Key]
		if h.open {
			continue
		}
		if spare, why := p.nextTest(s); spare != nil {
			spares[s.Key] = append(spares[s.Key], spare.Serial)
			due[s.Key] = due[s.Key] || p.now >= h.nextOfferAt(why)
		}
	}
	for key, isDue := range due {
		if isDue {
			serials = append(serials, spares[key]...)
		}
	}
	return serials
}

func (h *history) nextOfferAt(why cause) lifecycle.Instant {
	switch why {
	case afterCompromise:
		return h.afterRevocation.offeredAt.Add(minInterval)
	case afterRevocation:
		return h.afterRevocation.offeredAt.Add(revocationInterval)
	}
	return h.any.offeredAt.Add(minInterval)
}

// nextTest returns the spare for the test that a series needs, or nil if it needs none or cannot have it.
func (p *planner) nextTest(s *lifecycle.TestSeries) (*lifecycle.TestCertificate, cause) {
	id := p.view.TestIdentityFor(s.Consumer, s.Key)
	if id == nil || !IsTrusted(p.view, s.KID, p.now) {
		return nil, noCause
	}
	last := s.LastOffer(id.Index)
	for _, why := range []cause{afterCompromise, retry, daily, afterRevocation} {
		if !p.applies(why, s, last) || s.Listed() >= maxListed[why] || len(p.probingMachines(s)) == 0 {
			continue
		}
		if spare := p.spareFor(why, s, last); spare != nil {
			return spare, why
		}
	}
	return nil, noCause
}

// applies reports whether a series needs a test for a cause. last is its latest spare, or nil.
func (p *planner) applies(why cause, s *lifecycle.TestSeries, last *lifecycle.TestCertificate) bool {
	var offered lifecycle.TestCertificate
	if last != nil {
		offered = *last
	}
	switch tally := p.view.CertTally(s.KID); why {
	case afterCompromise:
		// A first test is not urgent, or new consumers of a CA that once had a leak would not share one.
		return tally.CompromiseIndex > offered.OfferedIndex && (last != nil || !p.isActive(s))
	case afterRevocation:
		return tally.LastRealChange() > offered.OfferedIndex
	case retry:
		return last != nil && s.Misses > 0 && s.Misses <= maxRetries && p.hasReturned(s, last.RevokedIndex)
	}
	// All daily tests start at midnight UTC, so that they share one update of each list.
	return offered.OfferedAt < p.now-p.now%lifecycle.Instant(lifecycle.Day)
}

// hasReturned reports whether a machine has reported a working probe after a log entry.
func (p *planner) hasReturned(s *lifecycle.TestSeries, after uint64) bool {
	works := func(e lifecycle.ProbedEndpoint) bool { return e.Result.Inconclusive == "" }
	return slices.ContainsFunc(p.probingMachines(s), func(row *lifecycle.Confirmation) bool {
		return row.Rev > after && slices.ContainsFunc(row.Report.Endpoints, works)
	})
}

// spareFor uses a reserve only if the test concerns a real revocation.
func (p *planner) spareFor(why cause, s *lifecycle.TestSeries, last *lifecycle.TestCertificate) *lifecycle.TestCertificate {
	st, tally := stockOf(p.view, s, p.now), p.view.CertTally(s.KID)
	switch {
	case !st.hasControl:
		return nil
	case st.spare != nil:
		return st.spare
	case why == afterCompromise:
		return st.reserve
	case why == retry && last.AfterRevocation:
		return st.reserve
	case st.reserves <= keptForCompromises || why == retry:
		return nil
	case why == afterRevocation:
		if p.now <= tally.LastNotAfter {
			return st.reserve
		}
		return nil
	}
	// A rotated CA key has no daily test. But while a revoked certificate may be valid, probes need a sample.
	needsSample := tally.LastRealChange() != 0 && p.now <= tally.LastNotAfter && (last == nil || last.NotAfter < wantedUntil(p.view, s, lifecycle.TestSpare, p.now))
	if needsSample && !p.isActive(s) {
		return st.reserve
	}
	return nil
}

func (p *planner) isActive(s *lifecycle.TestSeries) bool {
	return p.view.VersionByKID(s.KID).State == lifecycle.Active
}

// IsTrusted reports whether verifiers should accept the unrevoked certificates of a CA key.
func IsTrusted(v *state.View, kid string, now lifecycle.Instant) bool {
	if ca := v.CACertByKID(kid); ca != nil {
		return v.CATrusted(ca, now) && v.RevokedInChain(ca) == nil
	}
	key := v.SSHKeyOf(kid)
	return key != nil && v.VersionByKID(kid).InTrustSet() && v.SSHCARevocation(kid) == nil
}
