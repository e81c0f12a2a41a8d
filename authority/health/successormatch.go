package health

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Many clients request a new certificate without saying which one it replaces. This file pairs the
// certificates that have one name, so that each successor replaces one predecessor. Otherwise a replica
// that renews would hide one that has stopped.
//
// Expired and revoked certificates take part, because they have used up their successors.

// maxRejected bounds the unsuitable candidates that one search for a successor considers.
const maxRejected = 64

// A member is a certificate that is being paired.
type member struct {
	*lifecycle.Certificate
	order      int
	names      []string // sorted
	nameSet    string
	credential lifecycle.Source
	deadline   *Deadline
	imported   *state.Imported // nil if the cluster has issued it
	algorithm  string          // see matcher.readAlgorithms
	purposes   *purposes       // see matcher.purposesOf

	issued     lifecycle.Instant
	validUntil lifecycle.Instant // its expiry or revocation
	end        lifecycle.Instant // the earlier of validUntil and its deadline

	predecessor, successor *member
	doubt                  doubt

	// These are set only for the pairing of imported certificates; see matcher.markSeries.
	seriesStart      lifecycle.Instant
	last             *member
	replacesImported bool // it is the last member of a series that has replaced one
}

func (m *member) needsSuccessor() bool { return m.successor == nil && m.ReplacedBy == nil }
func (m *member) isFree() bool         { return m.predecessor == nil && m.Replaces == nil && m.imported == nil }

// after returns when a fraction of the certificate's lifetime has passed.
func (m *member) after(numerator, denominator lifecycle.Instant) lifecycle.Instant {
	return m.issued + (m.NotAfter-m.issued)*numerator/denominator
}

// A period returns when a successor of old may have been issued. Both ends are included.
type period func(old *member) (from, to lifecycle.Instant)

func whileValid(old *member) (from, to lifecycle.Instant) { return old.issued, old.validUntil }

func afterwards(old *member) (from, to lifecycle.Instant) {
	return old.validUntil, old.validUntil.Add(expiredListed)
}

func onTime(old *member) (from, to lifecycle.Instant) {
	return old.after(1, 2), min(regularLateAt(old.Certificate), old.validUntil)
}

func early(old *member) (from, to lifecycle.Instant) {
	return old.after(1, 4), min(old.after(1, 2), old.validUntil)
}

func belated(old *member) (from, to lifecycle.Instant) { return old.after(1, 2), old.validUntil }

// byLikelihood ends with the certificates that were issued right after the predecessor, because those are
// as likely to belong to a replica.
var byLikelihood = []period{onTime, early, belated, afterwards, whileValid}

// Evidence connects a certificate to the one that it replaces.
type evidence struct {
	key     func(*member) string // both have the same
	applies func(old *member) bool
	accepts func(old, next *member) bool
	periods []period

	candidate func(next *member) bool // nil = member.isFree

	imported     bool // it applies to imported predecessors, and to no others
	anyRequester bool // the requester, person and profile may differ
	weak         bool // several machines can have it in common
}

// A pool is the certificates among which evidence can find a successor.
type pool struct {
	requester, profile string
	person             lifecycle.PersonID
	ssh                bool
	key, nameSet       string
	algorithm          string
}

// A likeness is what a successor must share with its predecessor, in addition to the evidence.
type likeness struct{ names, algorithm bool }

type matcher struct {
	validity   *Validity
	view       *state.View
	now        lifecycle.Instant
	members    []*member // in order of issuance
	sameNames  bool
	sameIssuer bool
	archive    *archived

	mixedAlgorithms func() bool // calls readAlgorithms once, if any certificate needs a successor
}

