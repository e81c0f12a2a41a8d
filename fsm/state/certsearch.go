package state

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CertQuery selects certificates. Empty fields select all. The most selective field that is
// set decides which index is read, and so the order of the results: Name, SPKIHash,
// Requester, the times, or the issuer. Only a query by SPKIHash or for lifecycle.ProfileTest
// finds test certificates.
type CertQuery struct {
	Name      string // any name in it, in full or with '*' for any run of characters: "web-*", "*.a.test"
	SPKIHash  []byte
	Requester string
	Person    lifecycle.PersonID // any name of the person, or a PersonSub
	Issuer    lifecycle.KeyID
	Node      lifecycle.NodeID // of the issuer's instance
	KID       string           // likewise
	Profile   string
	Derived   *Derived // one of its sources is in here
	States    []lifecycle.CertState
	From, To  lifecycle.Instant // NotAfter lies in here, both ends included
	Late      lifecycle.Instant // should have been renewed by then and was not, see Certificate.Late; 0 = any
	ToRenew   bool              // somebody has to renew it: see Certificate.ToRenew
	Archived  bool              // also search the archive, after the state
	Cursor    string            // Next of the previous page
	Limit     int               // of the page; 0 = DefaultCertPage, at most MaxCertPage

	OtherNames []string // other spellings of Name, any of which may match instead

	RenewalDue lifecycle.Instant // two thirds of its lifetime have passed by then; 0 = any

	// Visible selects the certificates that the caller may read; nil = all. It must read only hot rows.
	Visible func(*lifecycle.Certificate) bool
}

// HasName reports whether one of a certificate's names matches the query, or the query has no name.
func (q *CertQuery) HasName(c *lifecycle.Certificate) bool {
	return q.Name == "" || slices.ContainsFunc(c.Names(), q.patterns().match)
}

// namePatterns are patterns in the form of the index of names.
type namePatterns []string

func (q *CertQuery) patterns() namePatterns {
	patterns := namePatterns{lifecycle.IndexName(q.Name)}
	for _, name := range q.OtherNames {
		patterns = append(patterns, lifecycle.IndexName(name))
	}
	return patterns
}

func (p namePatterns) match(name string) bool {
	return slices.ContainsFunc(p, func(pattern string) bool { return lifecycle.MatchGlob(pattern, name) })
}

// prefixes returns the disjoint ranges of the index that contain all matches, in ascending order.
func (p namePatterns) prefixes() (disjoint []string) {
	var all []string
	for _, pattern := range p {
		prefix, _, wildcard := strings.Cut(pattern, "*")
		if !wildcard {
			prefix += "\x00"
		}
		all = append(all, prefix)
	}
	slices.Sort(all)
	for _, prefix := range all {
		if len(disjoint) == 0 || !strings.HasPrefix(prefix, disjoint[len(disjoint)-1]) {
			disjoint = append(disjoint, prefix)
		}
	}
	return disjoint
}

const (
	DefaultCertPage = 100
	MaxCertPage     = 1000
	// maxIndexLooks and maxRowLooks bound the work for one page to some tens of milliseconds.
	// A page may therefore be short or empty although more pages follow.
	maxIndexLooks = 50_000
	maxRowLooks   = 5_000
)

// CertPage is one page of the results.
type CertPage struct {
	Certificates []*lifecycle.Certificate
	Next         string // "" = this is the last page
}

// ErrCursor is returned for a cursor that does not belong to the query.
var ErrCursor = errors.New("the cursor is not one of this query")

// FindCertificates returns one page. Later pages may have certificates that were issued in
// the meantime. A certificate appears twice only if it is archived during the search.
func (v *View) FindCertificates(q CertQuery) (page CertPage, err error) {
	f := &finder{v: v, q: &q, kids: v.kidsOf(&q), person: v.selectPerson(q.Person), page: &page, limit: q.Limit}
	switch {
	case f.limit <= 0:
		f.limit = DefaultCertPage
	case f.limit > MaxCertPage:
		f.limit = MaxCertPage
	}
	f.plan()
	if q.Cursor != "" {
		raw, err := base64.RawURLEncoding.DecodeString(q.Cursor)
		if at, ok := parseArchiveCursor(string(raw)); ok && err == nil && q.Archived {
			err = v.history(func(h *history) error { return f.searchArchive(h, at) })
			return page, err
		}
		if err != nil {
			return page, ErrCursor
		}
		at, err := v.resolveNameCursor(string(raw))
		if err != nil {
			return page, err
		}
		prefixes := f.prefixes
		if strings.HasPrefix(string(raw), nameCursorPrefix) {
			prefixes = []string{""} // an error would reveal whether the name of any certificate matches the query
		}
		if !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(at, string(f.table)+"\x00"+prefix) }) {
			return page, ErrCursor
		}
		f.from = at[len(f.table)+1:]
	}
	err = v.history(func(h *history) error {
		for _, prefix := range f.prefixes {
			h.r.Ascend(f.table, max(f.from, prefix), func(key string, b []byte) bool { return strings.HasPrefix(key, prefix) && f.look(h.r, key, b) })
			if f.err != nil || page.Next != "" {
				return f.err
			}
		}
		if !q.Archived {
			return nil
		}
		return f.searchArchive(h, archiveCursor{file: h.head.CertificateFiles})
	})
	return page, err
}

// AllCertificates iterates over all pages of a query. It stops after yielding an error.
func (v *View) AllCertificates(q CertQuery) iter.Seq2[*lifecycle.Certificate, error] {
	return func(yield func(*lifecycle.Certificate, error) bool) {
		for q := q; ; {
			page, err := v.FindCertificates(q)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, c := range page.Certificates {
				if !yield(c, nil) {
					return
				}
			}
			if q.Cursor = page.Next; q.Cursor == "" {
				return
			}
		}
	}
}

