package health

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// maxImportedCompared bounds the imported certificates that one query parses and checks for a successor.
	maxImportedCompared = 10_000
	// maxExpiredCompared bounds the expired certificates that one query checks, the most recent ones first.
	maxExpiredCompared = 5_000
)

// A RenewalQuery selects renewals. It has to list the objects that it wants.
type RenewalQuery struct {
	Until    lifecycle.Instant // the latest due date; 0 = any
	OnlyLate bool
	AllLate  bool // Until does not apply to what is late

	CAs          bool                       // roots, CA certificates and imported CRLs
	Certificates bool                       // stored and imported certificates
	Tokens       []*lifecycle.Token         // those that the caller may see
	Keys         func(lifecycle.KeyID) bool // selects the keys for confirmations and their own certificates; nil = none

	// Issuers limits CAs to some issuers; nil = all.
	Issuers func(lifecycle.KeyID) bool

	// maxPerFailingCA bounds the certificates of a failing CA that are read although they expire after
	// Until. Replaced ones do not count, so that they cannot hide the others. 0 = no bound.
	maxPerFailingCA int
}

// A Renewal is something that expires unless it is renewed.
type Renewal struct {
	report.Renewal
	Late bool // a person has to act

	// The other fields are set for stored and imported certificates. Due is the earliest date in the
	// chain, and ID is the serial number.
	Certificate *lifecycle.Certificate
	Deadline    *Deadline
	Imported    bool
	WaitsForCA  bool // a new one would not last longer, so Action is that of a CA in its chain
}

// A RenewalList is the result of Cluster.Renewals.
type RenewalList struct {
	Items []Renewal // earliest first

	// Warnings are the reasons why the list of certificates may be wrong. They name no certificate.
	Warnings []string
	// Doubts are those of Warnings that may hide a late certificate.
	Doubts []string
	// CAWarnings name the CAs that have unknown dates.
	CAWarnings []string
	// Rows is how many rows were read, which tells a cache how costly the list is.
	Rows int
}

// Renewals returns what has to be renewed, by when, and whether it is late. Reports, status, reminders
// and the console select from its result, or call Validity.RenewalOf for the certificates of a page.
// With an error, it returns what it has read.
func (c Cluster) Renewals(ctx context.Context, q RenewalQuery) (RenewalList, error) {
	q.Until = cmp.Or(q.Until, math.MaxInt64)
	s := &renewalSearch{Cluster: c, query: q, validity: c.Validity(), limits: map[lifecycle.KeyID]*report.CAExpiry{}}
	s.horizon = q.Until
	if q.AllLate {
		s.horizon = math.MaxInt64
	}
	var caErr, tokenErr, certErr error
	if q.CAs {
		var all []report.Renewal
		all, s.list.CAWarnings, caErr = report.CARenewals(c.View, c.Now, func(name lifecycle.KeyID) bool { return q.Issuers == nil || q.Issuers(name) })
		s.addAll(all)
	}
	if len(q.Tokens) > 0 {
		var all []report.Renewal
		all, tokenErr = c.tokenRenewals(q.Tokens)
		s.addAll(all)
	}
	if q.Keys != nil {
		c.View.EachKey("", func(k *lifecycle.Key) bool {
			if q.Keys(k.ID) {
				s.addAll(report.KeyRenewals(c.View, k))
			}
			return true
		})
	}
	if q.Certificates {
		s.list.Warnings = c.UncountedWarnings("")
		certErr = cmp.Or(s.addStored(ctx), s.addImported(ctx), s.validity.Err())
	}
	order := func(a, b Renewal) int {
		return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID), strings.Compare(a.Action, b.Action))
	}
	slices.SortFunc(s.list.Items, order)
	// The key pairs of an issuer can yield the same renewal.
	s.list.Items = slices.CompactFunc(s.list.Items, func(a, b Renewal) bool { return order(a, b) == 0 })
	return s.list, cmp.Or(caErr, tokenErr, certErr)
}

type renewalSearch struct {
	Cluster
	query    RenewalQuery
	validity *Validity
	list     RenewalList
	horizon  lifecycle.Instant // the latest due date that the query can select

	limits map[lifecycle.KeyID]*report.CAExpiry // the results of Validity.limitingCA
}

func (s *renewalSearch) selects(due lifecycle.Instant, late bool) bool {
	if late {
		return due <= s.horizon
	}
	return due <= s.query.Until && !s.query.OnlyLate
}