// matchSuccessors pairs certs and the results of importedMembers. The archived certificates that were not
// read may be missing among them.
func matchSuccessors(v *Validity, certs []*lifecycle.Certificate, imported []*member, archive *archived) *matcher {
	m := &matcher{validity: v, view: v.cluster.View, now: v.cluster.Now, sameNames: true, sameIssuer: true, archive: archive}
	m.mixedAlgorithms = sync.OnceValue(m.readAlgorithms)
	members := slices.Clone(imported)
	for _, cert := range certs {
		members = append(members, &member{Certificate: cert})
	}
	slices.SortStableFunc(members, func(a, b *member) int {
		return cmp.Or(cmp.Compare(issuedAt(a.Certificate), issuedAt(b.Certificate)), cmp.Compare(a.Index, b.Index),
			bytes.Compare(a.Serial[:], b.Serial[:]), cmp.Compare(a.NotAfter, b.NotAfter))
	})
	// A certificate appears twice if it was archived between the reads.
	members = slices.CompactFunc(members, func(a, b *member) bool { return a.imported == nil && a.Serial == b.Serial })
	for _, c := range members {
		m.add(c)
	}
	for _, e := range m.strongestFirst() {
		m.match(e)
	}
	if len(imported) > 0 {
		m.markSeries()
		for _, e := range importedEvidence() {
			m.match(e)
		}
	}
	return m
}

func (m *matcher) add(c *member) {
	c.order = len(m.members)
	c.names = slices.Sorted(slices.Values(c.Names()))
	c.nameSet = strings.Join(c.names, "\x00")
	if c.imported == nil {
		c.credential = m.view.SourcesOf(c.Certificate)[0].Credential()
	}
	c.deadline = m.validity.Deadline(c.Certificate)
	c.issued = issuedAt(c.Certificate)
	c.validUntil = c.NotAfter
	if r := c.Revocation; r != nil {
		c.validUntil = min(c.validUntil, r.At)
	}
	c.end = c.validUntil
	if c.deadline != nil {
		c.end = min(c.end, c.deadline.At)
	}
	m.members = append(m.members, c)
	m.sameNames = m.sameNames && c.nameSet == m.members[0].nameSet
	m.sameIssuer = m.sameIssuer && c.Issuer == m.members[0].Issuer
}

func (m *matcher) strongestFirst() []evidence {
	anyTime := []period{whileValid, afterwards}
	otherIssuer := func(old, next *member) bool { return old.Issuer != next.Issuer }
	otherIssuersAccount := func(old, next *member) bool { return otherIssuer(old, next) && next.Account != "" }
	// A chain that only expires is no emergency, in which an admin would issue the replacements.
	hasMoved := func(old, next *member) bool {
		sameRequester := old.Requester == next.Requester && old.Person == next.Person
		return otherIssuer(old, next) && (sameRequester || hasBrokenChain(old))
	}
	return []evidence{
		{key: func(c *member) string { return string(c.SPKIHash) }, periods: anyTime},
		{key: func(c *member) string { return c.Account }, applies: func(old *member) bool { return old.Account != "" }, periods: anyTime},
		{key: func(c *member) string { return string(c.credential) }, accepts: isNoKnownReplica, periods: byLikelihood, weak: true},
		// The credential was rotated, or was a login.
		{applies: m.lostCredential, accepts: m.followsLostCredential, periods: byLikelihood, weak: true},
		// An ACME client needs a new account to move to another issuer.
		{applies: func(old *member) bool { return old.Account != "" && !m.sameIssuer }, accepts: otherIssuersAccount, periods: byLikelihood, weak: true},
		// After a failure of the chain, an admin may issue the replacements.
		{applies: hasBrokenChain, periods: []period{sinceChainBroke}, anyRequester: true},
		{applies: func(old *member) bool { return old.deadline != nil && !m.sameIssuer }, accepts: hasMoved, periods: anyTime, anyRequester: true},
	}
}

// mayBeReplica reports whether next was issued so soon after old that it may be another machine's.
func mayBeReplica(old, next *member) bool { return next.issued < old.after(1, 4) }

// isNoKnownReplica rejects a possible replica whose client records its renewals. Such a client would have
// recorded the renewal of old, and its own renewals could never show that old has stopped.
func isNoKnownReplica(old, next *member) bool {
	return !mayBeReplica(old, next) || next.ReplacedBy == nil
}

func hasBrokenChain(old *member) bool { return old.deadline != nil && old.deadline.Cause != CAExpired }

// isRemedy reports whether next was issued after the chain of old broke, which explains an early renewal.
func isRemedy(old, next *member) bool {
	return hasBrokenChain(old) && next.issued >= old.deadline.Since
}

func sinceChainBroke(old *member) (from, to lifecycle.Instant) {
	return old.deadline.Since, old.validUntil.Add(expiredListed)
}

