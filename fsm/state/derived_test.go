package state_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const sharedCert lifecycle.Source = "cert:0123456789abcdef"

// withSharedCert returns a principal whose client certificate has the source sharedCert.
func withSharedCert(name, digit string) *command.AddPrincipal {
	return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Certs: []string{sharedCert.Name() + strings.Repeat(digit, 48)}}}
}

func (f *fixture) proposeFrom(actor string, source lifecycle.Source, body command.Body) {
	f.Helper()
	cmd := f.l.Command(body)
	cmd.Header.Actor, cmd.Header.Source = actor, source
	if o := f.propose(cmd); !o.OK() {
		f.Fatalf("%s as %s: %+v", body.Kind(), actor, o)
	}
}

func (f *fixture) checkRevoked(want map[string]bool) {
	f.Helper()
	for id, revoked := range want {
		if got := f.l.View().Token(id).RevokedAt != 0; got != revoked {
			f.Errorf("%s: revoked = %t, want %t", id, got, revoked)
		}
	}
}

func TestPrincipalOfSourceOutlastsTokensAndRemovals(t *testing.T) {
	p := newPKI(t)
	p.ok(p.acme("server"))
	for _, name := range []string{"a", "b"} {
		p.ok(withSharedCert(name, name))
		p.proposeFrom(name, sharedCert, p.tokenFor("web-01", "token-short-"+name, ""))
		p.addTokenFrom(lifecycle.FromToken.Of("token-short-"+name), "token-long-"+name, 20*lifecycle.Day)
		p.proposeFrom("web-01", sharedCert.UsedBy(name), account("account-"+name, "web-01"))
	}
	for _, name := range []string{"a", "b"} {
		p.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service}, Replace: true})
	}
	p.pass(8 * lifecycle.Day)
	p.collect("day 8", "token-short-a", "token-short-b")
	p.ok(revokeSources("principal:a"))
	p.checkRevoked(map[string]bool{"token-long-a": true, "account-a": true, "token-long-b": false, "account-b": false})
}

func TestRegistrationOutlastsLoginToken(t *testing.T) {
	p := newPKI(t)
	p.ok(withSharedCert("a", "a"))
	p.proposeFrom("a", sharedCert, p.tokenFor("a", "token-login", ""))
	p.proposeFrom("a", "token:token-login", withSharedCert("b", "b"))
	p.pass(8 * lifecycle.Day)
	p.collect("day 8", "token-login")
	v := p.l.View()
	for principal, want := range map[string]int{"a": 1, "web-01": 0} {
		if got, err := v.RegisteredWith(v.DerivedFrom(sharedCert.UsedBy(principal)), v.Principal("b")); err != nil || len(got) != want {
			t.Errorf("registered with the certificate of %s: got %v, %v; want %d credentials", principal, got, err, want)
		}
	}
}

func TestPersonKeepsFirstAndCurrentNames(t *testing.T) {
	f := newFixture(t)
	f.ok(ssoProvider())
	const sub lifecycle.PersonSub = "github/sub/1"
	name := func(i int) lifecycle.PersonID { return lifecycle.PersonID("github/" + strconv.Itoa(i)) }
	for i := range 40 {
		f.ok(&command.RecordLogin{Node: f.nodes[0], Person: name(i), PersonSub: sub})
	}
	if v := f.l.View(); len(v.NamesOf(sub)) != 32 || !v.KnowsPersonName(name(0), sub) || !v.KnowsPersonName(name(39), sub) {
		t.Errorf("got %v, want the names 0 to 30, and 39", v.NamesOf(sub))
	}
}

// Format 6 did not record who created the binding of an ACME account.
func TestAccountOfFormat6EndsWithEveryEarlierHolder(t *testing.T) {
	p := newPKIWithFormat(t, command.Format6)
	p.ok(p.acme("server"))
	p.ok(withSharedCert("a", "a"))
	p.proposeFrom("web-01", sharedCert, account("account-a", "web-01"))
	p.ok(&command.RaiseFormat{Format: command.Format7})
	p.pass(lifecycle.Minute)
	p.ok(withSharedCert("b", "b"))
	p.ok(revokeSources("principal:b"))
	p.checkRevoked(map[string]bool{"account-a": false})
	p.ok(revokeSources("principal:a"))
	p.checkRevoked(map[string]bool{"account-a": true})
}

// Nodes of the release with format 6 apply the same entries.
func TestFormat6RevokesEveryUseOfCredential(t *testing.T) {
	p := newPKIWithFormat(t, command.Format6)
	for _, name := range []string{"a", "b"} {
		p.ok(withSharedCert(name, name))
		p.proposeFrom(name, sharedCert, p.tokenFor("web-01", "token-of-"+name, ""))
	}
	p.ok(revokeSources(lifecycle.FromToken.Of("token-of-a")))
	p.checkRevoked(map[string]bool{"token-of-a": true, "token-of-b": false})
	p.ok(revokeSources("principal:a"))
	p.checkRevoked(map[string]bool{"token-of-b": true})
}

func TestPersonSubRequiresFormat7(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format6)
	f.ok(ssoProvider())
	admission := lifecycle.Admission{PersonSub: "github/sub/1"}
	for _, body := range []command.Body{
		&command.RecordLogin{},
		&command.IssueIntents{Items: []command.IssueItem{{Admission: admission}}},
		&command.RecordSignatures{Groups: []command.SignatureGroup{{Admission: admission}}},
	} {
		if got := command.FormatOf(body); got != command.Format7 {
			t.Errorf("FormatOf(%+v) = %d, want 7", body, got)
		}
	}
	cmd := f.l.Command(job(t, "bot"))
	cmd.Header.Person, cmd.Header.PersonSub = personCarol, admission.PersonSub
	if o := f.propose(cmd); o.Code != state.FormatTooLow {
		t.Errorf("an entry with a sub in its header: %+v", o)
	}
}

// The backup has the person's token under an earlier name, and lacks the name in the revocation.
func TestRecoveryReappliesRevocationOfRenamedPerson(t *testing.T) {
	const sub lifecycle.PersonSub = "github/sub/1"
	lost, restored := newFixture(t), newFixture(t)
	for _, f := range []*fixture{lost, restored} {
		f.ok(ssoProvider())
		f.ok(job(t, "bot"))
	}
	cmd := restored.l.Command(restored.tokenFor("bot", "token-of-bot", ""))
	cmd.Header.Person, cmd.Header.PersonSub = personCarol, sub
	if o := restored.propose(cmd); !o.OK() {
		t.Fatal(o)
	}
	admission := lifecycle.Admission{Index: restored.l.View().Position().Index, PersonSub: sub}
	lost.ok(&command.RecordLogin{Node: lost.nodes[0], Person: personErin, PersonSub: sub})
	lost.ok(revokeSources(personErin.Source()))

	err := lost.l.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool {
		restored.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{*w}})
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	restored.checkRevoked(map[string]bool{"token-of-bot": true})
	if !restored.l.View().PersonRevokedSince(personCarol, admission) {
		t.Error("the login under the earlier name is still valid")
	}
}