func (s *renewalSearch) add(r Renewal) (added bool) {
	if !s.selects(r.Due, r.Late) {
		return false
	}
	s.list.Items = append(s.list.Items, r)
	return true
}

func (s *renewalSearch) addAll(all []report.Renewal) {
	for _, r := range all {
		s.add(Renewal{Renewal: r, Late: s.Now >= r.LateAt})
	}
}

func (s *renewalSearch) warn(d doubt) {
	if d != "" && !slices.Contains(s.list.Warnings, string(d)) {
		s.list.Warnings = append(s.list.Warnings, string(d))
	}
}

// warnOfHidden is warn for a doubt that may hide a late certificate.
func (s *renewalSearch) warnOfHidden(d doubt) {
	s.warn(d)
	if !slices.Contains(s.list.Doubts, string(d)) {
		s.list.Doubts = append(s.list.Doubts, string(d))
	}
}

// mayBeLate saves the search for a successor of a certificate without a deadline.
func (s *renewalSearch) mayBeLate(issued, notAfter lifecycle.Instant) bool {
	return s.Now >= lifecycle.RenewAfter(issued, notAfter)
}

// failsInTime reports whether the chain of a certificate of ca can fail within the query's period.
func (s *renewalSearch) failsInTime(ca *lifecycle.CACert) bool {
	return slices.ContainsFunc(s.validity.Deadlines(ca), func(d *Deadline) bool { return d.At <= s.horizon })
}

func (s *renewalSearch) addStored(ctx context.Context) error {
	seen, replaced := map[lifecycle.Serial]bool{}, map[lifecycle.Serial]bool{}
	check := func(cert *lifecycle.Certificate) error {
		if cert == nil || seen[cert.Serial] { // nil if it was archived after the scan
			return nil
		}
		seen[cert.Serial] = true
		r, err := s.validity.RenewalOf(cert)
		if r.Replaced {
			replaced[cert.Serial] = true
		}
		if err == nil {
			s.addCertificate(cert, cert.Serial.String(), r, false)
		}
		return cmp.Or(err, ctx.Err())
	}
	serials, expired, err := s.byOwnDates()
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(serials, state.MaxCertPage) {
		certs, err := s.View.CertificatesOf(chunk)
		if err != nil {
			return err
		}
		for _, cert := range certs {
			if err := check(cert); err != nil {
				return err
			}
		}
	}
	for _, ca := range s.validity.Failing() {
		if !s.failsInTime(ca) {
			continue
		}
		read := 0
		for cert, err := range s.View.AllCertificates(state.CertQuery{KID: ca.KID, From: s.Now, ToRenew: true, Limit: state.MaxCertPage}) {
			if err != nil {
				return err
			}
			s.list.Rows++
			read++
			if limit := s.query.maxPerFailingCA; limit != 0 && read > limit {
				break
			}
			if d := s.validity.Deadline(cert); d == nil || d.At > s.horizon {
				continue
			}
			if err := check(cert); err != nil {
				return err
			}
			if replaced[cert.Serial] {
				read--
			}
		}
	}
	archived, err := s.recentlyArchived(maxExpiredCompared - expired)
	if err != nil {
		return err
	}
	for _, cert := range archived {
		if err := check(cert); err != nil {
			return err
		}
	}
	return nil
}

// byOwnDates returns the certificates in the state that the query may select whatever their chains, and
// how many of them have expired.
func (s *renewalSearch) byOwnDates() (serials []lifecycle.Serial, expired int, err error) {
	rows, err := s.View.ToRenew(s.Now.Add(-expiredListed), s.horizon, func(serial lifecycle.Serial, notAfter lifecycle.Instant, _ bool) {
		if notAfter < s.Now {
			expired++
		} else if !s.selects(notAfter, s.mayBeLate(serial.At(), notAfter)) {
			return
		}
		serials = append(serials, serial)
	})
	s.list.Rows += rows
	if excess := expired - maxExpiredCompared; excess > 0 {
		s.warnOfHidden(doubtExpired)
		return serials[excess:], maxExpiredCompared, err
	}
	return serials, expired, err
}

// recentlyArchived returns up to limit archived certificates that can still be late.
func (s *renewalSearch) recentlyArchived(limit int) (certs []*lifecycle.Certificate, err error) {
	all, err := s.validity.successions()
	if err != nil {
		return nil, err
	}
	from := s.Now.Add(-expiredListed)
	if all.archive.omittedUntil >= from {
		s.warnOfHidden(doubtExpired)
	}
	for _, f := range all.archive.files {
		for _, cert := range f.certs {
			if cert.NotAfter < from || !cert.ToRenew() {
				continue
			}
			if len(certs) == limit {
				s.warnOfHidden(doubtExpired)
				return certs, nil
			}
			s.list.Rows++
			certs = append(certs, cert)
		}
	}
	return certs, nil
}

