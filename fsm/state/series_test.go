package state_test

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// renewals is a PKI in which the certificates of web-01 have labels. All have the same name, like replicas.
type renewals struct {
	*pki
	forms map[string]form
}

type renewalKind struct{ keyAlone, newKey bool }

var (
	keepingKey           = renewalKind{keyAlone: true}
	changingKey          = renewalKind{keyAlone: true, newKey: true}
	credentialAndSameKey = renewalKind{}
	credentialAndNewKey  = renewalKind{newKey: true}
)

func newRenewals(t *testing.T, format uint64) *renewals {
	return &renewals{pki: newPKIWithFormat(t, format), forms: map[string]form{}}
}

func (r *renewals) first(label string) { r.forms[label] = r.issued("shop.test", "web-01") }

func (r *renewals) renewalOf(old string, kind renewalKind) (form, command.IssueItem) {
	r.pass(lifecycle.Second)
	f := r.leafForm("shop.test")
	if !kind.newKey {
		f.spki = r.forms[old].spki
	}
	it := r.item(f, "web-01")
	it.Replaces, it.ByCertificate = new(r.forms[old].serial), kind.keyAlone
	return f, it
}

func (r *renewals) renew(old, label string, kind renewalKind) {
	r.Helper()
	f, it := r.renewalOf(old, kind)
	r.announce(it)
	r.each(r.record(f), state.OK)
	r.forms[label] = f
}

func (r *renewals) revocation(label string, reason lifecycle.Reason) *command.RevokeCertificates {
	r.pass(lifecycle.Second)
	c := revokeCert(reason, r.forms[label].serial)
	c.Items[0].Series = true
	return c
}

// wantValid checks which certificates a verifier accepts.
func (r *renewals) wantValid(want ...string) {
	r.Helper()
	listed := r.crl(r.kid(corp, 1, 0))
	var got []string
	for _, label := range slices.Sorted(maps.Keys(r.forms)) {
		if _, revoked := listed[r.forms[label].serial]; !revoked && r.now() <= r.forms[label].to {
			got = append(got, label)
		}
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		r.Errorf("valid are %q, want %q", got, want)
	}
}

func (r *renewals) raise() {
	if r.l.View().Cluster().Format < command.Format10 {
		r.ok(&command.RaiseFormat{Format: command.Format10})
	}
}

func (r *renewals) archive(labels ...string) {
	r.Helper()
	var serials []lifecycle.Serial
	for _, label := range labels {
		serials = append(serials, r.forms[label].serial)
	}
	withArchive(r.pki).mustSystem(archiveCerts(false, serials...))
	for _, serial := range serials {
		if c, err := r.l.View().Certificate(serial); c != nil || err != nil {
			r.Fatalf("certificate %s was not archived: %v", serial, err)
		}
	}
}

// inBothFormats runs a test with renewals that are indexed, and with renewals from before an upgrade.
func inBothFormats(t *testing.T, test func(*renewals)) {
	for _, format := range []uint64{command.Format9, command.Format10} {
		t.Run("renewed in format "+strconv.FormatUint(format, 10), func(t *testing.T) { test(newRenewals(t, format)) })
	}
}

