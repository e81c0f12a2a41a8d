package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// addTokenFrom adds a token as a caller who authenticated with source.
func (p *pki) addTokenFrom(source lifecycle.Source, id string, ttl lifecycle.Milliseconds) {
	p.Helper()
	cmd := p.l.Command(&command.AddToken{ID: id, Principal: "web-01", Hash: hash32([]byte(id)), ExpiresAt: p.now().Add(ttl)})
	cmd.Header.Source = source
	if o, err := p.l.Propose(p.Context(), cmd); err != nil || !o.OK() {
		p.Fatalf("add %s: %+v, %v", id, o, err)
	}
}

func revokeSources(sources ...lifecycle.Source) *command.RevokeSources {
	return &command.RevokeSources{Sources: sources}
}

func TestRevokeSourcesReachesPastCollectedTokens(t *testing.T) {
	p := newPKI(t)
	const stolen lifecycle.Source = "cert:0123456789abcdef"
	p.addTokenFrom(stolen, "token-short-1", lifecycle.Hour)
	p.addTokenFrom("token:token-short-1", "token-short-2", lifecycle.Hour)
	p.addTokenFrom("token:token-short-2", "token-long", 20*lifecycle.Day)
	p.addTokenFrom("cert:fedcba9876543210", "token-unrelated", 20*lifecycle.Day)
	p.addTokenFrom("token:token-cycle", "token-cycle", lifecycle.Hour) // only a faulty leader records this
	p.addTokenFrom("token:token-cycle", "token-after-cycle", 20*lifecycle.Day)
	p.pass(8 * lifecycle.Day)
	p.collect("day 8", "token-cycle", "token-short-1", "token-short-2")

	before := p.l.View()
	o := p.ok(revokeSources(stolen))
	v := p.l.View()
	if v.Token("token-long").RevokedAt == 0 || v.Token("token-unrelated").RevokedAt != 0 {
		t.Errorf("derived token %+v, unrelated token %+v", v.Token("token-long"), v.Token("token-unrelated"))
	}
	if v.Fence(o.Index) == nil {
		t.Error("a token was revoked without a fence")
	}
	if err := checkContinuity(before, v, p.l.Rows()); err != nil {
		t.Error(err)
	}
}

// A JWT rule or a provider can be added again after a compromise.
func TestCompromiseDoesNotAffectLaterCertificates(t *testing.T) {
	p := newPKI(t)
	rule := lifecycle.Identity{IDP: "github", Claims: []lifecycle.Claim{{Name: "sub", Value: "job"}}}
	issue := func() *lifecycle.Certificate {
		f := p.leafForm("a.test")
		it := p.item(f, "web-01")
		it.Source = rule.Source()
		p.announce(it)
		p.each(p.record(f), "")
		return p.cert(f.serial)
	}
	earlier := issue()
	p.ok(revokeSources("idp:github"))
	p.pass(lifecycle.Minute)
	later := issue()
	if p.needsCredentials(earlier) == "" || p.needsCredentials(later) != "" {
		t.Errorf("earlier: %q, later: %q", p.needsCredentials(earlier), p.needsCredentials(later))
	}
}

func (p *pki) needsCredentials(c *lifecycle.Certificate) string {
	p.Helper()
	why, err := p.l.View().RenewalNeedsCredentials(c, 1)
	if err != nil {
		p.Fatal(err)
	}
	return why
}

// A certificate may renew itself between a restore and the discovery of the lost entry.
func TestReappliedCompromiseCoversLaterSuccessors(t *testing.T) {
	p := newPKI(t)
	record := lifecycle.Withdrawal{Kind: lifecycle.SourceRevoked, Name: "unrecorded:web-01", At: p.now(), RevokedAt: p.now()}
	p.pass(lifecycle.Minute)
	cert := p.cert(p.issued("a.test", "web-01").serial)
	p.each(p.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{record}}), "")
	if p.needsCredentials(cert) == "" {
		t.Error("the certificate can still renew itself")
	}
	if o := p.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{record}}); o.Groups[0].Code != state.AlreadyExists {
		t.Errorf("reapply it again: %+v", o.Groups)
	}
}

