package state

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Test certificates are issued like any other, but for a consumer's test identity and without a caller.
// They do not count in CertTally.Issued and LastNotAfter, so they keep no CA key in service. A
// lifecycle.TestSeries follows their rows, so that the leader plans tests from hot rows alone.

// TableTestSeries has a lifecycle.TestSeries for each key name, consumer and kid.
const TableTestSeries Table = "testseries"

// The events of test certificates have their own group, so that subscribers of cert events do not get them.
const (
	EventTestCertIssued  = "testcert.issued"
	EventTestCertOffered = "testcert.offered"
	EventTestCertRevoked = "testcert.revoked"
)

func init() {
	entries[command.KindOfferTestCertificates] = &entry[*command.OfferTestCertificates]{apply: (*tx).offerTestCertificates, free: true}
	entries[command.KindRevokeTestCertificates] = &entry[*command.RevokeTestCertificates]{apply: (*tx).revokeTestCertificates, mayWithdraw: true, free: true}
	eventRegistry[EventTestCertIssued] = noWithdrawal
	eventRegistry[EventTestCertOffered] = noWithdrawal
	eventRegistry[EventTestCertRevoked] = lifecycle.CertificateRevoked
}

func testSeriesPrefix(key lifecycle.KeyID, consumer string) string {
	return string(key) + "\x00" + consumer + "\x00"
}

// TestSeries returns a consumer's test certificates of one CA key. The result is empty if there are none.
func (r rows) TestSeries(key lifecycle.KeyID, consumer, kid string) *lifecycle.TestSeries {
	if s := get[lifecycle.TestSeries](r.hot, TableTestSeries, testSeriesPrefix(key, consumer)+kid); s != nil {
		return s
	}
	return &lifecycle.TestSeries{Key: key, Consumer: consumer, KID: kid}
}

// TestSeriesOf returns a consumer's test certificates of each key pair of a CA.
func (v *View) TestSeriesOf(key lifecycle.KeyID, consumer string) []*lifecycle.TestSeries {
	return list[lifecycle.TestSeries](v.hot, TableTestSeries, testSeriesPrefix(key, consumer))
}

// AllTestSeries returns all test certificates, by key name, consumer and kid.
func (r rows) AllTestSeries() []*lifecycle.TestSeries {
	return list[lifecycle.TestSeries](r.hot, TableTestSeries, "")
}

// TestSerials returns the test certificates that are valid or on a revocation list.
func (v *View) TestSerials() map[lifecycle.Serial]bool {
	serials := map[lifecycle.Serial]bool{}
	for _, s := range v.AllTestSeries() {
		for _, c := range s.Certificates {
			serials[c.Serial] = true
		}
	}
	return serials
}

// TestIdentityFor is TestIdentity, but also returns nil if the identity was not set for the key, or if one
// of its grantors may not sign with that key. A node that issues certificates also checks the profiles.
func (r rows) TestIdentityFor(consumer string, key lifecycle.KeyID) *lifecycle.TestIdentity {
	id := r.TestIdentity(consumer)
	if id == nil || !r.Consumer(consumer).TestsWith(key) {
		return nil
	}
	if r.Cluster().Format >= command.Format10 && r.WhyGrantorMayNotSign(id, r.Key(key)) != "" {
		return nil
	}
	return id
}

// HasEnded reports whether the identity for which a test certificate was issued has ended or changed.
func (r rows) HasEnded(s *lifecycle.TestSeries, c *lifecycle.TestCertificate) bool {
	id := r.TestIdentityFor(s.Consumer, s.Key)
	return id == nil || c.Index < id.Index
}

// editTestSeries returns a copy of the series to which a test certificate belongs.
func (x *tx) editTestSeries(c *lifecycle.Certificate) *lifecycle.TestSeries {
	return copyTestSeries(x.TestSeries(c.Issuer, c.Requester, c.IssuerKID))
}

func copyTestSeries(old *lifecycle.TestSeries) *lifecycle.TestSeries {
	s := *old
	s.Certificates = slices.Clone(s.Certificates)
	return &s
}

func (x *tx) expiredUnrevoked(c lifecycle.TestCertificate) bool {
	return c.RevokedIndex == 0 && x.clock > c.NotAfter
}

