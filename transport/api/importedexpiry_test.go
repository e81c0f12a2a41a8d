package api

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// newExpiringImports imports certificates of which only 02 is late. 03 is not due yet, 04 is
// revoked, 05 has a successor with its name, and 07 is the successor of 06 with the same key.
func newExpiringImports(t *testing.T) *importFixture {
	const day = 24 * time.Hour
	f, kept := newImportFixture(t), pkitest.Key(t)
	var ders [][]byte
	for serial, left := range map[int64]time.Duration{2: time.Minute, 3: 20 * day, 4: time.Minute, 5: time.Minute, 6: time.Minute, 7: 40 * day} {
		template, key := pkitest.Template("", left), pkitest.Key(t)
		template.SerialNumber.SetInt64(serial)
		template.DNSNames = []string{"host" + template.SerialNumber.String() + ".test"}
		template.NotBefore, template.NotAfter = f.clock.Now().Add(-10*day), f.clock.Now().Add(left)
		if serial >= 6 {
			key = kept
			template.DNSNames = []string{"host6.test"}
		}
		ders = append(ders, f.sign(template, key).Raw)
	}
	f.importAll(ders...)
	f.revokeSerial("04", lifecycle.Superseded)
	f.pki.Issue(0, "host5.test")
	return f
}

func TestImportedCertificateIsLate(t *testing.T) {
	f := newExpiringImports(t)
	for state, want := range map[string][]string{"late": {"02 late"}, "current": {"02 late", "03", "07"}, "good": {"02 late", "03", "05", "06", "07"}} {
		var got []string
		for _, c := range get[wire.List[wire.Certificate]](t, f.ask("admin", "GET", wire.PathCertificates+"?issuer=old&state="+state, nil)).Items {
			if c.Late {
				c.Serial += " late"
			}
			got = append(got, c.Serial)
		}
		if !slices.Equal(got, want) {
			t.Errorf("state=%s lists %q, want %q", state, got, want)
		}
	}
	if p := f.problems(f.afresh("admin"), "certificates_ending"); len(p) != 1 || !strings.HasSuffix(p[0].Message, "renewed it: host2.test") {
		t.Errorf("status reports %+v, want only host2.test", p)
	}
	now := instantOf(f.clock.Now())
	counts, err := f.ledger.View().Ending(now, now.Add(7*lifecycle.Day), now.Add(30*lifecycle.Day))
	if want := []uint64{4, 5}; err != nil || !slices.Equal(counts[f.kid], want) {
		t.Errorf("the metric counts %v (%v), want %v", counts[f.kid], err, want)
	}
}

func TestSeriesReplacesOneImportedCertificate(t *testing.T) {
	f := newImportFixture(t)
	imported := func(serial int64, name string, usage x509.ExtKeyUsage) []byte {
		template := pkitest.Template("", 0)
		template.SerialNumber.SetInt64(serial)
		template.DNSNames, template.ExtKeyUsage = []string{name}, []x509.ExtKeyUsage{usage}
		template.NotBefore, template.NotAfter = f.clock.Now().Add(-240*time.Hour), f.clock.Now().Add(time.Minute)
		return f.sign(template, pkitest.Key(t)).Raw
	}
	f.importAll(imported(2, "db.test", x509.ExtKeyUsageServerAuth), imported(3, "db.test", x509.ExtKeyUsageServerAuth),
		imported(4, "mail.test", x509.ExtKeyUsageEmailProtection))
	wantLate := func(want string) {
		t.Helper()
		var got []string
		for _, c := range get[wire.List[wire.Certificate]](t, f.ask("admin", "GET", wire.PathCertificates+"?issuer=old&state=late", nil)).Items {
			got = append(got, c.Serial)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the late certificates are %q, want %s", got, want)
		}
	}
	f.pki.Issue(0, "mail.test") // for TLS
	first := f.pki.Issue(0, "db.test")
	wantLate("03 04")
	f.pki.Renew(0, first)
	wantLate("03 04")
	f.revokeSerial("03", lifecycle.Superseded) // so 03 was the one that was replaced
	wantLate("02 04")
	f.clock.Advance(2 * time.Minute)
	wantLate("02 04")
	f.revokeSerial("02", lifecycle.CessationOfOperation)
	wantLate("04")
}

func TestCalendarHasImportedCertificates(t *testing.T) {
	f := newExpiringImports(t)
	calendar := get[wire.Calendar](t, f.ask("admin", "GET", wire.PathCalendar, nil))
	var got []string
	for _, d := range calendar.Days {
		for _, c := range d.First {
			if c.Requester == "" {
				got = append(got, c.Name)
			}
		}
	}
	if want := []string{"host2.test", "host3.test"}; !slices.Equal(got, want) || calendar.Late != 1 {
		t.Errorf("the calendar has %q and %d late, want %q and 1", got, calendar.Late, want)
	}
}

func TestCalendarFilesImportedCertificatesUnderChainDeadline(t *testing.T) {
	f := newImportFixture(t)
	f.importAll(f.leaf(2, pkitest.Key(t), 40*24*time.Hour))
	f.ledger.Must(t, &command.Revoke{Key: "old", Reason: lifecycle.KeyCompromise})
	calendar, today := get[wire.Calendar](t, f.ask("admin", "GET", wire.PathCalendar, nil)), f.clock.Now().UTC().Format(time.DateOnly)
	if len(calendar.Days) != 1 || calendar.Days[0].Day != today || calendar.Late != 1 {
		t.Errorf("the calendar has %+v, want one late certificate on %s", calendar.Days, today)
	}
}
