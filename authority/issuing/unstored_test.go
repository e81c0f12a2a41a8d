package issuing

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func unstoredTerms(builtin string) lifecycle.ProfileTerms {
	t := pki.Builtin(builtin).Terms
	t.Store, t.DefaultValidity, t.MaxValidity = new(false), lifecycle.Day, lifecycle.MaxUnstoredValidity
	return t
}

// buildUnstored returns a fixture whose "server" profile has store = false.
func buildUnstored(t *testing.T) *fixture {
	t.Helper()
	f := build(t)
	f.keep()
	f.ledger.Must(t, &command.SetProfile{Name: "server", Terms: unstoredTerms("server")})
	return f
}

func (f *fixture) mustIssue(o Order) *Issued {
	f.t.Helper()
	is, err := f.service.Issue(ctx, o)
	if err != nil {
		f.t.Fatal(err)
	}
	return is
}

// signingRecords returns the journal's records about a request.
func (f *fixture) signingRecords(requestID string) (all []audit.Entry) {
	f.t.Helper()
	f.restart() // flushes the journal
	for e, err := range audit.Query(f.dir, audit.Filter{}) {
		if err != nil {
			f.t.Fatal(err)
		}
		if e.RequestID == requestID {
			all = append(all, e)
		}
	}
	return all
}

func TestUnstoredCertificate(t *testing.T) {
	f := buildUnstored(t)
	before := f.log.entries.Load()
	order := f.order(newKey(t), "a.corp.test", "b.corp.test")
	order.TTL = 2 * lifecycle.Day
	is, retried := f.mustIssue(order), f.mustIssue(order)
	if n := f.log.entries.Load() - before; n != 1 {
		t.Errorf("got %d log entries, want only the reservation", n)
	}
	if !is.Unstored || is.Index != 0 || is.Deadline == 0 || retried.Replayed || retried.Serial == is.Serial {
		t.Errorf("got %+v, and after a retry %+v", is, retried)
	}
	if cert := verify(t, f, is, "a.corp.test"); len(cert.OCSPServer) > 0 || len(cert.CRLDistributionPoints) == 0 {
		t.Errorf("OCSP %v, CRL %v; want only a CRL", cert.OCSPServer, cert.CRLDistributionPoints)
	}

	records := f.signingRecords(order.RequestID)
	if len(records) != 4 || records[0].Kind != audit.SignIntent || records[1].Kind != audit.SignReleased {
		t.Fatalf("audit records: %+v", records)
	}
	for _, want := range []string{is.Serial.String(), "profile=server", "cn=a.corp.test", "dns=a.corp.test dns=b.corp.test", "key-sha256="} {
		if !strings.Contains(records[0].Detail, want) {
			t.Errorf("%q lacks %q", records[0].Detail, want)
		}
	}
	f.recover()
	if row, err := f.ledger.View().Certificate(is.Serial); row != nil || err != nil {
		t.Errorf("a restart recorded the certificate: %+v, %v", row, err)
	}
}

func TestUnstoredCertificateIsChecked(t *testing.T) {
	f := buildUnstored(t)
	tooLong := f.order(newKey(t), "a.corp.test")
	tooLong.TTL = lifecycle.MaxUnstoredValidity + lifecycle.Second
	_, err := f.service.Issue(ctx, tooLong)
	code(t, err, string(state.CertificateRefused))

	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web-02", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp"}}}})
	noRule := f.order(newKey(t), "a.corp.test")
	noRule.Caller.Principal = "web-02"
	_, err = f.service.Issue(ctx, noRule)
	code(t, err, string(state.CertificateRefused))

	leaked := f.order(newKey(t), "a.corp.test")
	f.ledger.Must(t, reportCompromise(t, f.mustIssue(leaked)))
	_, err = f.service.Issue(ctx, leaked)
	code(t, err, string(state.KeyCompromised))
}

func reportCompromise(t *testing.T, is *Issued) command.Body {
	t.Helper()
	cert, err := x509.ParseCertificate(is.DER)
	if err != nil {
		t.Fatal(err)
	}
	key := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return &command.RevokeCertificates{Untracked: []command.UntrackedItem{{Reason: lifecycle.KeyCompromise, Scope: lifecycle.ScopeCluster, SPKIHash: key[:],
		ID: lifecycle.UntrackedID{KID: is.Chain[0].KID, Serial: lifecycle.NewRawSerial(is.Serial[:])}, NotAfter: lifecycle.Instant(cert.NotAfter.UnixMilli())}}}
}

