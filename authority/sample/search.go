package sample

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// A certificate must not expire before the probe ends. One that lasts goodValidity is preferred.
	minValidity  = 2 * lifecycle.Minute
	goodValidity = lifecycle.Hour

	// These limit the work of a search.
	maxRevoked    = 512 // newest entries of a revocation list that are considered
	maxCandidates = 8   // samples of one CA key
	maxNewest     = 2   // controls of one subject key and CA key
	maxQueries    = 512 // first pages of certificates
	maxExtraPages = 64  // later pages, of all queries; each covers up to 50,000 certificates

	clientProfile = "client" // the built-in one
)

// A caKey is a key pair that has signed certificates.
type caKey struct {
	kid       string
	revokedAt lifecycle.Instant // when it or a CA above it was revoked; 0 = it was not
	trusted   bool
	chain     [][]byte // nil for SSH
}

// A search chooses certificates as samples and controls. It keeps its first error, and then finds nothing.
type search struct {
	view        *state.View
	key         *lifecycle.Key
	subjectKeys [][]byte
	now         lifecycle.Instant
	cas         []*caKey

	pages  map[string][]*lifecycle.Certificate // by query
	parsed map[lifecycle.Serial]*candidate     // nil if unusable
	extra  int                                 // later pages that were read
	err    error

	isPartial bool // a query has more results than were read
}

type candidate struct {
	Sample
	row  *lifecycle.Certificate
	cert *Certificate
	urls lifecycle.RevocationURLs
}

func newSearch(v *state.View, key *lifecycle.Key, subjectKeys [][]byte, now lifecycle.Instant) *search {
	s := &search{view: v, key: key, subjectKeys: subjectKeys, now: now,
		pages: map[string][]*lifecycle.Certificate{}, parsed: map[lifecycle.Serial]*candidate{}}
	if key.Purpose == lifecycle.ForSSH {
		s.cas = sshCAs(v, key)
	} else {
		s.cas = x509CAs(v, key, now)
	}
	slices.Reverse(s.cas) // new versions first
	return s
}

func sshCAs(v *state.View, key *lifecycle.Key) (cas []*caKey) {
	for _, ver := range v.Versions(key.ID) {
		for _, i := range v.PublicKeys(ver) {
			if r := cmp.Or(i.KIDRevocation(ver), ver.Revocation); r != nil { // the KRL lists it, whatever the reason
				cas = append(cas, &caKey{kid: i.KID, revokedAt: r.At})
			} else if i.InTrustSet(ver) {
				cas = append(cas, &caKey{kid: i.KID, trusted: true})
			}
		}
	}
	return cas
}

// x509CAs includes the CAs below the key, because a verifier of a root accepts their certificates.
func x509CAs(v *state.View, key *lifecycle.Key, now lifecycle.Instant) (cas []*caKey) {
	for _, row := range v.CACerts("") {
		chain := issuing.Chain(v, row)
		if !slices.ContainsFunc(chain, func(c *lifecycle.CACert) bool { return c.Issuer == key.ID }) ||
			slices.ContainsFunc(chain, func(c *lifecycle.CACert) bool { return c.NotAfter < now.Add(minValidity) }) {
			continue
		}
		ca := &caKey{kid: row.KID, trusted: v.CATrusted(row, now)}
		if r := v.RevokedInChain(row); r != nil {
			if r.CA.Revocation == nil && !v.CAKeyRevoked(r.CA) && v.Version(r.CA.Issuer, r.CA.Version).Revocation == nil {
				continue // destroyed, which no CRL shows
			}
			ca.revokedAt, ca.trusted = r.At, false
		}
		below, root := issuing.Path(chain)
		if ca.chain = below; root != nil {
			ca.chain = append(below, root)
		}
		cas = append(cas, ca)
	}
	return cas
}

// stamps returns two values that change with each revocation and each new certificate.
func (s *search) stamps() (revoked, issued string) {
	var r, i []byte
	for _, ca := range s.cas {
		t := s.view.CertTally(ca.kid)
		r, i = fmt.Appendln(r, ca.kid, int64(ca.revokedAt), ca.trusted, len(ca.chain), t.LastRealChange()), fmt.Appendln(i, t.IssuedIndex)
	}
	return string(r), string(i)
}