// putTestSeries also drops the certificates that have expired without a revocation.
func (x *tx) putTestSeries(s *lifecycle.TestSeries) {
	s.Certificates = slices.DeleteFunc(s.Certificates, x.expiredUnrevoked)
	if key := testSeriesPrefix(s.Key, s.Consumer) + s.KID; len(s.Certificates) == 0 {
		x.drop(TableTestSeries, key)
	} else {
		put(x, TableTestSeries, key, s)
	}
}

// followTestCertificate copies a test certificate that was issued or revoked into its series.
func (x *tx) followTestCertificate(c *lifecycle.Certificate) {
	if !c.Test {
		return
	}
	s := x.editTestSeries(c)
	if s.Find(c.Serial) == nil {
		s.Certificates = append(s.Certificates, lifecycle.TestCertificate{Serial: c.Serial, Use: c.TestUse, Index: c.Index, NotAfter: c.NotAfter})
	}
	if r := c.Revocation; r != nil {
		entry := s.Find(c.Serial)
		entry.RevokedIndex, entry.RevokedAt = r.ListedIndex(), r.At
		entry.Completed = c.CompletedTest()
	}
	x.putTestSeries(s)
}

// forgetTestCertificate removes a test certificate that has left its revocation list from its series.
func (x *tx) forgetTestCertificate(c *lifecycle.Certificate) {
	if !c.Test {
		return
	}
	s := x.editTestSeries(c)
	s.Certificates = slices.DeleteFunc(s.Certificates, func(entry lifecycle.TestCertificate) bool { return entry.Serial == c.Serial })
	x.putTestSeries(s)
}

// isTestSerial reports whether a serial number was created for a consumer's test certificate. The CA signs
// it, so a leader cannot hide a real certificate among the tests.
func (x *tx) isTestSerial(serial lifecycle.Serial, consumer string) bool {
	return x.Cluster().Format >= command.Format9 && serial == serial.TaggedAsTest(consumer)
}

// checkTestItem replaces the checks of a profile for a test certificate.
func (x *tx) checkTestItem(it *command.IssueItem) Outcome {
	name := it.Serial.String()
	switch {
	case !x.isTestSerial(it.Serial, it.Requester):
		return refuse(Invalid, name, "the serial number was not created for a test certificate of %s", it.Requester)
	case it.NotAfter > it.Serial.At().Add(it.Test.MaxLifetime()):
		return refuse(Invalid, name, "this test certificate must expire within %s", it.Test.MaxLifetime())
	case len(x.TestSeries(it.Issuer, it.Requester, it.KID).Certificates) >= lifecycle.MaxTestCertificates:
		return refuse(CertificateRefused, name, "%s has %d test certificates of this CA key", it.Requester, lifecycle.MaxTestCertificates)
	}
	return x.checkReservedNames(it)
}

// checkTestIdentity requires that a test certificate has the names and the key of its consumer's identity.
func (x *tx) checkTestIdentity(c *lifecycle.Certificate) Outcome {
	id := x.TestIdentityFor(c.Requester, c.Issuer)
	switch {
	case id == nil:
		return refuse(Denied, c.Requester, "the consumer has no test identity for %s", c.Issuer)
	case !hasOnlyNamesOf(c, id):
		return refuse(Denied, c.Requester, "the certificate has other names than the consumer's test identity")
	}
	if key := sha256.Sum256(id.PublicKey); len(id.PublicKey) > 0 && !c.SSH() && !bytes.Equal(key[:], c.SPKIHash) {
		return refuse(Denied, c.Requester, "the certificate is not for the consumer's probe key")
	}
	return Outcome{}
}

func hasOnlyNamesOf(c *lifecycle.Certificate, id *lifecycle.TestIdentity) bool {
	if len(c.IPs)+len(c.Emails)+len(c.UPNs)+len(c.Hosts) > 0 || c.DN != "" || c.CA || c.Instance != "" {
		return false
	}
	if c.SSH() {
		return slices.Equal(c.Logins, []string{id.Name})
	}
	return c.Subject == id.Name && !missing(c.DNS, lifecycle.IndexNames("", id.DNS)) && !missing(c.URIs, id.URIs)
}