func TestRevocationCoversSeries(t *testing.T) {
	all := []string{"old", "stolen", "rotated", "rotated again", "thief", "thief again", "same key", "fresh", "fresh again", "replica"}
	except := func(revoked ...string) []string {
		return slices.DeleteFunc(slices.Clone(all), func(label string) bool { return slices.Contains(revoked, label) })
	}
	for name, tc := range map[string]struct {
		revoke       string
		reason       lifecycle.Reason
		invalidSince bool
		valid        []string
	}{
		"the first":           {revoke: "old", reason: lifecycle.PrivilegeWithdrawn, valid: []string{"replica"}},
		"a branch":            {revoke: "thief", reason: lifecycle.Unspecified, valid: []string{"replica"}},
		"a hold":              {revoke: "fresh again", reason: lifecycle.CertificateHold, valid: []string{"replica"}},
		"a replica":           {revoke: "replica", reason: lifecycle.CessationOfOperation, valid: except("replica")},
		"superseded":          {revoke: "stolen", reason: lifecycle.Superseded, valid: except("stolen")},
		"a compromise":        {revoke: "stolen", reason: lifecycle.KeyCompromise, valid: []string{"fresh", "fresh again", "replica"}},
		"the thief's own key": {revoke: "thief again", reason: lifecycle.KeyCompromise, valid: []string{"fresh", "fresh again", "replica"}},
		"a dated compromise": {revoke: "stolen", reason: lifecycle.KeyCompromise, invalidSince: true,
			valid: []string{"rotated", "rotated again", "fresh", "fresh again", "replica"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBothFormats(t, func(r *renewals) {
				r.first("old")
				r.first("replica")
				r.renew("old", "stolen", credentialAndNewKey)
				r.renew("stolen", "rotated", changingKey)
				r.pass(lifecycle.Minute)
				theft := r.now()
				r.renew("stolen", "thief", changingKey)
				r.renew("thief", "thief again", changingKey)
				r.renew("stolen", "same key", credentialAndSameKey)
				r.renew("stolen", "fresh", credentialAndNewKey)
				r.raise()
				r.renew("rotated", "rotated again", changingKey)
				r.renew("fresh", "fresh again", keepingKey)

				c := r.revocation(tc.revoke, tc.reason)
				if tc.invalidSince {
					c.Items[0].InvalidityAt = theft
				}
				r.each(r.ok(c), state.OK)
				r.wantValid(tc.valid...)
			})
		})
	}
}

func TestCompromiseBlocksOnlyTheReportedKey(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("old")
	r.renew("old", "stolen", changingKey)
	r.ok(r.revocation("stolen", lifecycle.KeyCompromise))
	r.wantValid()
	r.refused(state.KeyCompromised, r.again(r.forms["stolen"], "web-01"))
	r.announce(r.again(r.forms["old"], "web-01"))
}

func TestCompromiseCoversRenewalsOfOtherCertificatesOfTheKey(t *testing.T) {
	for _, hasRow := range []bool{true, false} {
		r := newRenewals(t, command.MaxFormat)
		r.first("unrelated predecessor")
		r.renew("unrelated predecessor", "twin", changingKey)
		r.renew("twin", "thief", changingKey)
		reported := r.leafForm("other.test")
		reported.spki = r.forms["twin"].spki
		if hasRow {
			r.announce(r.item(reported, "web-01"))
			r.each(r.record(reported), state.OK)
			r.forms["reported"] = reported
			r.ok(r.revocation("reported", lifecycle.KeyCompromise))
		} else {
			id := lifecycle.UntrackedID{KID: r.kid(corp, 1, 0), Serial: lifecycle.NewRawSerial(reported.serial[:])}
			r.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.KeyCompromise,
				SPKIHash: hash32(reported.spki), Scope: lifecycle.ScopeCluster, Series: true}}})
		}
		for label, want := range map[string]lifecycle.CertState{"unrelated predecessor": lifecycle.CertIssued, "twin": lifecycle.CertRevoked, "thief": lifecycle.CertRevoked} {
			if got := r.cert(r.forms[label].serial).State; got != want {
				t.Errorf("with a row: %t; %s is %s, want %s", hasRow, label, got, want)
			}
		}
	}
}

func TestSeriesOutlastsItsArchivedMembers(t *testing.T) {
	for _, reason := range []lifecycle.Reason{lifecycle.KeyCompromise, lifecycle.CessationOfOperation} {
		t.Run(string(reason), func(t *testing.T) {
			inBothFormats(t, func(r *renewals) {
				// Before format 10, only the stolen key connects the two branches.
				var survivors []string
				if r.l.View().Cluster().Format < command.Format10 && reason != lifecycle.KeyCompromise {
					survivors = []string{"thief 3", "thief 4"}
				}
				r.first("owner 0")
				r.forms["thief 0"] = r.forms["owner 0"]
				for i := range 4 {
					r.pass(20 * lifecycle.Day)
					r.renew("thief "+strconv.Itoa(i), "thief "+strconv.Itoa(i+1), changingKey)
					r.renew("owner "+strconv.Itoa(i), "owner "+strconv.Itoa(i+1), keepingKey)
				}
				r.first("replica")
				r.archive("owner 0", "owner 1", "owner 2", "thief 1", "thief 2")
				r.raise()
				r.ok(r.revocation("owner 4", reason))
				r.wantValid(append(survivors, "replica")...)
			})
		})
	}
}