// run also reports whether every CA key and sample has what it needs.
func (s *search) run() (set *Set, complete bool, err error) {
	set, complete = new(Set), true
	for _, ca := range s.cas {
		pairs := s.choose(ca)
		for _, p := range pairs {
			set.add(p, pairs[0].sample.revokedAt) // so that sorting keeps the order of their listing
			complete = complete && p.hasSameNames()
		}
	}
	if len(s.subjectKeys) > 0 {
		s.addNewest(set)
		complete = false
	}
	// A rotation needs a control of each CA key.
	for _, ca := range s.cas {
		if !ca.trusted || slices.ContainsFunc(set.Controls, func(c Sample) bool { return c.KID == ca.kid }) {
			continue
		}
		found := false
		for c := range s.unrevoked(ca, nil) {
			set.addControl(c)
			set.Controls[len(set.Controls)-1].onlyForCA = true
			found = true
			break
		}
		complete = complete && found
	}
	set.sortAndLimit(maxSamples)
	if len(s.subjectKeys) == 0 {
		s.addOtherClients(set)
	}
	return set, complete, s.err
}

// addOtherClients adds a control for each of some further names, because a service may admit only a few of
// the CA's clients. sshd penalizes failed logins, so an SSH CA gets only HasOtherClients.
func (s *search) addOtherClients(set *Set) {
	for _, ca := range s.cas {
		if !ca.trusted {
			continue
		}
		var offered []*candidate
		for _, control := range set.Controls {
			if control.KID == ca.kid {
				offered = append(offered, s.parsed[control.Serial])
			}
		}
		limit := len(offered) + maxCandidates
		for c := range s.unrevoked(ca, nil) {
			if slices.ContainsFunc(offered, c.isSameClient) {
				continue
			}
			if c.row.SSH() || len(offered) == limit || len(set.OtherControls) == maxSamples {
				set.HasOtherClients = true
				break
			}
			offered = append(offered, c)
			set.OtherControls = append(set.OtherControls, c.Sample)
		}
	}
	set.HasOtherClients = set.HasOtherClients || s.isPartial || len(s.pages) == maxQueries
}

// isSameClient reports whether a service that admits one of the certificates also admits the other.
func (c *candidate) isSameClient(other *candidate) bool {
	return c.cert.SameNames(other.cert) && slices.Equal(c.row.Logins, other.row.Logins)
}

// addNewest adds the newest valid certificates of each subject key as controls. A person may revoke one
// of them to test a service, which shows something only if the probe has seen it accepted.
func (s *search) addNewest(set *Set) {
	for _, q := range s.subjectQueries() {
		q.From, q.States, q.Limit = s.now.Add(minValidity), []lifecycle.CertState{lifecycle.CertIssued}, state.MaxCertPage
		rows := s.page(q, true) // ordered by serial number, and so by time
		for _, ca := range s.cas {
			added := 0
			for _, row := range slices.Backward(rows) {
				if !ca.trusted || added == maxNewest {
					break
				}
				if c := s.candidate(ca, row); c != nil {
					set.addControl(c)
					set.Controls[slices.IndexFunc(set.Controls, func(have Sample) bool { return have.Serial == c.Serial })].mustBeSeen = true
					added++
				}
			}
		}
	}
}

// A pair lacks its control if there is none. A rejection then shows nothing, but an acceptance does.
type pair struct{ sample, control *candidate }

func (p pair) hasSameNames() bool { return p.control != nil && p.control.cert.SameNames(p.sample.cert) }

func (s *Set) add(p pair, revokedAt lifecycle.Instant) {
	sample := p.sample.Sample
	sample.revokedAt = revokedAt
	sample.controlled, sample.sameNames = p.control != nil, p.hasSameNames()
	s.Samples = append(s.Samples, sample)
	if sample.controlled {
		s.addControl(p.control)
	}
}

func (s *Set) addControl(c *candidate) {
	if !slices.ContainsFunc(s.Controls, func(have Sample) bool { return have.Serial == c.Serial }) {
		s.Controls = append(s.Controls, c.Sample)
	}
}

// choose returns the samples of a CA key. A revoked CA key needs unrevoked certificates, or a rejection
// would not show that the CA's revocation is known; but see revokedAfterSSHCA.
func (s *search) choose(ca *caKey) (pairs []pair) {
	candidates := s.revoked(ca)
	if ca.revokedAt != 0 {
		candidates = s.unrevoked(ca, nil)
	}
	if pairs = s.pairs(ca, candidates); len(pairs) == 0 && ca.revokedAt != 0 && s.key.Purpose == lifecycle.ForSSH {
		pairs = s.pairs(ca, s.revokedAfterSSHCA(ca))
	}
	return pairs
}

