package state_test

import (
	"bytes"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func account(id, principal string) *command.AddAccount {
	return &command.AddAccount{ID: id, Principal: principal, Issuer: corp, SPKI: []byte("key of " + id), Contact: []string{"mailto:web@example.com"}}
}

// acme lets clients of the protocol ask an issuer for certificates, or ends that.
func (p *pki) acme(profiles ...string) *command.SetIssuer {
	terms := p.l.View().Issuer(corp).IssuerTerms
	terms.ACME = profiles
	return &command.SetIssuer{Issuer: corp, Terms: terms}
}

func TestAccounts(t *testing.T) {
	p := newPKI(t)
	one := account("binding-1", "web-01")
	p.no(state.IssuerNotFound, one) // corp does not speak ACME
	p.ok(p.acme("server"))
	p.no(state.PrincipalNotFound, account("binding-1", "nobody"))
	p.ok(one)
	p.no(state.TokenSpent, account("binding-1", "web-02"))
	again := account("binding-2", "web-02")
	again.SPKI = one.SPKI
	p.no(state.AlreadyExists, again)
	found := p.l.View().AccountByKey(corp, one.SPKI)
	if found == nil || found.ID != "binding-1" || found.Principal != "web-01" || found.Account.Contact[0] != one.Contact[0] {
		t.Fatalf("the account of the key is %+v", found)
	}
	if p.l.View().AccountByKey(root, one.SPKI) != nil {
		t.Error("the account is known at another issuer")
	}
	p.ok(account("binding-3", "web-02"))
	p.ok(&command.RevokeToken{ID: "binding-1"})
	p.ok(&command.RevokePrincipal{Name: "web-02"})
	for _, id := range []string{"binding-1", "binding-3"} {
		if a := p.l.View().Token(id); a.RevokedAt == 0 || p.l.View().AccountByKey(corp, a.Account.SPKI) != nil {
			t.Errorf("%s outlives its end: %+v", id, a)
		}
	}
	p.no(state.TokenSpent, account("binding-1", "web-01"))
}

// TestChangeAccount: the account stays, its former key is worth nothing, and that is fenced.
func TestChangeAccount(t *testing.T) {
	p := newPKI(t)
	p.ok(p.acme("server"))
	p.ok(account("binding-1", "web-01"))
	p.ok(account("binding-2", "web-02"))
	change := &command.ChangeAccount{ID: "binding-1", SPKI: []byte("key of binding-2")}
	if o := p.no(state.AlreadyExists, change); o.Subject != "binding-2" {
		t.Errorf("the key's account is said to be %q", o.Subject)
	}
	mayAsk := func() bool {
		hash := lifecycle.AccountHash(corp, []byte("key of binding-1"))
		r := p.l.View().RightToSign(state.SigningRequest{Node: p.nodes[0], Key: corp, Principal: "web-01", TokenID: "binding-1", KeyHash: hash[:]})
		return r.Lacks&state.LacksToken == 0
	}
	if !mayAsk() {
		t.Error("the account may not ask")
	}
	change.SPKI = []byte("another")
	if o := p.ok(change); p.l.View().Fence(o.Index) == nil {
		t.Error("the former key was not fenced")
	}
	if a := p.l.View().AccountByKey(corp, change.SPKI); a == nil || a.ID != "binding-1" || len(a.Account.Contact) != 0 {
		t.Errorf("%+v", a)
	}
	if mayAsk() || p.l.View().AccountByKey(corp, []byte("key of binding-1")) != nil {
		t.Error("the former key still opens the account")
	}
	change.Contact = []string{"mailto:ops@example.com"}
	if o := p.ok(change); p.l.View().Fence(o.Index) != nil || len(p.l.View().Token("binding-1").Account.Contact) != 1 {
		t.Error("other contacts took a right away, or were not kept")
	}
	p.ok(&command.RevokeToken{ID: "binding-1"})
	p.no(state.IllegalTransition, change)
	p.no(state.TokenNotFound, &command.ChangeAccount{ID: "binding-9", SPKI: []byte("x")})
}

// unbound lets accounts without a binding act as a principal.
func (p *pki) unbound(principal string) *command.SetIssuer {
	set := p.acme("server")
	set.Terms.ACMEChallenges = &lifecycle.ACMEChallenges{Types: []string{lifecycle.HTTP01}, Networks: []string{"10.0.0.0/8"}, Principal: principal}
	return set
}

func TestUnboundAccounts(t *testing.T) {
	p := newPKI(t)
	one := account("0123456789abcdef", "web-01")
	one.Unbound = true
	p.ok(p.acme("server"))
	p.no(state.Denied, one)
	p.ok(p.unbound("web-01"))
	p.ok(one)
	other := account("binding-2", "web-02")
	other.Unbound = true
	p.no(state.Denied, other)
	serves := func() bool {
		r := p.l.View().RightToSign(state.SigningRequest{Node: p.nodes[0], Key: corp, Principal: "web-01", TokenID: one.ID})
		return r.Lacks&state.LacksToken == 0
	}
	if !serves() {
		t.Error("the account gets nothing")
	}
	if o := p.ok(p.unbound("web-02")); serves() || p.l.View().Fence(o.Index) == nil {
		t.Error("clients without a binding act as another principal now, and the account goes on, or was not fenced")
	}
	p.ok(p.unbound("web-01"))
	end := p.acme("server")
	end.Terms.ACMEChallenges = nil
	if o := p.ok(end); serves() || p.l.View().Fence(o.Index) == nil {
		t.Error("nobody gets an account without a binding any more, and the account goes on, or was not fenced")
	}
}

func TestAuthorizations(t *testing.T) {
	p := newPKI(t)
	p.ok(p.unbound("web-01"))
	p.ok(account("binding-1", "web-01"))
	now := p.l.View().Clock()
	result := func(id byte, name string, status lifecycle.NameStatus) *command.RecordAuthorization {
		return &command.RecordAuthorization{Account: "binding-1", Result: lifecycle.Authorization{ID: bytes.Repeat([]byte{id}, lifecycle.AuthorizationIDBytes), Name: name, Status: status, Until: now.Add(lifecycle.Hour)}}
	}
	says := func(id byte, name string) lifecycle.NameStatus {
		t.Helper()
		if r := p.l.View().Token("binding-1").Account.Authorized(bytes.Repeat([]byte{id}, lifecycle.AuthorizationIDBytes), name, now); r != nil {
			return r.Status
		}
		return ""
	}
	p.ok(result(1, "a.corp.test", lifecycle.NameNotProved))
	p.no(state.AlreadyExists, result(1, "a.corp.test", lifecycle.NameProved)) // it has ended
	if says(1, "a.corp.test") != lifecycle.NameNotProved || says(2, "a.corp.test") != "" {
		t.Error("a name that was not proved is open for the next order, and only for that")
	}
	p.ok(result(2, "a.corp.test", lifecycle.NameProved))
	if says(1, "a.corp.test") != lifecycle.NameNotProved || says(3, "a.corp.test") != lifecycle.NameProved || says(3, "b.corp.test") != "" {
		t.Error("a name that was proved is good for later orders")
	}
	p.ok(result(2, "a.corp.test", lifecycle.NameGivenUp))
	if says(2, "a.corp.test") != lifecycle.NameGivenUp || says(3, "a.corp.test") != "" {
		t.Error("a name that was given up is still good")
	}
	long := result(4, "b.corp.test", lifecycle.NameProved)
	long.Result.Until = now.Add(2 * lifecycle.Day)
	p.no(state.Invalid, long)
	for i := range lifecycle.MaxAuthorizations {
		r := result(0, "c.corp.test", lifecycle.NameNotProved)
		r.Result.ID[0], r.Result.ID[1] = byte(i), 9
		p.ok(r)
	}
	if n := len(p.l.View().Token("binding-1").Account.Authorizations); n != lifecycle.MaxAuthorizations || says(1, "a.corp.test") != "" {
		t.Errorf("%d are kept, or not the newest", n)
	}
}

func TestRotateACMESecret(t *testing.T) {
	p := newPKI(t)
	rotate := func(b byte, atOnce bool) *command.RotateACMESecret {
		return &command.RotateACMESecret{Digest: bytes.Repeat([]byte{b}, 32), AtOnce: atOnce}
	}
	p.ok(rotate(1, false))
	p.no(state.AlreadyExists, rotate(1, false))
	p.ok(rotate(2, false))
	p.no(state.AlreadyExists, rotate(1, false)) // an old one does not come back
	if s := p.l.View().Cluster().ACMESecret; s.Newest.Generation != 2 || len(s.Former) != 1 || s.Former[0].Digest[0] != 1 {
		t.Errorf("%+v", s)
	}
	p.ok(rotate(3, true))
	if s := p.l.View().Cluster().ACMESecret; s.Newest.Generation != 3 || len(s.Former) != 0 {
		t.Errorf("what was stolen is still good: %+v", s)
	}
}

// TestAccountSignsForItsIssuer asks for the right that Apply looks at when it records a
// certificate.
func TestAccountSignsForItsIssuer(t *testing.T) {
	p := newPKI(t)
	p.ok(p.acme("server"))
	p.ok(account("binding-1", "web-01"))
	p.ok(replace(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}}))
	lacks := func(key lifecycle.KeyID) bool {
		r := p.l.View().RightToSign(state.SigningRequest{Node: p.nodes[0], Key: key, Principal: "web-01", TokenID: "binding-1"})
		return r.Lacks&state.LacksToken != 0
	}
	if lacks(corp) || !lacks(root) {
		t.Errorf("the account may ask corp: %t; and root: %t", !lacks(corp), !lacks(root))
	}
	v := p.l.View()
	r := v.RightToSign(state.SigningRequest{Node: p.nodes[0], Key: corp, Principal: "web-01", TokenID: "binding-1"})
	rows := v.RowsOf(&r)
	if !rows.Unchanged(p.l.View()) {
		t.Error("the rows changed by themselves")
	}
	p.ok(p.acme())
	if rows.Unchanged(p.l.View()) {
		t.Error("corp speaks no ACME any more, and the release check does not look again")
	}
	if !lacks(corp) {
		t.Error("corp speaks no ACME any more, and its accounts still get certificates")
	}
}

func TestACMENeedsFormat4(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4-1)
	p.no(state.FormatTooLow, p.acme("server"))
	p.no(state.FormatTooLow, account("binding-1", "web-01"))
	p.no(state.FormatTooLow, &command.ChangeAccount{ID: "binding-1", SPKI: []byte("x")})
	p.no(state.FormatTooLow, &command.RotateACMESecret{Digest: bytes.Repeat([]byte{1}, 32)})
}

func TestExtendedACMEPrincipalRequiresFormat5(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4)
	create := newIssuer("other", lifecycle.IssuingIssuer, root, p.nodes...)
	create.Terms.ACME, create.Terms.ACMEChallenges = []string{"server"}, p.unbound("acme.bot").Terms.ACMEChallenges
	p.no(state.FormatTooLow, create)
}
