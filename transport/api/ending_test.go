package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestLateCertificates are named when two thirds of their life are over, and are a problem
// when they end soon.
func TestLateCertificates(t *testing.T) {
	n := start(t)
	ca, _ := n.rootOn("node2")
	serials := n.certifyFor(ca, 2, 9*lifecycle.Day)
	n.ledger.Pass(t, time.Second)
	n.certifyFor(ca, 1, 5*lifecycle.Day) // it may have been meant for one use
	late := func() int {
		t.Helper()
		return len(get[wire.List[wire.Certificate]](t, n.ask(n.afresh("admin"), "GET", wire.PathCertificates+"?state=late", nil)).Items)
	}
	ending := func() []wire.Problem {
		t.Helper()
		return n.problems(n.afresh("admin"), "certificates_ending")
	}
	if k := late(); k != 0 || len(ending()) != 0 {
		t.Errorf("%d new certificates are late", k)
	}
	n.ledger.Pass(t, 145*time.Hour)
	if k := late(); k != len(serials) {
		t.Errorf("%d of %d are late", k, len(serials))
	}
	p := ending()
	if len(p) != 1 || !strings.HasPrefix(p[0].Message, "2 certificates end within three days") || p[0].Hint != "chancery cert list --status late" {
		t.Errorf("%+v", p)
	}
	n.ledger.Pass(t, 72*time.Hour)
	if k := late(); k != len(serials) || len(ending()) != 0 {
		t.Errorf("%d of the %d expired certificates are late", k, len(serials))
	}
	admin := n.afresh("admin")
	if p := n.problems(admin, "certificates_expired"); len(p) != 1 || !strings.Contains(p[0].Message, "(2)") {
		t.Errorf("status reports %+v", p)
	}
	if calendar := get[wire.Calendar](t, n.ask(admin, "GET", wire.PathCalendar, nil)); calendar.Late != len(serials) {
		t.Errorf("calendar = %+v", calendar)
	}
}

// TestViewsAgreeOnReplacement uses a client that does not say which certificate it renews.
func TestViewsAgreeOnReplacement(t *testing.T) {
	c := newPKICluster(t)
	old := c.pki.Issue(1, "a.test")
	next := c.pki.Issue(1, "a.test").Serial().String()
	certs := func(state string) []wire.Certificate {
		return get[wire.List[wire.Certificate]](t, c.ask("admin", "GET", wire.PathCertificates+"?subject=a.test&state="+state, nil)).Items
	}
	if good, current := certs(wire.Good), certs(wire.CertificateCurrent); len(good) != 2 || len(current) != 1 || current[0].Serial != next {
		t.Errorf("good: %+v, current: %+v", good, current)
	}
	if shown := get[wire.Certificate](t, c.ask("admin", "GET", wire.Path(wire.PathCertificate, old.Serial().String()), nil)); string(shown.Successor) != next || shown.ReplacedBy != "" {
		t.Errorf("the old certificate: %+v", shown)
	}
	if calendar := get[wire.Calendar](t, c.ask("admin", "GET", wire.PathCalendar, nil)); calendar.Ending != 1 {
		t.Errorf("calendar = %+v", calendar)
	}
	report := func(query string) []wire.DueRenewal {
		all := get[wire.List[wire.DueRenewal]](t, c.ask("admin", "GET", wire.PathRenewalReport+query, nil)).Items
		return slices.DeleteFunc(all, func(r wire.DueRenewal) bool { return r.Kind != "certificate" })
	}
	if got := report("?state=current"); len(got) != 1 || string(got[0].ID) != next || got[0].Name != "a.test" || got[0].Late {
		t.Errorf("current renewals = %+v", got)
	}
	if got := append(report(""), report("?state=late")...); len(got) != 0 {
		t.Errorf("without state, and late: %+v", got)
	}
	c.pki.Revoke(lifecycle.Serial(c.pki.Corp[1].Cert.SerialNumber.Bytes()), lifecycle.Superseded)
	if got := report("?state=late"); len(got) != 2 || !got[0].Late {
		t.Errorf("late renewals after the CA's revocation = %+v", got)
	}
	_ = refused(t, c.ask("admin", "GET", wire.PathRenewalReport+"?state=good", nil), wire.Invalid)
}

// A replaced certificate is still valid, so its key is still in use.
func TestOldKeysIncludeReplacedCertificates(t *testing.T) {
	n := start(t)
	ca, _ := n.rootOn("node2")
	var serials []string
	for range 3 { // they have the same key
		serials = append(serials, n.certifyFor(ca, 1, 4*lifecycle.Hour, "a.test")...)
		n.ledger.Pass(t, time.Hour)
	}
	terms := pki.Builtin("server").Terms
	terms.MaxKeyLifetime = 4 * lifecycle.Hour
	n.ledger.Must(t, &command.SetProfile{Name: "server", Terms: terms})
	var got []string
	for _, key := range get[wire.Calendar](t, n.ask(n.afresh("admin"), "GET", wire.PathCalendar, nil)).OldKeys.Items {
		got = append(got, key.Serial)
	}
	slices.Sort(got)
	if !slices.Equal(got, serials[1:]) {
		t.Errorf("old keys of %q, want %q", got, serials[1:])
	}
}

// TestCalendar counts by day what somebody has to renew, also behind thousands that were.
func TestCalendar(t *testing.T) {
	n := start(t)
	ca, _ := n.rootOn("node2")
	n.manyCertificates(ca, 2*command.MaxIssueItems) // the second half renews the first
	ask := func(query string) *wire.Calendar {
		t.Helper()
		w := get[wire.Calendar](t, n.ask(n.afresh("admin"), "GET", wire.PathCalendar+query, nil))
		return &w
	}
	all := ask("")
	sum := 0
	for i, d := range all.Days {
		sum += d.Ending
		if d.Ending == 0 || d.Late != 0 || len(d.First) != min(d.Ending, 3) || d.First[0].Requester != "web" || !strings.HasPrefix(d.First[0].Name, "host-") || d.First[0].NotAfter.Time().UTC().Format(time.DateOnly) != d.Day || i > 0 && d.Day <= all.Days[i-1].Day {
			t.Fatalf("%+v", d)
		}
	}
	if len(all.Days) != 34 || sum != all.Ending || all.Late != 0 {
		t.Errorf("%d days, %d in them, %+v", len(all.Days), sum, all)
	}
	until := n.clock.Now().Add(49 * time.Hour).UTC().Format(time.RFC3339)
	if one := ask("?" + wire.QueryExpires + "=" + until); len(one.Days) != 1 || one.Ending != all.Days[0].Ending {
		t.Errorf("until %s: %+v", until, one)
	}
	list := get[wire.List[wire.Certificate]](t, n.ask(n.afresh("admin"), "GET", wire.PathCertificates+"?state=current&limit=1000&expires_after="+all.Days[1].Day+"T00:00:00Z&expires_before="+all.Days[2].Day+"T00:00:00Z", nil))
	if len(list.Items) != all.Days[1].Ending || list.Items[0].ReplacedBy != "" {
		t.Errorf("%d certificates of a day, want %d", len(list.Items), all.Days[1].Ending)
	}
	n.ledger.Pass(t, 12*24*time.Hour)
	first := ask("").Days[0]
	if first.Late != first.Ending || !first.First[0].Late {
		t.Errorf("nobody renewed them: %+v", first)
	}
	refused(t, n.ask(n.afresh("nobody"), "GET", wire.PathCalendar, nil), wire.Denied)
}