func (m *matcher) lostCredential(c *member) bool {
	_, lost := m.credentialLostAt(c)
	return lost
}

// credentialLostAt reports whether the credential that requested c no longer works. at is 0 if the
// state does not show since when.
func (m *matcher) credentialLostAt(c *member) (at lifecycle.Instant, lost bool) {
	if c.credential.Kind() != lifecycle.FromToken {
		p := m.view.Principal(c.Requester)
		return 0, p == nil || !slices.Contains(state.CredentialsOf(p), c.credential)
	}
	switch t := m.view.Token(c.credential.Name()); {
	case t == nil:
		return 0, true
	case t.RevokedAt != 0:
		return min(t.RevokedAt, t.ExpiresAt), true
	default:
		return t.ExpiresAt, t.Ended(m.now)
	}
}

// followsLostCredential keeps the first certificate of a replica from replacing that of another replica
// whose token expires later on.
func (m *matcher) followsLostCredential(old, next *member) bool {
	if next.issued >= old.after(1, 2) {
		return true
	}
	if at, _ := m.credentialLostAt(old); at != 0 {
		return next.issued >= at
	}
	return next.issued >= old.issued.Add(compose.LoginTTL) && m.lostCredential(next) // two logins
}

func (e *evidence) poolOf(c *member, same likeness) pool {
	p := pool{ssh: c.SSH()}
	if !e.anyRequester {
		p.requester, p.person, p.profile = c.Requester, c.Person, c.Profile
	}
	if e.key != nil {
		p.key = e.key(c)
	}
	if same.names {
		p.nameSet = c.nameSet
	}
	if same.algorithm {
		p.algorithm = c.algorithm
	}
	return p
}

// match gives the oldest predecessor the earliest successor. It prefers one with the same key algorithm,
// and among those one with exactly the same names.
func (m *matcher) match(e evidence) {
	var waiting []*member
	for _, old := range m.members[:max(len(m.members)-1, 0)] {
		if old.needsSuccessor() && e.imported == (old.imported != nil) && (e.applies == nil || e.applies(old)) {
			waiting = append(waiting, old)
		}
	}
	if len(waiting) == 0 {
		return
	}
	mixedAlgorithms := m.mixedAlgorithms()
	for _, same := range []likeness{{names: true, algorithm: true}, {algorithm: true}, {names: true}, {}} {
		if (same.names || !m.sameNames) && (same.algorithm || mixedAlgorithms) {
			m.matchInPools(e, waiting, same)
		}
	}
}

func (m *matcher) matchInPools(e evidence, waiting []*member, same likeness) {
	isCandidate := e.candidate
	if isCandidate == nil {
		isCandidate = (*member).isFree
	}
	pools := map[pool]*candidates{}
	for _, next := range m.members[1:] {
		if !isCandidate(next) {
			continue
		}
		p := e.poolOf(next, same)
		if pools[p] == nil {
			pools[p] = &candidates{}
		}
		pools[p].members = append(pools[p].members, next)
	}
	for _, during := range e.periods {
		for _, old := range waiting {
			if !old.needsSuccessor() {
				continue
			}
			if in := pools[e.poolOf(old, same)]; in != nil {
				m.findSuccessor(e, old, in, during)
			}
		}
	}
}

func (m *matcher) findSuccessor(e evidence, old *member, in *candidates, during period) {
	from, to := during(old)
	// Two certificates that were issued within a second expire together, but a shared deadline is no renewal.
	minEnd := old.end
	if old.deadline != nil {
		minEnd++
	}
	i := sort.Search(len(in.members), func(i int) bool { return in.members[i].order > old.order && in.members[i].issued >= from })
	for range maxRejected {
		i = in.firstLasting(i, minEnd)
		if i < 0 || in.members[i].issued > to {
			return
		}
		if next := in.members[i]; m.canReplace(old, next) && (e.accepts == nil || e.accepts(old, next)) && m.survivesOmissions(e, old, next) {
			old.successor = next
			if e.imported {
				next.last.replacesImported = true
			} else {
				next.predecessor = old
			}
			if e.weak && mayBeReplica(old, next) && !isRemedy(old, next) {
				old.doubt = doubtRepeated
			}
			in.remove(i)
			return
		}
		i++
	}
	old.doubt = doubtTooMany
}