// Affected lists the valid certificates of an issuer's instances on a node at a time: those
// that must be issued again if the instance is lost.
func (v *View) Affected(issuer lifecycle.KeyID, node lifecycle.NodeID, at lifecycle.Instant, cursor string, limit int) (CertPage, error) {
	return v.FindCertificates(CertQuery{Issuer: issuer, Node: node, From: at, States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}, Cursor: cursor, Limit: limit})
}

// finder walks one index for a page.
type finder struct {
	v    *View
	q    *CertQuery
	kids []string // in binary; nil = any
	page *CertPage

	person *personSet // nil = any

	table    Table
	prefixes []string // of the keys looked at, ascending
	from     string
	names    namePatterns // for the keys of TableCertNames
	limit    int
	keys     int
	rows     int
	err      error
}

// kidsOf returns the kids of the instances that the query selects.
func (v *View) kidsOf(q *CertQuery) (kids []string) {
	if q.KID == "" && q.Issuer == "" && q.Node == "" {
		return nil
	}
	kids = []string{} // not nil: no instance matches
	for _, t := range v.CertTallies() {
		of := get[KIDRow](v.hot, TableKIDs, t.KID)
		if of != nil && (q.Issuer == "" || of.Key == q.Issuer) && (q.KID == "" || t.KID == q.KID) && (q.Node == "" || of.Node == q.Node || v.isSharedVersion(of.Key, of.Version)) {
			kids = append(kids, kidBytes(t.KID))
		}
	}
	return kids
}

// plan chooses the index.
func (f *finder) plan() {
	q := f.q
	f.prefixes = []string{""}
	switch {
	case q.Name != "":
		f.table, f.names = TableCertNames, q.patterns()
		f.prefixes = f.names.prefixes()
	case len(q.SPKIHash) > 0:
		f.table, f.prefixes[0] = TableCertKeys, string(q.SPKIHash)
	case q.Requester != "":
		f.table, f.prefixes[0] = TableCertRequesters, q.Requester+"\x00"
	case q.From != 0 || q.To != 0 || f.kids != nil && !slices.Contains(q.States, lifecycle.CertIntent):
		f.table = TableCertExpiry
	default:
		f.table = TableCertificates
	}
	if f.table == TableCertExpiry && q.From > 0 {
		f.from = instantKey(q.From)
	}
}

// look handles one row of the index and returns false at the end of the page.
func (f *finder) look(r Reader, key string, b []byte) bool {
	if f.table == TableCertExpiry && f.q.To != 0 && keyInstant(key) > f.q.To {
		return false
	}
	if len(f.page.Certificates) == f.limit || f.keys == maxIndexLooks || f.rows == maxRowLooks {
		f.page.Next, f.err = f.cursorAt(r, key)
		return false
	}
	f.keys++
	if !f.fitsIndex(key, b) {
		return true
	}
	f.rows++
	c, err := f.v.readCertificate(r, serialAt(key))
	if err != nil || c == nil {
		f.err = err
		if c == nil && err == nil {
			f.err = fmt.Errorf("read certificate %s: an index names it and it is not there", serialAt(key))
		}
		return false
	}
	if f.fits(c) && f.firstName(key, c) {
		f.page.Certificates = append(f.page.Certificates, c)
	}
	return true
}

func keyInstant(key string) lifecycle.Instant {
	if len(key) < 8 {
		return 0
	}
	return lifecycle.Instant(binary.BigEndian.Uint64([]byte(key[:8])))
}

// fitsIndex checks what the index row alone can tell.
func (f *finder) fitsIndex(key string, b []byte) bool {
	switch f.table {
	case TableCertNames:
		name, _, _ := strings.Cut(key, "\x00")
		return f.names.match(name)
	case TableCertKeys:
		return serialAt(key) != lifecycle.Serial{} // a serial of zeros is the mark of the key itself
	case TableCertExpiry:
		return f.kids == nil || slices.ContainsFunc(f.kids, func(kid string) bool { return strings.HasPrefix(kid, string(b)) })
	}
	return true
}

// firstName reports whether this is the first matching name of a certificate, so that one
// with several is found once.
func (f *finder) firstName(key string, c *lifecycle.Certificate) bool {
	if f.table != TableCertNames {
		return true
	}
	here, _, _ := strings.Cut(key, "\x00")
	return !slices.ContainsFunc(c.Names(), func(name string) bool { return name < here && f.names.match(name) })
}

func (f *finder) fits(c *lifecycle.Certificate) bool {
	q := f.q
	switch {
	case f.kids != nil && !slices.Contains(f.kids, kidBytes(c.IssuerKID)),
		len(q.States) > 0 && !slices.Contains(q.States, c.State),
		c.Test && q.Profile != lifecycle.ProfileTest && len(q.SPKIHash) == 0,
		q.Node != "" && c.Node != q.Node,
		q.Requester != "" && c.Requester != q.Requester,
		f.person != nil && !f.person.has(c.Person, c.PersonSub),
		q.Derived != nil && !f.v.isDerived(c, q.Derived),
		q.Profile != "" && c.Profile != q.Profile,
		len(q.SPKIHash) > 0 && string(c.SPKIHash) != string(q.SPKIHash),
		q.From != 0 && c.NotAfter < q.From,
		q.To != 0 && c.NotAfter > q.To,
		q.Late != 0 && !c.Late(q.Late),
		q.RenewalDue != 0 && q.RenewalDue < lifecycle.RenewAfter(c.NotBefore, c.NotAfter),
		q.ToRenew && !c.ToRenew(),
		q.Visible != nil && !q.Visible(c):
		return false
	}
	return true
}