// WhyProbeKeyRefused returns why a CA cannot certify a consumer's probe key, or "" if it can or there is none.
func (v *View) WhyProbeKeyRefused(consumer string, key lifecycle.KeyID) (why string, err error) {
	id := v.TestIdentityFor(consumer, key)
	if id == nil || len(id.PublicKey) == 0 || v.Issuer(key) == nil {
		return "", nil
	}
	hash := sha256.Sum256(id.PublicKey)
	it := &command.IssueItem{Issuer: key, Requester: consumer, SPKIHash: hash[:]}
	err = v.cold(func(r Reader) error {
		x := &tx{cold: r, hotTx: hotTx{rows: rows{v.hot}}, clock: v.Clock(), index: v.Position().Index + 1, dryRun: true}
		o := x.checkScopedCompromise(it)
		if o.OK() {
			o = x.checkKeyOwner(it)
		}
		why = o.Detail
		return nil
	})
	return why, err
}

// testCertificatesOfKey replaces the certificates of a compromised key if that is a probe key. It returns
// the valid ones first, because the key's many revoked spares would otherwise fill the entry.
func (x *tx) testCertificatesOfKey(serials []lifecycle.Serial) []lifecycle.Serial {
	if len(serials) == 0 || x.hot.table(TableTestSeries).Len() == 0 {
		return serials
	}
	newest := x.certificate(serials[0]) // all certificates of a key have the same requester
	if newest == nil || !newest.Test || newest.SSH() {
		return serials
	}
	var valid, revoked []lifecycle.Serial
	for _, s := range x.AllTestSeries() {
		for _, c := range s.Certificates {
			switch {
			case s.Consumer != newest.Requester || x.clock > c.NotAfter: // an expired one may be archived
			case !bytes.Equal(x.certificate(c.Serial).SPKIHash, newest.SPKIHash):
			case c.RevokedIndex == 0:
				valid = append(valid, c.Serial)
			default:
				revoked = append(revoked, c.Serial)
			}
		}
	}
	return append(valid, revoked...)
}

// findTestCertificate returns a certificate's row and a copy of its series, or nils if no series has it.
func (x *tx) findTestCertificate(serial lifecycle.Serial) (*lifecycle.Certificate, *lifecycle.TestSeries) {
	row := x.certificate(serial)
	if row == nil || !row.Test {
		return nil, nil
	}
	if s := x.editTestSeries(row); s.Find(serial) != nil {
		return row, s
	}
	return nil, nil
}

// offerTestCertificates skips a spare that has been revoked or offered since the leader chose it.
func (x *tx) offerTestCertificates(c *command.OfferTestCertificates) Outcome {
	if o := x.checkClusterActor(); !o.OK() {
		return o
	}
	var done []*lifecycle.Certificate
	for _, serial := range c.Serials {
		row, s := x.findTestCertificate(serial)
		if row == nil {
			continue
		}
		spare, last := s.Find(serial), s.LastOffer(0)
		if !spare.IsUnused() || x.clock > spare.NotAfter || x.HasEnded(s, spare) {
			continue
		}
		spare.AfterRevocation = last != nil && x.view().CertTally(s.KID).LastRealChange() > last.OfferedIndex
		spare.OfferedIndex, spare.OfferedAt = x.index, x.now()
		x.putTestSeries(s)
		row.OfferedIndex = x.index
		x.putCertificate(row)
		done = append(done, row)
	}
	if len(done) == 0 {
		return refuse(AlreadyExists, c.Serials[0].String(), "none of the certificates is an unused test certificate")
	}
	x.recordTestCertificates(EventTestCertOffered, done)
	return Outcome{}
}

// revokeTestCertificates opens no fence, because a test certificate carries no right to sign.
func (x *tx) revokeTestCertificates(c *command.RevokeTestCertificates) Outcome {
	if o := x.checkClusterActor(); !o.OK() {
		return o
	}
	var done []*lifecycle.Certificate
	for _, serial := range c.Serials {
		row, s := x.findTestCertificate(serial)
		if row == nil {
			continue
		}
		entry := s.Find(serial)
		revocation := lifecycle.CertRevocation{At: x.now(), By: systemActor, Index: x.index}
		switch {
		case x.clock > entry.NotAfter:
			continue
		case (c.Suspended || x.HasEnded(s, entry)) && (entry.RevokedIndex == 0 || entry.Completed):
			// A completed test has no withdrawal record. The new reason adds one, so that a restore
			// cannot make any certificate of the ended identity valid again.
			revocation.Reason, revocation.Comment = lifecycle.CessationOfOperation, "its test identity has ended"
			if c.Suspended {
				revocation.Comment = "its test identity was suspended"
			}
		case entry.IsOffered():
			revocation.Reason, revocation.Comment = lifecycle.Superseded, "a test of consumer "+s.Consumer
			s.Misses++
			if x.wasAccepted(s, serial) {
				s.Misses = 0
			}
			x.putTestSeries(s)
		default:
			continue
		}
		x.putRevocation(row, revocation)
		done = append(done, row)
	}
	x.pruneSSHTests(done)
	for _, s := range x.AllTestSeries() { // the row of an expired certificate may be archived
		if slices.ContainsFunc(s.Certificates, x.expiredUnrevoked) {
			x.putTestSeries(copyTestSeries(s))
		}
	}
	x.putTallies()
	x.recordTestCertificates(EventTestCertRevoked, done)
	return Outcome{}
}