func setStrictIssuance(f *fixture) command.Body {
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.StrictIssuance = true
	return &command.SetIssuer{Issuer: "corp", Terms: terms}
}

// hookedStore calls afterSign once, after the next signature.
type hookedStore struct {
	hsm.KeyStore
	afterSign func()
}

func (s *hookedStore) Sign(ctx context.Context, ref hsm.Ref, in []byte) ([]byte, error) {
	sig, err := s.KeyStore.Sign(ctx, ref, in)
	if hook := s.afterSign; hook != nil {
		s.afterSign = nil
		hook()
	}
	return sig, err
}

// Each change must open a fence and stop an unstored certificate that is being signed.
func TestUnstoredCertificateIsFenced(t *testing.T) {
	setProfile := func(edit func(*lifecycle.ProfileTerms)) func(*fixture, *Issued) command.Body {
		return func(*fixture, *Issued) command.Body {
			terms := unstoredTerms("server")
			edit(&terms)
			return &command.SetProfile{Name: "server", Terms: terms}
		}
	}
	always := func(b command.Body) func(*fixture, *Issued) command.Body {
		return func(*fixture, *Issued) command.Body { return b }
	}
	for name, c := range map[string]struct {
		change func(f *fixture, earlier *Issued) command.Body
		stored bool // the request still succeeds, with a stored certificate
	}{
		"principal revoked": {change: always(&command.RevokePrincipal{Name: "web-01"})},
		"role for names removed": {change: always(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp*"}}}})},
		"issuer suspended": {change: always(&command.SuspendVersion{Key: "corp", Version: 1, Comment: "test"})},
		"names narrowed": {change: setProfile(func(p *lifecycle.ProfileTerms) {
			p.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"other.test"}}}
		})},
		"issuer's names narrowed": {change: func(f *fixture, _ *Issued) command.Body {
			terms := f.ledger.View().Issuer("corp").IssuerTerms
			terms.Names.PermittedDNS = []string{"b.corp.test"}
			return &command.SetIssuer{Issuer: "corp", Terms: terms}
		}},
		"CA certificate revoked": {change: func(_ *fixture, is *Issued) command.Body {
			return &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: lifecycle.Serial(is.Chain[0].Serial), Reason: lifecycle.Superseded}}}
		}},
		"subject key compromised": {change: func(_ *fixture, is *Issued) command.Body { return reportCompromise(t, is) }},
		"store enabled":           {change: setProfile(func(p *lifecycle.ProfileTerms) { p.Store = nil }), stored: true},
		"profile dropped":         {change: always(&command.DropProfile{Name: "server"}), stored: true},
		"strict issuance":         {change: func(f *fixture, _ *Issued) command.Body { return setStrictIssuance(f) }, stored: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := buildUnstored(t)
			order := f.order(newKey(t), "a.corp.test")
			change := c.change(f, f.mustIssue(order))
			apply := func() {
				if o := f.ledger.Must(t, change); f.ledger.View().Fence(o.Index) == nil {
					t.Error("the change opened no fence")
				}
			}
			f.service.Signer.Store = &hookedStore{KeyStore: f.store, afterSign: apply}
			is, err := f.service.Issue(ctx, order)
			if c.stored && (err != nil || is.Unstored) || !c.stored && err == nil {
				t.Errorf("got %+v, %v", is, err)
			}
			if n := f.service.Signer.Withheld.Load(); n != 1 {
				t.Errorf("%d signatures were withheld, want 1", n)
			}
		})
	}
}

// A withdrawal can also arrive between the last read of the state file and the release check.
func TestUnstoredReleaseCheckSeesLateWithdrawal(t *testing.T) {
	f := buildUnstored(t)
	is, before := f.mustIssue(f.order(newKey(t), "a.corp.test")), f.ledger.View()
	j := &issuance{Order: Order{Caller: web, Profile: "server"}, unstored: &unstoredCert{checked: before},
		item: command.IssueItem{Issuer: "corp", ProfileHash: before.Profile("server").Hash}}
	f.ledger.Must(t, &command.SetProfile{Name: "server", Terms: unstoredTerms("server")})
	code(t, j.checkRelease(f.ledger.View()), "")
	f.ledger.Must(t, reportCompromise(t, is))
	code(t, j.checkRelease(f.ledger.View()), string(state.Conflict))
}