func TestCompromiseOfALaterKeyOutlastsTheArchive(t *testing.T) {
	inBothFormats(t, func(r *renewals) {
		r.first("enrolled")
		r.renew("enrolled", "owner 0", changingKey)
		r.forms["thief 0"] = r.forms["owner 0"]
		for i := range 4 {
			r.pass(20 * lifecycle.Day)
			r.renew("thief "+strconv.Itoa(i), "thief "+strconv.Itoa(i+1), changingKey)
			r.renew("owner "+strconv.Itoa(i), "owner "+strconv.Itoa(i+1), keepingKey)
		}
		r.archive("enrolled", "owner 0", "owner 1", "owner 2", "thief 1", "thief 2")
		r.raise()
		r.ok(r.revocation("owner 4", lifecycle.KeyCompromise))
		r.wantValid()
	})
}

func TestRepeatedRevocationSparesAReplacementBeyondTheArchive(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("stolen")
	r.renew("stolen", "rotated", changingKey)
	report := r.revocation("stolen", lifecycle.KeyCompromise)
	report.Items[0].InvalidityAt = r.now()
	r.ok(report)
	r.renew("rotated", "replacement", credentialAndNewKey)
	r.pass(29 * lifecycle.Day)
	r.renew("replacement", "current", keepingKey)
	r.pass(5 * lifecycle.Day)
	r.archive("rotated", "replacement")
	r.no(state.CertificateRevoked, r.revocation("stolen", lifecycle.KeyCompromise))
	r.wantValid("current")
}

func TestExpiredCertificateStillRevokesItsSeries(t *testing.T) {
	for _, reason := range []lifecycle.Reason{lifecycle.KeyCompromise, lifecycle.CessationOfOperation} {
		r := newRenewals(t, command.MaxFormat)
		r.first("expired")
		r.pass(20 * lifecycle.Day)
		r.renew("expired", "thief", changingKey)
		r.pass(11 * lifecycle.Day)
		r.each(r.ok(r.revocation("expired", reason)), state.OK)
		r.wantValid()
	}
}

func TestRenewalCannotEscapeConcurrentRevocation(t *testing.T) {
	for _, kind := range []renewalKind{keepingKey, changingKey, credentialAndNewKey} {
		r := newRenewals(t, command.MaxFormat)
		r.first("old")
		r.renew("old", "current", keepingKey)
		f, it := r.renewalOf("old", kind)
		r.announce(it)
		r.ok(r.revocation("current", lifecycle.PrivilegeWithdrawn))
		if o := r.record(f); o.Groups[0].Code == state.OK {
			t.Errorf("the renewal %+v was recorded", kind)
		}
		r.forms["racing"] = f
		r.wantValid()
	}
}

func TestReleaseEndsHoldsThatBeganTogether(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("held earlier")
	r.renew("held earlier", "old", keepingKey)
	r.renew("old", "current", changingKey)
	r.ok(revokeCert(lifecycle.CertificateHold, r.forms["held earlier"].serial))
	r.ok(r.revocation("current", lifecycle.CertificateHold))
	r.wantValid()
	r.ok(&command.ReleaseCertificates{Serials: []lifecycle.Serial{r.forms["old"].serial}})
	r.wantValid("old", "current")
}

func TestReleaseSkipsPrunedMembers(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("old")
	r.pass(20 * lifecycle.Day)
	r.renew("old", "current", keepingKey)
	r.ok(r.revocation("current", lifecycle.CertificateHold))
	r.pass(11 * lifecycle.Day)
	r.ok(r.crlCommand(1, "after the first has expired"))
	withArchive(r.pki).mustSystem(&command.PruneRevoked{Serials: []lifecycle.Serial{r.forms["old"].serial}})
	r.ok(&command.ReleaseCertificates{Serials: []lifecycle.Serial{r.forms["current"].serial}})
	r.wantValid("current")
	if got := r.l.View().CertTally(r.kid(corp, 1, 0)).OnCRL; got != 0 {
		t.Errorf("the CRL is empty, and its count is %d", got)
	}
}

