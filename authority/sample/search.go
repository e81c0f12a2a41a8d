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
	maxCandidates = 8   // samples of one CA key for which a control is sought
	maxQueries    = 512 // pages of certificates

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
	err    error
}

type candidate struct {
	Sample
	row  *lifecycle.Certificate
	cert *Certificate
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
			if r.CA.Revocation == nil && v.CACompromise(r.CA) == nil && v.Version(r.CA.Issuer, r.CA.Version).Revocation == nil {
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
		r, i = fmt.Appendln(r, ca.kid, int64(ca.revokedAt), ca.trusted, len(ca.chain), t.RevokedIndex), fmt.Appendln(i, t.IssuedIndex)
	}
	return string(r), string(i)
}

// run also reports whether every CA key and sample has what it needs.
func (s *search) run() (set *Set, complete bool, err error) {
	set, complete = new(Set), true
	addControl := func(c *candidate) {
		if !slices.ContainsFunc(set.Controls, func(have Sample) bool { return have.Serial == c.Serial }) {
			set.Controls = append(set.Controls, c.Sample)
		}
	}
	for _, ca := range s.cas {
		first, controlled, control := s.choose(ca)
		if controlled != nil {
			sample := controlled.Sample
			sample.controlled = true
			set.Samples = append(set.Samples, sample)
			addControl(control)
		}
		// Without a control, a rejection shows nothing, but an acceptance does.
		if first != controlled && (first.listed || controlled == nil) {
			set.Samples, complete = append(set.Samples, first.Sample), false
		}
	}
	// A rotation needs a control of each CA key.
	for _, ca := range s.cas {
		if !ca.trusted || slices.ContainsFunc(set.Controls, func(c Sample) bool { return c.KID == ca.kid }) {
			continue
		}
		found := false
		for c := range s.unrevoked(ca, nil) {
			addControl(c)
			found = true
			break
		}
		complete = complete && found
	}
	set.sortAndLimit(maxSamples)
	return set, complete, s.err
}

// choose returns the best sample of a CA key, and the best one that has a control. A revoked CA key
// needs an unrevoked certificate, or a rejection would not show that the CA's revocation is known.
func (s *search) choose(ca *caKey) (first, controlled, control *candidate) {
	candidates := s.revoked(ca)
	if ca.revokedAt != 0 {
		candidates = s.unrevoked(ca, nil)
	}
	tried := 0
	for sample := range candidates {
		first = cmp.Or(first, sample)
		if control := s.control(ca, sample); control != nil {
			return first, sample, control
		}
		if tried++; tried == maxCandidates {
			break
		}
	}
	return first, nil, nil
}

// control prefers a certificate of the sample's own CA key.
func (s *search) control(own *caKey, sample *candidate) *candidate {
	for n, ca := range slices.Concat([]*caKey{own}, s.cas) {
		if !ca.trusted || n > 0 && ca == own {
			continue
		}
		for c := range s.unrevoked(ca, sample.row) {
			if c.cert.Controls(sample.cert) {
				return c
			}
		}
	}
	return nil
}

// unrevoked yields valid certificates of a CA key, possibly more than once. If like is set, they have
// one of its names or its profile, because a server can also reject a certificate for its name.
func (s *search) unrevoked(ca *caKey, like *lifecycle.Certificate) iter.Seq[*candidate] {
	var queries []state.CertQuery
	switch {
	case s.view.CertTally(ca.kid).Issued == 0:
	case len(s.subjectKeys) > 0:
		queries = s.subjectQueries()
	case like == nil:
		queries = []state.CertQuery{{KID: ca.kid, Profile: clientProfile}, {KID: ca.kid}}
	default:
		names := like.Logins
		if !like.SSH() {
			names = like.Names()
		}
		for _, name := range names[:min(len(names), 4)] {
			queries = append(queries, state.CertQuery{KID: ca.kid, Name: name})
		}
		queries = append(queries, state.CertQuery{KID: ca.kid, Profile: like.Profile})
	}
	return func(yield func(*candidate) bool) {
		for _, validity := range []lifecycle.Milliseconds{goodValidity, minValidity} {
			for _, q := range queries {
				q.From, q.States = s.now.Add(validity), []lifecycle.CertState{lifecycle.CertIssued}
				for _, row := range s.page(q) {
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
			rows = append(rows, s.page(q)...)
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
	_, s.err = s.view.EachRevoked(kid, func(e state.RevokedEntry) bool {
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

// page returns the first page of a query.
func (s *search) page(q state.CertQuery) []*lifecycle.Certificate {
	id := fmt.Sprint(q.KID, "\x00", q.Name, "\x00", q.Profile, "\x00", q.SPKIHash, int64(q.From), q.States)
	if _, ok := s.pages[id]; !ok && s.err == nil && len(s.pages) < maxQueries {
		var page state.CertPage
		page, s.err = s.view.FindCertificates(q)
		s.pages[id] = page.Certificates
	}
	return s.pages[id]
}

// candidate returns nil unless the row is a valid client certificate of ca.
func (s *search) candidate(ca *caKey, row *lifecycle.Certificate) *candidate {
	if row.IssuerKID != ca.kid || row.NotBefore > s.now || s.err != nil {
		return nil
	}
	c, ok := s.parsed[row.Serial]
	if !ok {
		var raw []byte
		raw, s.err = s.view.CertificateDER(row.Serial)
		if cert, err := ParseCertificate(raw); err == nil {
			c = &candidate{row: row, cert: cert, Sample: Sample{KID: ca.kid, Serial: row.Serial, Certificate: raw, Chain: ca.chain, revokedAt: ca.revokedAt}}
			if row.Revocation != nil {
				c.listed, c.revokedAt = true, row.Revocation.At
			}
		}
		s.parsed[row.Serial] = c
	}
	return c
}