// A node that has not seen the first change still issues unstored certificates.
func TestChangeDuringProfileFenceIsFenced(t *testing.T) {
	f := buildUnstored(t)
	f.mustIssue(f.order(newKey(t), "a.corp.test"))
	f.ledger.HoldFences(true)
	name := f.order(newKey(t), "a.corp.test").Profile
	terms := f.ledger.View().Profile(name).ProfileTerms
	terms.Store = nil
	f.ledger.Must(t, &command.SetProfile{Name: name, Terms: terms})
	f.ledger.Must(t, &command.DropProfile{Name: name})
	if fences := f.ledger.View().OpenFences(); len(fences) != 2 {
		t.Errorf("got %d open fences, want one for each change", len(fences))
	}
}

func TestNoFenceWithoutUnstoredCertificates(t *testing.T) {
	f := buildUnstored(t)
	if o := f.ledger.Must(t, &command.DropProfile{Name: "server"}); f.ledger.View().Fence(o.Index) != nil {
		t.Error("dropping an unused profile opened a fence")
	}
}

func TestStoredDespiteProfile(t *testing.T) {
	for name, prepare := range map[string]func(*fixture, *Order){
		"ACME":            func(_ *fixture, o *Order) { o.Store = true },
		"strict issuance": func(f *fixture, _ *Order) { f.ledger.Must(t, setStrictIssuance(f)) },
		"too many names for an audit record": func(_ *fixture, o *Order) {
			for i := range 40 {
				o.Names.DNS = append(o.Names.DNS, fmt.Sprintf("a-rather-long-name-%d.corp.test", i))
			}
		},
	} {
		f := buildUnstored(t)
		order := f.order(newKey(t), "a.corp.test")
		prepare(f, &order)
		is, retried := f.mustIssue(order), f.mustIssue(order)
		if row, err := f.ledger.View().Certificate(is.Serial); row == nil || is.Unstored || !retried.Replayed {
			t.Errorf("%s: row %+v, %v; unstored %t, replayed %t", name, row, err, is.Unstored, retried.Replayed)
		}
		if cert := verify(t, f, is, "a.corp.test"); len(cert.OCSPServer) == 0 {
			t.Errorf("%s: the stored certificate has no OCSP URL", name)
		}
	}
}

func TestUnstoredCertificateKeepsItsCAInService(t *testing.T) {
	f := buildUnstored(t)
	is := f.mustIssue(f.order(newKey(t), "a.corp.test"))
	notAfter := lifecycle.Instant(verify(t, f, is, "a.corp.test").NotAfter.UnixMilli())
	impact, err := health.DistrustImpact(f.ledger.View(), f.service.now(), is.Chain[1:])
	if err != nil || impact.UnstoredUntil < notAfter {
		t.Errorf("distrusting the root: got %+v, %v", impact, err)
	}
	f.ledger.Must(t, &command.DeactivateVersion{Key: "corp", Version: 1, Comment: "test"})
	v := f.ledger.View()
	if until := v.ListedUntil("corp", 1); until < notAfter {
		t.Errorf("the CA key may be destroyed at %s, before %s", until, notAfter)
	}
	if until := v.UnstoredUntil("corp", notAfter.Add(reservationMargin+1)); until != 0 {
		t.Errorf("after the reservation: got %s", until)
	}
	o := state.DryRun(v, f.ledger.Command(&command.ReserveUnstored{Node: is.Node, KID: is.Chain[0].KID, Until: notAfter.Add(lifecycle.Day)}))
	if o.OK() {
		t.Error("a deactivated version extended its reservation")
	}
}

func TestUnstoredProfileLimits(t *testing.T) {
	long, lasting := unstoredTerms("server"), unstoredTerms("code")
	long.MaxValidity++
	for _, terms := range []lifecycle.ProfileTerms{long, lasting} {
		if err := pki.CheckProfile(&terms); err == nil || !strings.Contains(err.Error(), "store = false") {
			t.Errorf("%v for %s: got %v", terms.ExtendedUsage, terms.MaxValidity, err)
		}
	}
	f := buildWithFormat(t, command.Format4)
	if o := state.DryRun(f.ledger.View(), f.ledger.Command(&command.SetProfile{Name: "web", Terms: unstoredTerms("server")})); o.Code != state.FormatTooLow {
		t.Errorf("format 4: got %+v", o)
	}
}

func TestDescribeUnstored(t *testing.T) {
	got := describe(&command.IssueItem{Profile: "web", Subject: "a b", DN: "CN=a b,O=Corp", UPNs: []string{"a@corp.test"}, SPKIHash: []byte{1}})
	if want := `profile=web cn="a b" subject="CN=a b,O=Corp" upn=a@corp.test key-sha256=01`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