func TestReleaseEndsARepeatedHold(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("old")
	r.renew("old", "current", keepingKey)
	r.ok(revokeCert(lifecycle.CertificateHold, r.forms["current"].serial))
	r.ok(r.revocation("current", lifecycle.CertificateHold))
	r.wantValid()
	r.ok(&command.ReleaseCertificates{Serials: []lifecycle.Serial{r.forms["current"].serial}})
	r.wantValid("old", "current")
}

func TestRepeatedReportCorrectsItsDate(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("stolen")
	r.renew("stolen", "thief", changingKey)
	tooLate := r.revocation("stolen", lifecycle.KeyCompromise)
	tooLate.Items[0].InvalidityAt = r.now()
	r.ok(tooLate)
	r.wantValid("thief")
	r.ok(r.revocation("stolen", lifecycle.KeyCompromise))
	r.wantValid()
}

func TestRepeatedRevocationEndsItsSurvivors(t *testing.T) {
	r := newRenewals(t, command.Format9)
	r.first("old")
	r.renew("old", "revoked", keepingKey)
	r.no(state.FormatTooLow, r.revocation("revoked", lifecycle.PrivilegeWithdrawn))
	r.ok(revokeCert(lifecycle.PrivilegeWithdrawn, r.forms["revoked"].serial))
	r.renew("old", "escaped", changingKey)
	r.renew("revoked", "replacement", credentialAndNewKey)
	r.raise()
	r.wantValid("old", "escaped", "replacement")

	survivors, err := r.l.View().Survivors([]lifecycle.Serial{r.forms["revoked"].serial})
	if want := []lifecycle.Serial{r.forms["old"].serial, r.forms["escaped"].serial}; err != nil || len(survivors) != 1 || !slices.Equal(survivors[0].Valid, want) {
		t.Errorf("got the survivors %+v and %v, want %v", survivors, err, want)
	}
	r.each(r.ok(r.revocation("revoked", lifecycle.PrivilegeWithdrawn)), state.OK)
	r.wantValid("replacement")
	r.no(state.CertificateRevoked, r.revocation("revoked", lifecycle.PrivilegeWithdrawn))
}

// A thief can renew more often than any entry may name certificates.
func TestSeriesOfAnySizeIsRevokedAtOnce(t *testing.T) {
	r := newRenewals(t, command.MaxFormat)
	r.first("stolen")
	const renewed = command.MaxRevokeItems + 50
	for i := range renewed {
		r.renew("stolen", strconv.Itoa(i), changingKey)
	}
	o := r.ok(r.revocation("stolen", lifecycle.KeyCompromise))
	r.wantValid()
	logged := 0
	for _, leaf := range r.leavesOf(o.Index) {
		logged += len(leaf.Serials)
	}
	if logged != renewed+1 {
		t.Errorf("the events have %d serial numbers, want %d", logged, renewed+1)
	}
}

func TestRevocationDismissesAnExpiredCertificate(t *testing.T) {
	expired := func(format uint64) *renewals {
		r := newRenewals(t, format)
		r.first("old")
		r.renew("old", "last", keepingKey)
		r.first("other")
		r.pass(29 * lifecycle.Day)
		r.pass(2 * lifecycle.Day)
		return r
	}
	r := expired(command.Format9)
	r.no(state.CertificateExpired, revokeCert(lifecycle.CessationOfOperation, r.forms["last"].serial))

	r = expired(command.Format10)
	r.no(state.CertificateExpired, revokeCert(lifecycle.CessationOfOperation, r.forms["old"].serial))
	r.no(state.CertificateExpired, revokeCert(lifecycle.CertificateHold, r.forms["last"].serial))
	r.ok(revokeCert(lifecycle.CessationOfOperation, r.forms["last"].serial))
	r.is(r.forms["last"].serial, lifecycle.CertRevoked, true)
	r.pass(lifecycle.LateAfterExpiry)
	r.no(state.CertificateExpired, revokeCert(lifecycle.CessationOfOperation, r.forms["other"].serial))
}