// wasAccepted reports whether any endpoint of a consumer has accepted a certificate.
func (x *tx) wasAccepted(s *lifecycle.TestSeries, serial lifecycle.Serial) (accepted bool) {
	ascend(x.hot, TableConfirmations, confirmationPrefix(s.Consumer, s.Key), func(row *lifecycle.Confirmation) bool {
		accepted = slices.ContainsFunc(row.Reported().Endpoints, func(e lifecycle.ProbedEndpoint) bool { return e.HasAccepted(serial) })
		return !accepted
	})
	return accepted
}

// pruneSSHTests removes expired test certificates from the KRLs that these revocations change anyway. A
// separate entry would make every server reload once more. Nobody has their keys, so slow clocks do not matter.
func (x *tx) pruneSSHTests(revoked []*lifecycle.Certificate) {
	for _, c := range revoked {
		if !c.SSH() {
			continue
		}
		for _, entry := range x.TestSeries(c.Issuer, c.Requester, c.IssuerKID).Certificates {
			if entry.Completed && x.clock > entry.NotAfter {
				x.dropFromList(x.certificate(entry.Serial))
			}
		}
	}
}

func (x *tx) recordTestCertificates(kind string, certs []*lifecycle.Certificate) {
	if len(certs) == 0 {
		return
	}
	l := Leaf{Kind: kind, Key: certs[0].Issuer, Count: len(certs)}
	for _, c := range certs {
		l.Serials = append(l.Serials, c.Serial)
		if c.Issuer != l.Key {
			l.Key = ""
		}
	}
	x.record(l)
}

// noteListChange records that this entry changes the revocation list of a CA key, other than by a routine
// revocation of a test certificate. reason is "" if the entry adds nothing to the list.
func (x *tx) noteListChange(t *lifecycle.CertTally, reason lifecycle.Reason) {
	t.RevokedIndex = x.index
	if t.HasTests {
		t.RealRevokedIndex = x.index
		if reason.IsCompromise() {
			t.CompromiseIndex = x.index
		}
	}
}

// countIssued adds an issued certificate to its tally.
func (x *tx) countIssued(c *lifecycle.Certificate) {
	t := x.tally(c.IssuerKID)
	t.IssuedIndex = x.index
	if c.Test {
		startTests(t)
	} else {
		t.Issued++
	}
}

// startTests makes a tally distinguish real revocations from routine ones.
func startTests(t *lifecycle.CertTally) {
	t.RealRevokedIndex = t.LastRealChange()
	t.HasTests = true
}

// countRevocation updates the tally for a new or changed revocation. wasCounted reports whether
// CertTally.Revoked already includes the certificate.
func (x *tx) countRevocation(t *lifecycle.CertTally, c *lifecycle.Certificate, wasCounted bool) {
	if c.IsRoutineRevocation() {
		startTests(t)
		t.RevokedIndex = x.index
		return
	}
	x.noteListChange(t, c.Revocation.Reason)
	if c.State != lifecycle.CertRevoked || wasCounted {
		return
	}
	t.Revoked++
	if c.Test {
		t.Issued++ // which includes Revoked
	}
}

// keepsCAInService reports whether a certificate counts in CertTally.LastNotAfter. OCSP responder
// certificates and test certificates are only for the cluster itself.
func keepsCAInService(c *lifecycle.Certificate) bool {
	return c.Profile != lifecycle.ProfileOCSP && !c.Test
}