func (m *matcher) canReplace(old, next *member) bool {
	hasFailed := next.end < next.NotAfter && next.end <= m.now
	if inUse := m.now <= old.validUntil; inUse && (hasFailed || next.Revocation != nil) {
		return false
	}
	lacksName := slices.ContainsFunc(old.names, func(name string) bool {
		_, covered := slices.BinarySearch(next.names, name)
		return !covered
	})
	return !lacksName && !isSibling(old, next) && m.servesPurposes(old, next)
}

// survivesOmissions reports whether next can count as a successor although its real predecessor may be
// among the archived certificates that were not read. A renewal on time does, with a doubt: otherwise a
// cluster with a large archive would report every healthy client of the Vault API.
func (m *matcher) survivesOmissions(e evidence, old, next *member) bool {
	if !e.weak || next.issued > m.archive.omittedUntil {
		return true
	}
	old.doubt = doubtArchive
	from, to := onTime(old)
	return from <= next.issued && next.issued <= to
}

// result returns the successions of the members. None of them may be imported.
func (m *matcher) result() map[lifecycle.Serial]succession {
	sameCredential := evidence{key: func(c *member) string { return string(c.credential) }}
	keysInUse := map[pool]map[string]bool{}
	for _, c := range m.members {
		if c.needsSuccessor() && c.State == lifecycle.CertIssued && m.now <= c.NotAfter.Add(expiredListed) {
			p := sameCredential.poolOf(c, likeness{names: true, algorithm: true})
			if keysInUse[p] == nil {
				keysInUse[p] = map[string]bool{}
			}
			keysInUse[p][string(c.SPKIHash)] = true
		}
	}
	all := make(map[lifecycle.Serial]succession, len(m.members))
	for _, c := range m.members {
		s := succession{inSeries: c.Replaces != nil, doubt: c.doubt}
		if old := c.predecessor; old != nil {
			regular := old.after(1, 2) <= c.issued && c.issued <= old.validUntil
			s.inSeries = regular || all[old.Serial].inSeries
		}
		if c.successor != nil {
			s.successor = c.successor.Certificate
		} else if s.doubt == "" && len(keysInUse[sameCredential.poolOf(c, likeness{names: true, algorithm: true})]) > 1 {
			s.doubt = doubtReplicas
		}
		all[c.Serial] = s
	}
	return all
}

// candidates are the free certificates of a pool, in order of issuance.
type candidates struct {
	members []*member
	// ends is a binary tree with the root at 1, whose leaves are the members' ends, and whose other nodes
	// are the later end of their children. A search thus skips any number of members that are taken or
	// that fail too early. It is nil until the first search.
	ends []lifecycle.Instant
}

const taken = lifecycle.Instant(math.MinInt64)

func (c *candidates) build() {
	leaves := 1
	for leaves < len(c.members) {
		leaves *= 2
	}
	c.ends = slices.Repeat([]lifecycle.Instant{taken}, 2*leaves)
	for i, m := range c.members {
		c.ends[leaves+i] = m.end
	}
	for n := leaves - 1; n > 0; n-- {
		c.ends[n] = max(c.ends[2*n], c.ends[2*n+1])
	}
}

func (c *candidates) remove(i int) {
	n := len(c.ends)/2 + i
	c.ends[n] = taken
	for n /= 2; n > 0; n /= 2 {
		c.ends[n] = max(c.ends[2*n], c.ends[2*n+1])
	}
}

// firstLasting returns the first member from index i on that is free and verifies until minEnd, or -1.
func (c *candidates) firstLasting(i int, minEnd lifecycle.Instant) int {
	if i >= len(c.members) {
		return -1
	}
	if c.ends == nil {
		c.build()
	}
	var search func(node, from, to int) int
	search = func(node, from, to int) int {
		switch {
		case to <= i || c.ends[node] < minEnd:
			return -1
		case to-from == 1:
			return from
		}
		middle := (from + to) / 2
		if found := search(2*node, from, middle); found >= 0 {
			return found
		}
		return search(2*node+1, middle, to)
	}
	return search(1, 0, len(c.ends)/2)
}