func TestNodeBecomesSourceOnlyForNewKeyOrNames(t *testing.T) {
	for name, tc := range map[string]struct {
		dns     string
		sameKey bool
		want    int
	}{
		"same key and names": {"a.test", true, 1},
		"another key":        {"a.test", false, 2},
		"another name":       {"b.test", true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPKI(t)
			old := p.issued("a.test", "web-01")
			f := p.leafForm(tc.dns)
			if tc.sameKey {
				f.spki = old.spki
			}
			it := p.item(f, "web-01")
			p.renewing(&it, old.serial)
			it.KID = p.kid(corp, 1, 1)
			p.each(p.ok(&command.IssueIntents{Node: p.nodes[1], Items: []command.IssueItem{it}}), "")
			want := []lifecycle.Source{"unrecorded:web-01", p.nodes[0].Source(), p.nodes[1].Source()}[:1+tc.want]
			if !tc.sameKey {
				want = slices.Insert(want, 1, lifecycle.FirstKeySource(hash32(old.spki)))
			}
			if got := p.l.View().SourcesOf(p.cert(f.serial)); !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestRemovedCredentialCanBeReportedLater(t *testing.T) {
	p := newPKI(t)
	hash := strings.Repeat("ab", 32)
	record := command.PrincipalRecord{Name: "carol", Kind: lifecycle.Person, Certs: []string{hash}}
	p.ok(&command.AddPrincipal{Principal: record})
	p.addTokenFrom(lifecycle.ClientCertSource(hash), "token-derived", lifecycle.Day)
	record.Certs = nil
	p.ok(&command.AddPrincipal{Principal: record, Replace: true})
	if v := p.l.View(); !v.KnowsSource(lifecycle.ClientCertSource(hash)) || v.KnowsSource("cert:0123456789abcdef") || v.Token("token-derived").RevokedAt != 0 {
		t.Fatal("a routine removal must record the credential, and revoke nothing")
	}
	p.ok(revokeSources("principal:carol"))
	if p.l.View().Token("token-derived").RevokedAt == 0 {
		t.Error("the compromise of a principal missed a token from its former credential")
	}
}

func TestOlderFormatsRecordNoSource(t *testing.T) {
	p := newPKIWithFormat(t, command.Format5)
	p.addTokenFrom("cert:0123456789abcdef", "token-format-5", lifecycle.Hour)
	if source := p.l.View().Token("token-format-5").Source; source != "" {
		t.Errorf("the token has the source %s", source)
	}
	p.no(state.FormatTooLow, revokeSources("token:token-format-5"))
}

func TestCompromiseOfArchivedFirstKeyEndsRenewals(t *testing.T) {
	p := withArchive(newPKI(t))
	first := p.issued("a.test", "web-01")
	renew := func(old form) (form, command.IssueItem) {
		next := p.leafForm("a.test")
		it := p.item(next, "web-01")
		p.renewing(&it, old.serial)
		return next, it
	}
	last := first
	for range 2 {
		p.pass(16 * lifecycle.Day)
		next, it := renew(last)
		p.announce(it)
		p.each(p.record(next), "")
		last = next
	}
	p.mustSystem(archiveCerts(true, first.serial))
	p.each(p.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{Reason: lifecycle.KeyCompromise, SPKIHash: hash32(first.spki),
		ID: lifecycle.UntrackedID{KID: p.kid(corp, 1, 0), Serial: lifecycle.NewRawSerial(first.serial[:])}}}}), "")
	_, it := renew(last)
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{it}}), state.Denied)
}

func TestCompromiseOfLaterKeyEndsRenewalsWithFirstKey(t *testing.T) {
	p := newPKI(t)
	first, unrelated := p.issued("a.test", "web-01"), p.issued("b.test", "web-01")
	renew := func(old form, name string) (form, command.IssueItem) {
		next := p.leafForm(name)
		it := p.item(next, "web-01")
		p.renewing(&it, old.serial)
		return next, it
	}
	current, it := renew(first, "a.test")
	p.announce(it)
	p.each(p.record(current), "")
	p.each(p.ok(&command.RevokeCertificates{Items: []command.RevokeItem{{Serial: current.serial, Reason: lifecycle.KeyCompromise}}}), "")

	_, byThief := renew(first, "a.test")
	_, byOther := renew(unrelated, "b.test")
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{byThief, byOther}}), state.Denied, "")
}