// revokedAfterSSHCA yields the certificates that were revoked after their CA key. One KRL lists both, so
// a server that rejects such a certificate also has the CA's revocation.
func (s *search) revokedAfterSSHCA(ca *caKey) iter.Seq[*candidate] {
	revocation := s.view.SSHCARevocation(ca.kid)
	return func(yield func(*candidate) bool) {
		for c := range s.revoked(ca) {
			if c.row.Revocation.ListedAfter(revocation) && !yield(c) {
				return
			}
		}
	}
}

// pairs selects samples from candidates, and finds a control for each.
//
// A TLS server can reject a certificate for its name, so there is a sample for each of several names.
// For SSH, the control has the sample's logins, so one pair is enough.
func (s *search) pairs(ca *caKey, candidates iter.Seq[*candidate]) (pairs []pair) {
	for sample := range candidates {
		standsForSample := func(p pair) bool {
			return p.sample.cert.Controls(sample.cert) && p.sample.cert.SameNames(sample.cert) && p.sample.urls == sample.urls
		}
		if slices.ContainsFunc(pairs, standsForSample) {
			continue
		}
		p := pair{sample, s.control(ca, sample)}
		if pairs = append(pairs, p); len(pairs) == maxCandidates || sample.row.SSH() && p.control != nil {
			break
		}
	}
	if s.key.Purpose != lifecycle.ForSSH || len(pairs) < 2 {
		return pairs
	}
	// sshd limits failed logins, so of the samples without a control, only the latest revocation stays.
	switch last := pairs[len(pairs)-1]; {
	case last.control == nil:
		return pairs[:1]
	case ca.revokedAt != 0:
		return []pair{last}
	default:
		return []pair{pairs[0], last}
	}
}

// control prefers a certificate with the sample's names, and then one of the sample's own CA key.
func (s *search) control(own *caKey, sample *candidate) (control *candidate) {
	names := sample.row.Logins
	if !sample.row.SSH() {
		names = sample.row.Names()
	}
	var byName []state.CertQuery
	for _, name := range names[:min(len(names), 4)] {
		byName = append(byName, state.CertQuery{Name: name})
	}
	for _, sameNames := range []bool{true, false} {
		for n, ca := range slices.Concat([]*caKey{own}, s.cas) {
			if !ca.trusted || n > 0 && ca == own {
				continue
			}
			queries := byName
			if !sameNames || len(byName) == 0 {
				queries = []state.CertQuery{{KID: ca.kid, Profile: sample.row.Profile}}
			}
			for c := range s.unrevoked(ca, queries) {
				if c.cert.Controls(sample.cert) && (!sameNames || c.cert.SameNames(sample.cert)) {
					return c
				}
			}
		}
	}
	return nil
}

// unrevoked yields the valid certificates of a CA key that match a query, or any if there is none. It
// can yield one more than once.
func (s *search) unrevoked(ca *caKey, queries []state.CertQuery) iter.Seq[*candidate] {
	tally := s.view.CertTally(ca.kid)
	switch {
	case tally.Issued == 0 || tally.LastNotAfter < s.now:
		queries = nil
	case len(s.subjectKeys) > 0:
		queries = s.subjectQueries()
	case queries == nil:
		queries = []state.CertQuery{{KID: ca.kid, Profile: clientProfile}, {KID: ca.kid}}
	}
	// All CAs share the index by expiry, and the certificates of a new CA key are at its end.
	good, latest, least := s.now.Add(goodValidity), tally.LastNotAfter.Add(-goodValidity), s.now.Add(minValidity)
	return func(yield func(*candidate) bool) {
		for _, from := range []lifecycle.Instant{good, max(good, latest), least} {
			for _, q := range queries {
				if q.KID == "" && from > good {
					continue
				}
				q.From, q.States = from, []lifecycle.CertState{lifecycle.CertIssued}
				for _, row := range s.page(q, from == least) {
					if c := s.candidate(ca, row); c != nil && !yield(c) {
						return
					}
				}
			}
		}
	}
}

// revoked yields the revoked, unexpired certificates of a CA key, the latest addition to its list first.
func (s *search) revoked(ca *caKey) iter.Seq[*candidate] {
	return func(yield func(*candidate) bool) {
		var rows []*lifecycle.Certificate
		if len(s.subjectKeys) == 0 {
			rows = s.newestRevoked(ca.kid)
		}
		for _, q := range s.subjectQueries() {
			q.From, q.States = s.now.Add(minValidity), []lifecycle.CertState{lifecycle.CertRevoked, lifecycle.CertHeld}
			rows = append(rows, s.page(q, true)...)
		}
		rows = slices.DeleteFunc(rows, func(c *lifecycle.Certificate) bool { return c == nil || c.Revocation == nil })
		slices.SortStableFunc(rows, func(a, b *lifecycle.Certificate) int {
			return cmp.Compare(b.Revocation.ListedIndex(), a.Revocation.ListedIndex())
		})
		for _, row := range rows {
			if c := s.candidate(ca, row); c != nil && !yield(c) {
				return
			}
		}
	}
}