func (s *renewalSearch) addImported(ctx context.Context) error {
	type dated struct {
		id                  lifecycle.UntrackedID
		notBefore, notAfter lifecycle.Instant
	}
	failing := map[string]bool{}
	for _, ca := range s.View.ImportedCAs() {
		failing[ca.KID] = s.failsInTime(ca)
	}
	var all []dated
	rows, err := s.View.ImportedToRenew(s.Now.Add(-expiredListed), math.MaxInt64, func(id lifecycle.UntrackedID, notBefore, notAfter lifecycle.Instant) {
		if s.selects(notAfter, s.mayBeLate(notBefore, notAfter)) || failing[id.KID] {
			all = append(all, dated{id, notBefore, notAfter})
		}
	})
	s.list.Rows += rows
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b dated) int { return cmp.Compare(a.notAfter, b.notAfter) })
	for i, d := range all {
		if i >= maxImportedCompared {
			row := &lifecycle.Certificate{Issuer: s.View.CACertByKID(d.id.KID).Issuer, IssuerKID: d.id.KID, State: lifecycle.CertIssued,
				IssuedAt: d.notBefore, NotBefore: d.notBefore, NotAfter: d.notAfter}
			r := s.validity.unreplaced(row, false)
			r.doubt = doubtImported
			s.addCertificate(row, string(d.id.Serial), r, true)
			continue
		}
		imported, err := s.View.ImportedCertificate(d.id)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if imported == nil { // it was archived after the scan
			continue
		}
		row, _, err := ImportedRow(s.View, imported)
		if err != nil {
			return err
		}
		r, err := s.validity.RenewalOfImported(d.id, row)
		if err != nil {
			return err
		}
		s.addCertificate(row, string(d.id.Serial), r, true)
	}
	return nil
}

func (s *renewalSearch) addCertificate(cert *lifecycle.Certificate, serial string, r CertificateRenewal, imported bool) {
	if r.mayBeLate {
		s.warnOfHidden(r.doubt)
	}
	if !r.Needed {
		s.warn(r.doubt)
		return
	}
	row := report.Renewal{Due: s.validity.End(cert), Kind: report.RenewCertificate, Name: cmp.Or(FirstName(cert), serial), ID: serial,
		Owner: cmp.Or(string(cert.Person), cert.Requester), Action: "renew it with issuer " + string(cert.Issuer), LateAt: r.LateAt}
	if s.Now > cert.NotAfter { // too late for cert renew
		row.Action = "issue a new one with issuer " + string(cert.Issuer)
	}
	ca := s.caToRenewFirst(cert)
	if ca != nil {
		row.Action = fmt.Sprintf("first renew the %s of issuer %s, because a new certificate would not last longer: %s", ca.Kind, ca.Name, ca.Action)
	}
	if s.Now > cert.NotAfter {
		row.Action += fmt.Sprintf("; if it is no longer needed: chancery cert revoke %s --reason cessationOfOperation", serial)
		if imported { // another CA may have used the serial number
			row.Action += " --issuer " + string(cert.Issuer)
		}
	}
	added := s.add(Renewal{Renewal: row, Late: r.Late, Certificate: cert, Deadline: s.validity.Deadline(cert), Imported: imported, WaitsForCA: ca != nil})
	if added {
		s.warn(doubt(r.Warning()))
	}
}

// caToRenewFirst returns the renewal of a CA without which that of cert does not help, or nil.
func (s *renewalSearch) caToRenewFirst(cert *lifecycle.Certificate) *report.CAExpiry {
	limit, ok := s.limits[cert.Issuer]
	if !ok {
		limit = s.validity.limitingCA(cert.Issuer)
		s.limits[cert.Issuer] = limit
	}
	if limit == nil || limit.Due > s.validity.End(cert) || s.validity.RenewalObstacle(cert) == "" {
		return nil
	}
	return limit
}

// FirstName returns the name by which people know a certificate, or "" if it has none.
func FirstName(c *lifecycle.Certificate) string {
	for _, names := range [][]string{c.DNS, c.IPs, c.URIs, c.Emails, c.UPNs, c.Logins, c.Hosts} {
		if len(names) > 0 {
			return names[0]
		}
	}
	if c.DN == "" && c.Subject != "" {
		return "CN=" + c.Subject
	}
	return c.DN
}