func (s *search) subjectQueries() (queries []state.CertQuery) {
	for _, hash := range s.subjectKeys {
		queries = append(queries, state.CertQuery{SPKIHash: hash})
	}
	return queries
}

// newestRevoked reads the whole revocation list, which is ordered by serial, but only maxRevoked rows.
func (s *search) newestRevoked(kid string) []*lifecycle.Certificate {
	if s.err != nil || s.view.CertTally(kid).OnCRL == 0 {
		return nil
	}
	type entry struct {
		date   [17]byte // in DER, which sorts by time
		serial lifecycle.Serial
	}
	var newest []entry
	var cutoff entry
	trim := func() {
		slices.SortFunc(newest, func(a, b entry) int {
			return cmp.Or(bytes.Compare(b.date[:], a.date[:]), bytes.Compare(b.serial[:], a.serial[:]))
		})
		if len(newest) > maxRevoked {
			newest, cutoff = newest[:maxRevoked], newest[maxRevoked]
		}
	}
	tests := s.view.TestSerials()
	_, s.err = s.view.EachRevoked(kid, func(e state.RevokedEntry) bool {
		if tests[e.Serial] {
			return true
		}
		var fields, date cryptobyte.String
		der, next := cryptobyte.String(e.DER), entry{serial: e.Serial}
		if e.NotAfter < s.now.Add(minValidity) || !der.ReadASN1(&fields, asn1.SEQUENCE) || !fields.SkipASN1(asn1.INTEGER) || !fields.ReadAnyASN1Element(&date, nil) {
			return true
		}
		if copy(next.date[:], date); bytes.Compare(next.date[:], cutoff.date[:]) >= 0 {
			if newest = append(newest, next); len(newest) == 2*maxRevoked {
				trim()
			}
		}
		return true
	})
	if s.err != nil {
		return nil
	}
	trim()
	serials := make([]lifecycle.Serial, len(newest))
	for n, e := range newest {
		serials[n] = e.serial
	}
	var rows []*lifecycle.Certificate
	rows, s.err = s.view.CertificatesOf(serials)
	return rows
}

// page returns the first page of a query, or with follow, the first that is not empty.
func (s *search) page(q state.CertQuery, follow bool) []*lifecycle.Certificate {
	id := fmt.Sprintf("%q %q %q %x %d %v %d", q.KID, q.Name, q.Profile, q.SPKIHash, int64(q.From), q.States, q.Limit)
	if rows, ok := s.pages[id]; ok || s.err != nil || len(s.pages) == maxQueries {
		return rows
	}
	for {
		var page state.CertPage
		page, s.err = s.view.FindCertificates(q)
		if !follow || len(page.Certificates) > 0 || page.Next == "" || s.err != nil || s.extra == maxExtraPages {
			s.pages[id] = page.Certificates
			s.isPartial = s.isPartial || page.Next != ""
			return page.Certificates
		}
		q.Cursor = page.Next
		s.extra++
	}
}

// candidate returns nil unless the row is a valid client certificate of ca. All consumers share the result
// of a search, so it has no test certificates; see WithTests.
func (s *search) candidate(ca *caKey, row *lifecycle.Certificate) *candidate {
	// A list from the time of a released hold rejects the certificate, and so could pass for a new one.
	if row.IssuerKID != ca.kid || row.NotBefore > s.now || row.WasHeld || row.Test || s.err != nil {
		return nil
	}
	return s.parse(ca, row)
}

// parse returns nil unless the row is a client certificate.
func (s *search) parse(ca *caKey, row *lifecycle.Certificate) *candidate {
	c, ok := s.parsed[row.Serial]
	if !ok {
		var raw []byte
		raw, s.err = s.view.CertificateDER(row.Serial)
		if cert, err := ParseCertificate(raw); err == nil {
			c = &candidate{row: row, cert: cert, Sample: Sample{KID: ca.kid, Serial: row.Serial, Certificate: raw, Chain: ca.chain, revokedAt: ca.revokedAt}}
			c.urls = lifecycle.RevocationURLsOf(raw)
			if row.Revocation != nil {
				c.listed, c.revokedAt = true, row.Revocation.At
			}
		}
		s.parsed[row.Serial] = c
	}
	return c
}
